package rootlock

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/meridian-kms/meridian/keyengine/keyring"
)

// Secrets holds the operator-supplied credentials that unlock root keys.
type Secrets struct {
	Passphrase string `json:"passphrase,omitempty"`
	PIN        string `json:"pin,omitempty"` // PKCS#11 user PIN
}

// Environment variables that supply the passphrase and PIN.
const (
	PassphraseVariable = "MERIDIAN_ROOT_PASSPHRASE"
	PINVariable        = "MERIDIAN_ROOT_PIN"
)

// SecretsFromEnv reads the passphrase and PIN from the environment.
func SecretsFromEnv() Secrets {
	return Secrets{Passphrase: os.Getenv(PassphraseVariable), PIN: os.Getenv(PINVariable)}
}

// provider protects the key that wraps root keys. Its JSON encoding holds everything needed to
// recover that key, except secrets.
type provider interface {
	// parse reads the options that follow "kind:" in a provider specification.
	parse(text string) error
	// location returns those options, which tell two providers of one kind apart.
	location() string
	// generate returns a new key for wrapping root keys.
	generate(ctx context.Context, s Secrets) ([]byte, error)
	// open recovers the wrapping key that the make method generated.
	open(ctx context.Context, s Secrets) ([]byte, error)
}

// ErrSecret is returned when a required passphrase or PIN was not supplied.
var ErrSecret = errors.New("a secret is needed")

// errMetadata is returned when the provider metadata stored with a root key is malformed.
var errMetadata = errors.New("the provider metadata in the root key file is damaged")

// Forms lists the accepted root key provider specifications, for help and error texts.
const Forms = "passphrase, kms:KEY-ARN[,endpoint=URL] or pkcs11:module=FILE,token=LABEL"

// newProvider returns an unconfigured root key provider of the given kind.
func newProvider(kind string) (provider, error) {
	switch kind {
	case "passphrase":
		return new(passphrase), nil
	case "kms":
		return new(kmsProvider), nil
	case "pkcs11":
		return new(token), nil
	}
	return nil, fmt.Errorf("unknown root key provider %.40q: use %s", kind, Forms)
}

// Check validates a root key provider specification without contacting the provider.
func Check(spec string) error {
	_, _, err := parse(spec)
	return err
}

func parse(spec string) (kind string, k provider, err error) {
	kind, rest, _ := strings.Cut(spec, ":")
	k, err = newProvider(kind)
	if err == nil {
		err = k.parse(rest)
	}
	return kind, k, err
}

// New creates a lock (a key that wraps root keys) from a provider specification. It reopens the
// lock once, as a restart would, to verify that wrapped keys will be recoverable.
func New(ctx context.Context, spec string, s Secrets) (*keyring.Lock, error) {
	kind, k, err := parse(spec)
	if err != nil {
		return nil, err
	}
	key, err := k.generate(ctx, s)
	if err != nil {
		return nil, fmt.Errorf("protect root keys with %s: %w", kind, err)
	}
	defer clear(key)
	note, err := json.Marshal(map[string]provider{kind: k})
	if err != nil {
		return nil, err
	}
	again, err := openKey(ctx, string(note), s)
	defer clear(again)
	if err == nil && !bytes.Equal(again, key) {
		err = errors.New("the recovered key differs from the original in a test encryption and decryption")
	}
	if err != nil {
		return nil, fmt.Errorf("cannot use %s, because root keys could not be decrypted again: %w", kind, err)
	}
	return keyring.NewLock(string(note), key)
}

// Matches reports whether a root key with the provider metadata in note is protected as spec specifies. Both are
// empty for an unencrypted root key.
func Matches(note, spec string) bool {
	if note == "" || spec == "" {
		return note == spec
	}
	kind, wanted, err := parse(spec)
	if err != nil {
		return false
	}
	var found map[string]json.RawMessage
	if json.Unmarshal([]byte(note), &found) != nil {
		return false
	}
	stored, _ := newProvider(kind) // parse has accepted the kind
	return json.Unmarshal(found[kind], stored) == nil && stored.location() == wanted.location()
}

// Open recovers the key that wraps a root key (its lock). note is the provider metadata stored with
// the root key.
func Open(ctx context.Context, note string, s Secrets) (*keyring.Lock, error) {
	key, err := openKey(ctx, note, s)
	if err != nil {
		return nil, err
	}
	defer clear(key)
	return keyring.NewLock(note, key)
}

// openKey recovers the key that wraps root keys, using the provider metadata in note.
func openKey(ctx context.Context, note string, s Secrets) ([]byte, error) {
	var found map[string]json.RawMessage
	if err := json.Unmarshal([]byte(note), &found); err != nil || len(found) != 1 {
		return nil, errMetadata
	}
	for kind, text := range found {
		k, err := newProvider(kind)
		if err != nil {
			return nil, err
		}
		if err := json.Unmarshal(text, k); err != nil {
			return nil, errMetadata
		}
		key, err := k.open(ctx, s)
		if err != nil {
			return nil, fmt.Errorf("decrypt the root key with %s: %w", kind, err)
		}
		return key, nil
	}
	return nil, errMetadata
}

// OpenSafe returns s with its Lock set to the key that decrypts the key ring's root key. If the
// root key is not encrypted, s is returned unchanged.
func OpenSafe(ctx context.Context, s keyring.Store, secrets Secrets) (keyring.Store, error) {
	note, err := s.Note()
	if err != nil || note == "" {
		return s, err
	}
	s.Lock, err = Open(ctx, note, secrets)
	return s, err
}

// ReadRing decrypts a key ring from the contents of its root key and keystore files.
func ReadRing(ctx context.Context, root, keystore []byte, secrets Secrets) (r *keyring.Ring, err error) {
	var lock *keyring.Lock
	if note := keyring.Note(root); note != "" {
		if lock, err = Open(ctx, note, secrets); err != nil {
			return nil, err
		}
	}
	return keyring.ReadFiles(root, keystore, lock)
}

// settings parses "name=value,name=value" and rejects unknown names.
func settings(text string, known ...string) (map[string]string, error) {
	m := map[string]string{}
	for part := range strings.SplitSeq(text, ",") {
		name, value, _ := strings.Cut(part, "=")
		if value == "" || !strings.Contains(" "+strings.Join(known, " ")+" ", " "+name+" ") {
			return nil, fmt.Errorf("invalid option %.80q: want NAME=VALUE, where NAME is one of %s",
				part, strings.Join(known, ", "))
		}
		m[name] = value
	}
	return m, nil
}
