package rootlock

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"

	"golang.org/x/crypto/argon2"

	"github.com/meridian-kms/meridian/region/internal/argon2cost"
)

// keyBytes is the length of the key that wraps root keys.
const keyBytes = 32

// minPassphraseLen is the minimum passphrase length in bytes. A stolen file allows offline
// guessing.
const minPassphraseLen = 12

// passphrase derives the key that wraps root keys from a passphrase. It uses Argon2id, and stores
// the costs with the salt.
type passphrase struct {
	Salt   []byte `json:"salt"`
	Passes uint32 `json:"passes"`
	KiB    uint32 `json:"kib"`
	// Check is a verifier that distinguishes a wrong passphrase from a corrupt file.
	Check []byte `json:"check"`
}

func (*passphrase) location() string { return "" }

func (p *passphrase) parse(text string) error {
	if text != "" {
		return errors.New("do not pass the passphrase on the command line: set MERIDIAN_ROOT_PASSPHRASE")
	}
	return nil
}

func (p *passphrase) generate(_ context.Context, s Secrets) ([]byte, error) {
	if n := len(s.Passphrase); n > 0 && n < minPassphraseLen {
		return nil, fmt.Errorf("the passphrase has %d characters, but at least %d are required", n, minPassphraseLen)
	}
	passes, kib := argon2cost.Current()
	*p = passphrase{Salt: make([]byte, 16), Passes: passes, KiB: kib}
	_, _ = rand.Read(p.Salt) // crypto/rand.Read never fails
	key, check, err := p.derive(s)
	p.Check = check
	return key, err
}

func (p *passphrase) open(_ context.Context, s Secrets) ([]byte, error) {
	key, check, err := p.derive(s)
	if err == nil && string(check) != string(p.Check) {
		return nil, errors.New("incorrect passphrase")
	}
	return key, err
}

func (p *passphrase) derive(s Secrets) (key, check []byte, err error) {
	const maxKiB = 1 << 20 // memory limit, so that forged Argon2 parameters cannot exhaust RAM
	switch {
	case s.Passphrase == "":
		return nil, nil, fmt.Errorf("%w: set the passphrase in %s", ErrSecret, PassphraseVariable)
	case len(p.Salt) < 8 || p.Passes == 0 || p.Passes > 100 || p.KiB == 0 || p.KiB > maxKiB:
		return nil, nil, errMetadata
	}
	out := argon2.IDKey([]byte(s.Passphrase), p.Salt, p.Passes, p.KiB, 1, keyBytes+16)
	return out[:keyBytes:keyBytes], out[keyBytes:], nil
}
