package hsm

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hmac"
	"crypto/pbkdf2"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/meridian-kms/meridian/internal/fsync"
	"github.com/meridian-kms/meridian/region/customstore/keymanager"
)

// maxFailures is the number of consecutive failed logins that locks a user out.
const maxFailures = 5

// User is the kmsuser account that KMS uses to log in to a CloudHSM cluster.
type User struct {
	Salt     []byte `json:"salt"`
	Sealed   []byte `json:"sealed"`             // the token's PIN, encrypted under the password
	Failures int    `json:"failures,omitempty"` // consecutive failed logins
	LoggedIn bool   `json:"loggedIn,omitempty"` // another client is logged in, which blocks KMS
}

// SetPassword creates kmsuser or resets its password, which clears a lockout. It acts as the crypto
// officer, whose PIN is stored in dir.
func (c *Cluster) SetPassword(dir, password string) error {
	if len(password) < 7 || len(password) > 32 {
		return errors.New("the password of kmsuser must have 7 to 32 characters")
	}
	pin, err := officerPIN(dir)
	if err != nil {
		return err
	}
	c.KMSUser, err = newUser(password, pin)
	return err
}

// officerPIN returns the token's PIN, generating it on first use. The caller must hold the
// directory lock.
func officerPIN(dir string) (string, error) {
	path := filepath.Join(dir, "token", "officer.pin")
	pin, err := os.ReadFile(path)
	if !errors.Is(err, fs.ErrNotExist) {
		return string(pin), err
	}
	fresh := rand.Text()
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return "", err
	}
	if err := write(path, fresh); err != nil {
		return "", err
	}
	return fresh, fsync.Dir(dir)
}

func newUser(password, pin string) (*User, error) {
	u := &User{Salt: make([]byte, 16)}
	rand.Read(u.Salt)
	aead, err := u.cipher(password)
	if err != nil {
		return nil, err
	}
	u.Sealed = aead.Seal(nil, nil, []byte(pin), nil)
	return u, nil
}

// pin decrypts the token's PIN and reports whether the password was correct.
func (u *User) pin(password string) (string, bool) {
	aead, err := u.cipher(password)
	if err != nil {
		return "", false
	}
	pin, err := aead.Open(nil, nil, u.Sealed, nil)
	return string(pin), err == nil
}

// cipher derives an AES-GCM cipher from the password with PBKDF2.
func (u *User) cipher(password string) (cipher.AEAD, error) {
	key, err := pbkdf2.Key(sha256.New, password, u.Salt, 100_000, 32)
	if err != nil {
		return nil, err
	}
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, err
	}
	return cipher.NewGCMWithRandomNonce(block)
}

// logIn authenticates kmsuser for a custom key store. Like AWS KMS, it rotates the password on the
// first login, locking out the customer and other stores. The new password is derived from the old
// one, so that every node can compute it.
//
// It returns the PIN of the cluster's key storage, which is stored encrypted under the current
// password. It updates c.KMSUser even on failure, so the caller must save c.
func (c *Cluster) logIn(store, password string) (pin string, err error) {
	u := c.KMSUser
	switch {
	case u == nil:
		return "", keymanager.Errorf(keymanager.UserNotFound, "%s has no user kmsuser", c.ID)
	case u.LoggedIn:
		return "", keymanager.Errorf(keymanager.UserLoggedIn, "another client is logged in to %s as kmsuser", c.ID)
	case u.Failures >= maxFailures:
		return "", keymanager.Errorf(keymanager.UserLockedOut,
			"%s locked out kmsuser after %d failed logins", c.ID, u.Failures)
	}
	mac := hmac.New(sha256.New, []byte(password))
	fmt.Fprintf(mac, "password of kmsuser for %s", store)
	rotated := base64.StdEncoding.EncodeToString(mac.Sum(nil))[:32] // CloudHSM's maximum password length
	pin, ok := u.pin(rotated)
	if ok { // this store has logged in before
		u.Failures = 0
		return pin, nil
	}
	pin, ok = u.pin(password)
	if !ok {
		u.Failures++
		return "", keymanager.Errorf(keymanager.WrongPassword,
			"%s rejected the kmsuser password (failed attempt %d)", c.ID, u.Failures)
	}
	c.KMSUser, err = newUser(rotated, pin)
	return pin, err
}

// State returns a short description of the account's status.
func (u *User) State() string {
	switch {
	case u == nil:
		return "missing"
	case u.LoggedIn:
		return "in use by somebody else"
	case u.Failures >= maxFailures:
		return "locked out"
	}
	return "ready"
}
