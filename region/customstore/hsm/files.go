package hsm

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/meridian-kms/meridian/internal/fsync"
	"github.com/meridian-kms/meridian/region/customstore/keymanager"
	"github.com/meridian-kms/meridian/region/layout"
)

// fileToken is the default token type, which needs no external library.
const fileToken = "files"

// files is a token that stores each key in a file, encrypted under the token's PIN.
type files struct {
	dir  string
	aead cipher.AEAD
}

func openFiles(dir, pin, lineage string) (token, error) {
	key := sha256.Sum256([]byte(pin)) // the PIN has 130 random bits, so no key stretching is needed
	aead, err := gcm(key[:], cipher.NewGCMWithRandomNonce)
	if err != nil {
		return nil, err
	}
	t := &files{filepath.Join(dir, "token", lineage), aead}
	if err := os.MkdirAll(t.dir, 0o700); err != nil {
		return nil, err
	}
	return t, fsync.Dir(filepath.Dir(t.dir))
}

// write writes a file atomically and durably.
func write(path, text string) error {
	if err := layout.WriteText(path, []byte(text), 0o600); err != nil {
		return err
	}
	return fsync.Dir(filepath.Dir(path))
}

func gcm(key []byte, mode func(cipher.Block) (cipher.AEAD, error)) (cipher.AEAD, error) {
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, err
	}
	return mode(block)
}

func (f *files) path(id string) string { return filepath.Join(f.dir, filepath.Base(id)+".key") }

func (f *files) newKey(id string) error {
	key := make([]byte, 32)
	rand.Read(key)
	if err := write(f.path(id), string(f.aead.Seal(nil, nil, key, []byte(id)))); err != nil {
		return failed(err)
	}
	return nil
}

// key loads the key with the given ID and returns its AES-GCM cipher.
func (f *files) key(id string) (cipher.AEAD, error) {
	sealed, err := os.ReadFile(f.path(id))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, keymanager.Errorf(keymanager.KeyLost, "key %s not found", id)
	}
	if err != nil {
		return nil, failed(err)
	}
	key, err := f.aead.Open(nil, nil, sealed, []byte(id))
	if err != nil {
		return nil, keymanager.Errorf(keymanager.ClusterFailed, "%s is damaged", f.path(id))
	}
	return gcm(key, cipher.NewGCM)
}

func (f *files) check(id string) error {
	_, err := f.key(id)
	return err
}

func (f *files) seal(id string, iv, plaintext, aad []byte) ([]byte, error) {
	aead, err := f.key(id)
	if err != nil {
		return nil, err
	}
	return aead.Seal(nil, iv, plaintext, aad), nil
}

func (f *files) open(id string, iv, sealed, aad []byte) ([]byte, error) {
	aead, err := f.key(id)
	if err != nil {
		return nil, err
	}
	plaintext, err := aead.Open(nil, iv, sealed, aad)
	if err != nil {
		return nil, errCiphertext
	}
	return plaintext, nil
}

var errCiphertext = keymanager.Errorf(keymanager.InvalidCiphertext,
	"ciphertext does not match the key or encryption context")

func (f *files) deleteKey(id string) error {
	if err := os.Remove(f.path(id)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return failed(err)
	}
	return nil
}

func (f *files) random(n int) ([]byte, error) {
	b := make([]byte, n)
	rand.Read(b)
	return b, nil
}

func (f *files) close() error { return nil }
