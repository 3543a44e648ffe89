package keyring

import (
	"errors"
	"fmt"
	"io"
)

// Safe is where a node keeps its key ring: a file of its own, and the root key under which that is sealed.
//
// Each Save seals the ring under a new root, which follows from the one before and does not lead back to it. So what a file
// system keeps of earlier files opens with no key that is still there.
type Safe struct {
	Root     string // path of root.key
	Keystore string // path of keystore
	Lock     *Lock  // that the root key is under, or is to be under; nil: none
	// OnWrite, if set, is told what is saved, when that is on the disk and has not got its name yet.
	OnWrite func(doing string)
}

// Create puts a ring where none is yet.
func (s Safe) Create(r *Ring, rand io.Reader) error {
	root, keystore, err := r.Files(s.Lock, rand)
	defer clear(root)
	if err == nil {
		err = createFile(s.Root, root)
	}
	if err == nil {
		if err = createFile(s.Keystore, keystore); err != nil {
			err = errors.Join(err, eraseFile(s.Root)) // it seals nothing, and would block another attempt
		}
	}
	if err != nil {
		return fmt.Errorf("make key ring: %w", err)
	}
	return nil
}

// Files returns what the two files of a new Safe with the ring in it say. The root key is under lock; nil: under none.
func (r *Ring) Files(lock *Lock, rand io.Reader) (root, keystore []byte, err error) {
	key, root, err := newRoot(lock, rand)
	if err != nil {
		return nil, nil, err
	}
	defer key.Destroy()
	keystore, err = r.Encode(key, rand)
	return root, keystore, err
}

// ReadFiles returns the ring of which Files returned the files.
func ReadFiles(root, keystore []byte, lock *Lock) (*Ring, error) {
	key, err := parseRoot(root, lock)
	if err != nil {
		return nil, err
	}
	defer key.Destroy()
	return Decode(keystore, key)
}

// Open reads the ring. It refuses files that others than their owner may read.
func (s Safe) Open() (*Ring, error) {
	for {
		root, err := loadRoot(s.Root, s.Lock)
		if err != nil {
			return nil, err
		}
		r, used, err := s.open(root)
		if err == nil {
			used.Destroy()
			root.Destroy()
			return r, nil
		}
		again, failed := loadRoot(s.Root, s.Lock)
		if failed != nil || again.Equal(root.Material) { // or else it was saved meanwhile
			return nil, fmt.Errorf("open key ring %s: %w", s.Keystore, errors.Join(err, failed))
		}
	}
}

// open returns the ring, and the root that it is sealed under: this one, or the next where a Save did not come to its end.
func (s Safe) open(root *Root) (*Ring, *Root, error) {
	b, err := readSecretFile(s.Keystore, maxKeystoreBytes)
	if err != nil {
		return nil, nil, err
	}
	r, err := Decode(b, root)
	if err == nil {
		return r, root.copy(), nil
	}
	after, failed := root.next()
	if failed != nil {
		return nil, nil, failed
	}
	if r, err := Decode(b, after); err == nil {
		return r, after, nil
	}
	return nil, nil, err
}

// Save puts the ring in the place of the one that is there. After a crash there is the old one or the new one, whole.
func (s Safe) Save(r *Ring, rand io.Reader) error {
	if err := s.save(r, rand); err != nil {
		return fmt.Errorf("save key ring: %w", err)
	}
	return nil
}

func (s Safe) save(r *Ring, rand io.Reader) error {
	root, err := loadRoot(s.Root, s.Lock)
	if err != nil {
		return err
	}
	defer root.Destroy()
	_, used, err := s.open(root)
	if err != nil {
		return err
	}
	defer used.Destroy()
	if !used.Equal(root.Material) { // a Save was killed between its files: one more would leave a keystore two roots ahead
		if err := used.replace(s.Root, s.OnWrite); err != nil {
			return err
		}
	}
	after, err := used.next()
	if err != nil {
		return err
	}
	defer after.Destroy()
	b, err := r.Encode(after, rand)
	if err != nil {
		return err
	}
	proof, err := openKeystore(b, after)
	clear(proof)
	if err != nil {
		return fmt.Errorf("the new one would not open, and the old one stays: %w", err)
	}
	if err := replaceFile(s.Keystore, b, s.OnWrite); err != nil {
		return err
	}
	return after.replace(s.Root, s.OnWrite)
}

// Erase makes the ring of a node unreadable that is out of use, as far as the file system lets go of what it held.
// It continues after an error, because erasing either file is enough.
func (s Safe) Erase() error {
	return errors.Join(eraseFile(s.Root), eraseFile(s.Keystore), s.Sweep())
}

// Sweep erases what a process left that was killed while it saved the ring. A root key is among it from which all later ones follow: it
// would open keys that are deleted from now on. Only the node itself may call Sweep, before it saves: the others cannot tell such a file
// from one that is being written.
func (s Safe) Sweep() error {
	if err := errors.Join(eraseParts(s.Root), eraseParts(s.Keystore)); err != nil {
		return fmt.Errorf("erase what an unfinished save of the key ring left; delete it by hand: %w", err)
	}
	return nil
}
