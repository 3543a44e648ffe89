package keyring

import (
	"bytes"
	"encoding/hex"
	"errors"
	"fmt"
	"io"

	"github.com/meridian-kms/meridian/keyengine/format"
	"github.com/meridian-kms/meridian/keyengine/primitive"
)

// ErrRoot means that a file is not a valid root key file.
var ErrRoot = errors.New("not a valid root key file")

// The first line of a root key file contains the format version.
const (
	rootHeaderFormat = "meridian-root-key %d\n"
	rootHeader       = "meridian-root-key 1\n"
	rootVersion      = 2 // version 2 is encrypted under a Lock
)

// Root is the per-node key that encrypts the keystore. It is redacted when printed.
type Root struct {
	primitive.Material
	lock *Lock // encrypts the root key file; nil if the file is unencrypted
}

// CreateRoot generates a root key and writes it to a new file of mode 0600. It never overwrites a
// file, because losing a root key makes its keystore unreadable.
func CreateRoot(path string, rand io.Reader) (*Root, error) {
	root, text, err := newRoot(nil, rand)
	defer clear(text)
	if err == nil {
		err = createFile(path, text)
	}
	if err != nil {
		return nil, fmt.Errorf("create root key: %w", err)
	}
	return root, nil
}

// newRoot generates a root key and returns it with its file content.
func newRoot(lock *Lock, rand io.Reader) (root *Root, text []byte, err error) {
	m, err := primitive.ReadMaterial(rand, keyBytes)
	if err != nil {
		return nil, nil, err
	}
	root = &Root{m, lock}
	text, err = root.encode()
	return root, text, err
}

// encode returns the content of the root key file.
func (root *Root) encode() ([]byte, error) {
	if root.lock != nil {
		return root.lock.encode(root)
	}
	// Preallocate, so that append leaves no stray copies of the key.
	text := make([]byte, 0, len(rootHeader)+2*keyBytes+1)
	text = append(text, rootHeader...)
	_ = root.Use(func(secret []byte) error {
		text = hex.AppendEncode(text, secret)
		return nil
	})
	return append(text, '\n'), nil
}

// next derives the next root key with a one-way function (HKDF).
func (root *Root) next() (*Root, error) {
	key, err := derivedKey(root.Material, "meridian/root/1")
	if err != nil {
		return nil, err
	}
	defer clear(key)
	return &Root{primitive.NewMaterial(key), root.lock}, nil
}

// copy returns a copy of the root key that can be destroyed independently.
func (root *Root) copy() *Root { return &Root{primitive.NewMaterial(root.Bytes()), root.lock} }

// replace atomically writes the root key to path, after verifying that the encoding round-trips,
// and zeroes the old file.
func (root *Root) replace(path string, onWrite func(string)) error {
	old, err := openToErase(path)
	if err != nil {
		return err
	}
	defer func() { _ = old.Close() }()
	text, err := root.encode()
	defer clear(text)
	if err != nil {
		return err
	}
	decoded, err := parseRoot(text, root.lock)
	if err != nil {
		return fmt.Errorf("the new root key file failed verification, so the old one was kept: %w", err)
	}
	defer decoded.Destroy()
	if !decoded.Equal(root.Material) {
		return errors.New("the new root key file decodes to a different key, so the old one was kept")
	}
	if err := replaceFile(path, text, onWrite); err != nil {
		return err
	}
	return overwrite(old)
}

// LoadRoot reads an unencrypted root key file. It rejects a file with group or other permissions.
func LoadRoot(path string) (*Root, error) { return loadRoot(path, nil) }

func loadRoot(path string, lock *Lock) (*Root, error) {
	text, err := readSecretFile(path, maxRootBytes)
	if err != nil {
		return nil, fmt.Errorf("load root key: %w", err)
	}
	defer clear(text)
	root, err := parseRoot(text, lock)
	if err != nil {
		return nil, fmt.Errorf("load root key %s: %w", path, err)
	}
	return root, nil
}

func parseRoot(text []byte, lock *Lock) (*Root, error) {
	if rest, locked := bytes.CutPrefix(text, []byte(lockedHeader)); locked {
		return lock.parse(rest)
	}
	digits, ok := bytes.CutPrefix(text, []byte(rootHeader))
	if !ok {
		if v, ok := rootFormat(text); ok && v > rootVersion {
			return nil, format.Check("the root key file", v, rootVersion)
		}
		return nil, ErrRoot
	}
	digits, ok = bytes.CutSuffix(digits, []byte("\n"))
	if !ok || len(digits) != 2*keyBytes {
		return nil, ErrRoot
	}
	secret := make([]byte, keyBytes)
	defer clear(secret)
	if _, err := hex.Decode(secret, digits); err != nil {
		return nil, ErrRoot // the hex error would quote part of the key
	}
	return &Root{Material: primitive.NewMaterial(secret)}, nil
}

// rootFormat parses the format version from a root key file's header.
func rootFormat(text []byte) (version int, ok bool) {
	_, err := fmt.Fscanf(bytes.NewReader(text), rootHeaderFormat, &version)
	return version, err == nil
}
