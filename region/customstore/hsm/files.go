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

func (t *files) path(id string) string { return filepath.Join(t.dir, filepath.Base(id)+".key") }

func (t *files) newKey(id string) error {
	key := make([]byte, 32)
	rand.Read(key)
	if err := write(t.path(id), string(t.aead.Seal(nil, nil, key, []byte(id)))); err != nil {
		return failed(err)
	}
	return nil
}

// key loads the key with the given ID and returns its AES-GCM cipher.
func (t *files) key(id string) (cipher.AEAD, error) {
	sealed, err := os.ReadFile(t.path(id))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, keymanager.Errorf(keymanager.KeyLost, "key %s not found", id)
	}
	if err != nil {
		return nil, failed(err)
	}
	key, err := t.aead.Open(nil, nil, sealed, []byte(id))
	if err != nil {
		return nil, keymanager.Errorf(keymanager.ClusterFailed, "%s is damaged", t.path(id))
	}
	return gcm(key, cipher.NewGCM)
}

func (t *files) check(id string) error {
	_, err := t.key(id)
	return err
}

func (t *files) seal(id string, iv, plaintext, aad []byte) ([]byte, error) {
	aead, err := t.key(id)
	if err != nil {
		return nil, err
	}
	return aead.Seal(nil, iv, plaintext, aad), nil
}

func (t *files) open(id string, iv, sealed, aad []byte) ([]byte, error) {
	aead, err := t.key(id)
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

func (t *files) deleteKey(id string) error {
	if err := os.Remove(t.path(id)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return failed(err)
	}
	return nil
}

func (t *files) random(n int) ([]byte, error) {
	b := make([]byte, n)
	rand.Read(b)
	return b, nil
}

func (t *files) close() error { return nil }
