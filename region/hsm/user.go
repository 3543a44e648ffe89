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

	"github.com/meridian-kms/meridian/region/keymanager"
)

// maxFailures is how many wrong passwords in a row lock a user out.
const maxFailures = 5

// User is the user of a cluster with which KMS logs in.
type User struct {
	Salt     []byte `json:"salt"`
	Sealed   []byte `json:"sealed"`             // the PIN of the token, encrypted with the password
	Failures int    `json:"failures,omitempty"` // wrong passwords since the last right one
	LoggedIn bool   `json:"loggedIn,omitempty"` // by another client, which keeps KMS out
}

// SetPassword gives the cluster's kmsuser a new password, which ends a lock-out, or makes the user. It is what a crypto officer does,
// whose PIN is in the folder.
func (c *Cluster) SetPassword(folder, password string) error {
	if len(password) < 7 || len(password) > 32 {
		return errors.New("the password of kmsuser must have 7 to 32 characters")
	}
	pin, err := officerPIN(folder)
	if err != nil {
		return err
	}
	c.KMSUser, err = newUser(password, pin)
	return err
}

// officerPIN reads the PIN of the token, or makes the first one. The folder is locked.
func officerPIN(folder string) (string, error) {
	path := filepath.Join(folder, "token", "officer.pin")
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
	return fresh, synced(folder)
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

// pin returns the PIN of the token, if the password is right.
func (u *User) pin(password string) (string, bool) {
	aead, err := u.cipher(password)
	if err != nil {
		return "", false
	}
	pin, err := aead.Open(nil, nil, u.Sealed, nil)
	return string(pin), err == nil
}

// cipher is made from the password. Guessing one costs 100,000 hashes.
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

// logIn is what KMS does when it connects a store. The first time it gives kmsuser a new password, which only this store knows: then
// neither the customer nor another store can log in. The new password follows from the old one, so that every node knows it.
func (c *Cluster) logIn(store, password string) (pin string, err error) {
	u := c.KMSUser
	switch {
	case u == nil:
		return "", keymanager.Errorf(keymanager.UserNotFound, "%s has no user kmsuser", c.ID)
	case u.LoggedIn:
		return "", keymanager.Errorf(keymanager.UserLoggedIn, "another client is logged in to %s as kmsuser", c.ID)
	case u.Failures >= maxFailures:
		return "", keymanager.Errorf(keymanager.UserLockedOut, "%s got %d wrong passwords of kmsuser", c.ID, u.Failures)
	}
	own := hmac.New(sha256.New, []byte(password))
	fmt.Fprintf(own, "password of kmsuser for %s", store)
	ofStore := base64.StdEncoding.EncodeToString(own.Sum(nil))[:32]
	pin, ok := u.pin(ofStore)
	if ok {
		u.Failures = 0
		return pin, nil
	}
	if pin, ok = u.pin(password); !ok {
		u.Failures++
		return "", keymanager.Errorf(keymanager.WrongPassword, "%s refuses the password of kmsuser, for the %d. time", c.ID, u.Failures)
	}
	c.KMSUser, err = newUser(ofStore, pin)
	return pin, err
}

// State is how the user is, in a word or two.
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
