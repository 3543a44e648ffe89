package keyring

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"

	"github.com/meridian-kms/meridian/internal/fileerr"
	"github.com/meridian-kms/meridian/keyengine/format"
)

// Repair writes r under a new root key if the stored ring is damaged, and reports whether it did. It keeps files
// that may be intact, because they are not accessible or are from a newer release. If both files are missing, it
// writes nothing either, because that would undo [Store.Erase].
//
// Only the owning node may call Repair, and not concurrently with Save.
func (s Store) Repair(r *Ring, rand io.Reader) (repaired bool, err error) {
	_, err = s.Open()
	if err == nil {
		return false, nil
	}
	mayBeIntact := fileerr.Inaccessible(err) || errors.Is(err, format.ErrNewer)
	erased := isMissing(s.Root) && isMissing(s.Keystore)
	if mayBeIntact || erased {
		return false, err
	}

	if err := s.rewrite(r, rand); err != nil {
		return false, fmt.Errorf("rewrite the damaged key ring: %w", err)
	}
	return true, nil
}

func (s Store) rewrite(r *Ring, rand io.Reader) error {
	root, keystore, err := r.Files(s.Lock, rand)
	defer clear(root)
	if err != nil {
		return err
	}
	if err := replaceFile(s.Keystore, keystore, s.OnWrite); err != nil {
		return err
	}
	if err := eraseFile(s.Root); err != nil { // it may decrypt leftovers of the old keystore
		return err
	}
	return replaceFile(s.Root, root, s.OnWrite)
}

func isMissing(path string) bool {
	_, err := os.Lstat(path)
	return errors.Is(err, fs.ErrNotExist)
}
