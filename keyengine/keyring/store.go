package keyring

import (
	"errors"
	"fmt"
	"io"
)

// Store persists a node's key ring in two files: the keystore and the root key that encrypts it.
//
// Each Save ratchets the root key forward with a one-way function. Old keystore data that the file
// system retains therefore cannot be decrypted with the current root key.
type Store struct {
	Root     string // path of the root key file
	Keystore string // path of the keystore file
	Lock     *Lock  // encrypts the root key file; nil means unencrypted
	// OnWrite, if set, is called with a description of each write, after the temporary file is
	// synced and before it is renamed.
	OnWrite func(op string)
}

// Create writes the ring under a new root key. It fails if either file already exists.
func (s Store) Create(r *Ring, rand io.Reader) error {
	root, keystore, err := r.Files(s.Lock, rand)
	defer clear(root)
	if err != nil {
		return fmt.Errorf("create key ring: %w", err)
	}
	if err := createFile(s.Root, root); err != nil {
		return fmt.Errorf("create key ring: %w", err)
	}
	if err := createFile(s.Keystore, keystore); err != nil {
		err = errors.Join(err, eraseFile(s.Root)) // a leftover root key would make a retry fail
		return fmt.Errorf("create key ring: %w", err)
	}
	return nil
}

// Files returns the contents of a new root key file and keystore for the ring. If lock is not nil,
// it encrypts the root key.
func (r *Ring) Files(lock *Lock, rand io.Reader) (root, keystore []byte, err error) {
	key, root, err := newRoot(lock, rand)
	if err != nil {
		return nil, nil, err
	}
	defer key.Destroy()
	keystore, err = r.Encode(key, rand)
	return root, keystore, err
}

// ReadFiles decodes a ring from the output of [Ring.Files].
func ReadFiles(root, keystore []byte, lock *Lock) (*Ring, error) {
	key, err := parseRoot(root, lock)
	if err != nil {
		return nil, err
	}
	defer key.Destroy()
	return Decode(keystore, key)
}

// Open loads the ring. It rejects files with group or other permissions.
func (s Store) Open() (*Ring, error) {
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
		reloaded, otherErr := loadRoot(s.Root, s.Lock)
		if otherErr != nil || reloaded.Equal(root.Material) { // retry only if a concurrent Save changed the root key
			return nil, fmt.Errorf("open key ring %s: %w", s.Keystore, errors.Join(err, otherErr))
		}
	}
}

// open returns the ring and the root key that decrypted it. That is root, or its successor if a
// Save was interrupted between writing the keystore and the root key.
func (s Store) open(root *Root) (*Ring, *Root, error) {
	b, err := readSecretFile(s.Keystore, maxKeystoreBytes)
	if err != nil {
		return nil, nil, err
	}
	r, err := Decode(b, root)
	if err == nil {
		return r, root.copy(), nil
	}
	after, otherErr := root.next()
	if otherErr != nil {
		return nil, nil, otherErr
	}
	if r, err := Decode(b, after); err == nil {
		return r, after, nil
	}
	return nil, nil, err
}

// Save replaces the stored ring and ratchets the root key. After a crash, Open returns either the
// old or the new ring.
func (s Store) Save(r *Ring, rand io.Reader) error {
	if err := s.save(r, rand); err != nil {
		return fmt.Errorf("save key ring: %w", err)
	}
	return nil
}

// save writes r, a Region's secret keys, to the keystore file, and rotates the root key that encrypts that file. A
// one-way function derives the new root key (successor) from the current one, so the new key cannot decrypt
// leftovers of old keystores.
//
// save replaces the keystore first and the root key file second. After a crash between the two, the keystore is
// one key ahead of the root key file, which open handles by also trying the successor.
func (s Store) save(r *Ring, rand io.Reader) error {
	root, err := loadRoot(s.Root, s.Lock)
	if err != nil {
		return err
	}
	defer root.Destroy()
	_, current, err := s.open(root) // the key that decrypts the stored keystore: root or its successor
	if err != nil {
		return err
	}
	defer current.Destroy()
	if interrupted := !current.Equal(root.Material); interrupted {
		// Finish the earlier save. Otherwise another crash would leave the keystore two keys ahead, and unreadable.
		if err := current.replace(s.Root, s.OnWrite); err != nil {
			return err
		}
	}
	successor, err := current.next()
	if err != nil {
		return err
	}
	defer successor.Destroy()
	b, err := r.Encode(successor, rand)
	if err != nil {
		return err
	}
	// Verify that the new keystore decrypts before it replaces the old one.
	plaintext, err := openKeystore(b, successor)
	clear(plaintext) // it holds secrets
	if err != nil {
		return fmt.Errorf("the new keystore failed verification, so the old one was kept: %w", err)
	}
	if err := replaceFile(s.Keystore, b, s.OnWrite); err != nil {
		return err
	}
	return successor.replace(s.Root, s.OnWrite)
}

// CheckWritable returns an error if Save could not erase the root key, as on a read-only mount. Deleted key material
// would then stay readable.
func (s Store) CheckWritable() error {
	f, err := openToErase(s.Root)
	if err != nil {
		return fmt.Errorf("the root key must be replaced whenever key material is erased: %w", err)
	}
	return f.Close()
}

// Erase deletes and zeroes a decommissioned node's key ring files, as far as the file system
// allows. It continues after an error, because erasing either file is enough.
func (s Store) Erase() error {
	return errors.Join(eraseFile(s.Root), eraseFile(s.Keystore), s.Sweep())
}

// Sweep erases the temporary files of an interrupted Save. They can contain a root key from which
// all later root keys derive, which would defeat crypto-shredding. Only the owning node may call
// Sweep, and only before it saves, because another process cannot distinguish leftovers from a
// write in progress.
func (s Store) Sweep() error {
	if err := errors.Join(eraseTempFiles(s.Root), eraseTempFiles(s.Keystore)); err != nil {
		return fmt.Errorf("cannot erase temporary files of an interrupted key ring save; delete them manually: %w", err)
	}
	return nil
}
