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

	"github.com/meridian-kms/meridian/region/keymanager"
	"github.com/meridian-kms/meridian/region/layout"
)

// fileToken is the kind of token that needs nothing but this program.
const fileToken = "files"

// files keeps each key in a file, encrypted with the token's PIN.
type files struct {
	folder string
	aead   cipher.AEAD
}

func openFiles(folder, pin, lineage string) (token, error) {
	key := sha256.Sum256([]byte(pin)) // 130 random bits
	aead, err := gcm(key[:], cipher.NewGCMWithRandomNonce)
	if err != nil {
		return nil, err
	}
	t := &files{filepath.Join(folder, "token", lineage), aead}
	if err := os.MkdirAll(t.folder, 0o700); err != nil {
		return nil, err
	}
	return t, synced(filepath.Dir(t.folder))
}

// write writes a file that is there after a power loss.
func write(path, text string) error {
	if err := layout.WriteText(path, []byte(text), 0o600); err != nil {
		return err
	}
	return synced(filepath.Dir(path))
}

// synced has the names in a folder on the disk.
func synced(folder string) error {
	d, err := os.Open(folder)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

func gcm(key []byte, mode func(cipher.Block) (cipher.AEAD, error)) (cipher.AEAD, error) {
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, err
	}
	return mode(block)
}

func (t *files) path(id string) string { return filepath.Join(t.folder, filepath.Base(id)+".key") }

func (t *files) newKey(id string) error {
	key := make([]byte, 32)
	rand.Read(key)
	if err := write(t.path(id), string(t.aead.Seal(nil, nil, key, []byte(id)))); err != nil {
		return failed(err)
	}
	return nil
}

// key is the cipher of a key.
func (t *files) key(id string) (cipher.AEAD, error) {
	sealed, err := os.ReadFile(t.path(id))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, keymanager.Errorf(keymanager.KeyLost, "there is no key %s", id)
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

var errCiphertext = keymanager.Errorf(keymanager.InvalidCiphertext, "ciphertext, context and key do not belong together")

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
