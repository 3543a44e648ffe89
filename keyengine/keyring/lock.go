package keyring

import (
	"bytes"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"strings"

	"github.com/meridian-kms/meridian/keyengine/primitive"
)

// ErrLocked means that a root key file is encrypted and the key that decrypts it (the [Lock]) is
// missing or wrong.
var ErrLocked = errors.New("the root key is encrypted, and the key that unlocks it is missing or wrong")

// Lock encrypts root key files with a key that is not stored on the node.
type Lock struct {
	note string // one line that describes how to obtain the key
	key  primitive.Material
}

// NewLock returns a Lock that uses a copy of the 32-byte key; the caller should zero the original.
// The note describes how to obtain the key and is stored unencrypted in each root key file.
func NewLock(note string, key []byte) (*Lock, error) {
	if len(key) != keyBytes || note == "" || strings.ContainsRune(note, '\n') {
		return nil, errors.New(
			"encrypting a root key needs a 32-byte key and a one-line note that describes the key's provider",
		)
	}
	return &Lock{note: note, key: primitive.NewMaterial(key)}, nil
}

// String returns the note that describes how to obtain the lock's key. It never includes the key.
func (l *Lock) String() string { return "lock(" + l.note + ")" }

// lockedHeader is the first line of an encrypted root key file. The second line is a note on how to
// obtain the decryption key, and the third is the encrypted root key in hexadecimal.
const lockedHeader = "meridian-root-key 2\n"

// encode returns the content of a root key file encrypted under the lock.
func (l *Lock) encode(root *Root) (text []byte, err error) {
	var sealed []byte
	err = root.Use(func(secret []byte) error {
		aead, err := derivedCipher(l.key, "meridian/lock/1")
		if err != nil {
			return err
		}
		sealed, err = sealRandom(rand.Reader, aead, nil, []byte(l.note), secret)
		return err
	})
	return fmt.Appendf(nil, "%s%s\n%x\n", lockedHeader, l.note, sealed), err
}

// parse decrypts a root key file, given the text after its header line. A nil Lock returns
// ErrLocked.
func (l *Lock) parse(text []byte) (*Root, error) {
	if l == nil {
		return nil, ErrLocked
	}
	note, digits, _ := bytes.Cut(text, []byte("\n"))
	digits, ended := bytes.CutSuffix(digits, []byte("\n"))
	sealed, err := hex.DecodeString(string(digits))
	if !ended || err != nil {
		return nil, ErrRoot
	}
	aead, err := derivedCipher(l.key, "meridian/lock/1")
	if err != nil {
		return nil, err
	}
	secret, ok := openRandom(aead, note, sealed)
	defer clear(secret)
	if !ok || len(secret) != keyBytes {
		return nil, ErrLocked
	}
	return &Root{primitive.NewMaterial(secret), l}, nil
}

// Note returns the plaintext note in an encrypted root key file, which describes how to obtain the
// key that decrypts the file. It returns "" if the file is not encrypted.
func (s Store) Note() (string, error) {
	text, err := readSecretFile(s.Root, maxRootBytes)
	defer clear(text)
	return Note(text), err
}

// Note is like [Store.Note] but takes the content of a root key file.
func Note(root []byte) string {
	rest, locked := bytes.CutPrefix(root, []byte(lockedHeader))
	if !locked {
		return ""
	}
	note, _, _ := bytes.Cut(rest, []byte("\n"))
	return string(note)
}

// Relock re-encrypts the root key file under the key in lock. A nil lock stores the root key
// unencrypted.
func (s Store) Relock(lock *Lock) error {
	root, err := loadRoot(s.Root, s.Lock)
	if err != nil {
		return err
	}
	defer root.Destroy()
	root.lock = lock
	return root.replace(s.Root, s.OnWrite)
}
