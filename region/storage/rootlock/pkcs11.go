//go:build pkcs11

package rootlock

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"

	"github.com/miekg/pkcs11"
)

// label names the AES key in the PKCS#11 token. The key is generated on first use.
const label = "meridian root"

// token protects the key that wraps root keys by encrypting it with a non-extractable AES key in a
// PKCS#11 token.
type token struct {
	Module string `json:"module"` // path of the PKCS#11 library
	Token  string `json:"token"`  // token label
	IV     []byte `json:"iv"`
	Blob   []byte `json:"blob"`
}

func (t *token) location() string { return t.Module + "," + t.Token }

func (t *token) parse(text string) error {
	given, err := settings(text, "module", "token")
	if err != nil {
		return err
	}
	t.Module, t.Token = given["module"], given["token"]
	if t.Module == "" || t.Token == "" {
		return errors.New("specify a PKCS#11 token as module=FILE,token=LABEL")
	}
	return nil
}

// use logs in to the token and calls f with its AES key, generating a missing key if create is set.
func (t *token) use(
	s Secrets, create bool, f func(*pkcs11.Ctx, pkcs11.SessionHandle, pkcs11.ObjectHandle) error,
) error {
	module := pkcs11.New(t.Module)
	if module == nil {
		return fmt.Errorf("the library %s cannot be loaded", t.Module)
	}
	defer module.Destroy()
	err := module.Initialize()
	if err != nil && !errors.Is(err, pkcs11.Error(pkcs11.CKR_CRYPTOKI_ALREADY_INITIALIZED)) {
		return fmt.Errorf("initialize %s: %w", t.Module, err)
	}

	const onlyWithToken = true
	slots, err := module.GetSlotList(onlyWithToken)
	if err != nil {
		return fmt.Errorf("list the tokens of %s: %w", t.Module, err)
	}
	i := slices.IndexFunc(slots, func(slot uint) bool {
		info, err := module.GetTokenInfo(slot)
		return err == nil && info.Label == t.Token
	})
	if i < 0 {
		return fmt.Errorf("%s has no token %q", t.Module, t.Token)
	}

	session, err := module.OpenSession(slots[i], pkcs11.CKF_SERIAL_SESSION|pkcs11.CKF_RW_SESSION)
	if err != nil {
		return fmt.Errorf("open token %s: %w", t.Token, err)
	}
	defer func() { _ = module.CloseSession(session) }()
	if s.PIN == "" {
		return fmt.Errorf("%w: set the token's PIN in %s", ErrSecret, PINVariable)
	}
	err = module.Login(session, pkcs11.CKU_USER, s.PIN)
	if err != nil && !errors.Is(err, pkcs11.Error(pkcs11.CKR_USER_ALREADY_LOGGED_IN)) {
		return fmt.Errorf("log in to token %s: %w", t.Token, err)
	}

	key, err := findKey(module, session, create)
	if err != nil {
		return fmt.Errorf("token %s: %w", t.Token, err)
	}
	return f(module, session, key)
}

func findKey(module *pkcs11.Ctx, session pkcs11.SessionHandle, create bool) (pkcs11.ObjectHandle, error) {
	named := []*pkcs11.Attribute{
		pkcs11.NewAttribute(pkcs11.CKA_CLASS, pkcs11.CKO_SECRET_KEY),
		pkcs11.NewAttribute(pkcs11.CKA_LABEL, label),
	}
	if err := module.FindObjectsInit(session, named); err != nil {
		return 0, err
	}
	found, _, err := module.FindObjects(session, 1)
	if err := errors.Join(err, module.FindObjectsFinal(session)); err != nil {
		return 0, err
	}
	switch {
	case len(found) > 0:
		return found[0], nil
	case !create:
		return 0, fmt.Errorf("key %q not found", label)
	}
	attributes := append(named,
		pkcs11.NewAttribute(pkcs11.CKA_VALUE_LEN, keyBytes), pkcs11.NewAttribute(pkcs11.CKA_TOKEN, true),
		pkcs11.NewAttribute(pkcs11.CKA_SENSITIVE, true), pkcs11.NewAttribute(pkcs11.CKA_EXTRACTABLE, false),
		pkcs11.NewAttribute(pkcs11.CKA_ENCRYPT, true), pkcs11.NewAttribute(pkcs11.CKA_DECRYPT, true))
	mechanism := []*pkcs11.Mechanism{pkcs11.NewMechanism(pkcs11.CKM_AES_KEY_GEN, nil)}
	return module.GenerateKey(session, mechanism, attributes)
}

const (
	ivBytes  = 12
	tagBytes = 16
)

func (t *token) generate(_ context.Context, s Secrets) ([]byte, error) {
	key := make([]byte, keyBytes)
	_, _ = rand.Read(key) // crypto/rand.Read never fails
	return key, t.use(s, true, func(module *pkcs11.Ctx, session pkcs11.SessionHandle, kek pkcs11.ObjectHandle) error {
		none := make([]byte, ivBytes)
		if err := t.seal(module, session, kek, none, key); err != nil || !bytes.Equal(t.IV, none) {
			return err
		}
		given := make([]byte, ivBytes) // the token used the zero IV as given, so retry with a random one
		_, _ = rand.Read(given)
		return t.seal(module, session, kek, given, key)
	})
}

// seal encrypts key in the token and stores the IV actually used. Some tokens generate their own
// IV: CloudHSM writes it to the IV buffer, which must be zeroed, and Luna in FIPS mode appends it
// after the ciphertext and tag.
func (t *token) seal(module *pkcs11.Ctx, session pkcs11.SessionHandle, kek pkcs11.ObjectHandle, iv, key []byte) error {
	p := pkcs11.NewGCMParams(iv, nil, 8*tagBytes)
	defer p.Free()
	err := module.EncryptInit(session, []*pkcs11.Mechanism{pkcs11.NewMechanism(pkcs11.CKM_AES_GCM, p)}, kek)
	if err != nil {
		return err
	}
	if t.Blob, err = module.Encrypt(session, key); err != nil {
		return err
	}
	t.IV = p.IV()
	if end := keyBytes + tagBytes; len(t.Blob) > end {
		t.Blob, t.IV = t.Blob[:end], t.Blob[end:]
	}
	return nil
}

func (t *token) open(_ context.Context, s Secrets) (key []byte, err error) {
	err = t.use(s, false, func(module *pkcs11.Ctx, session pkcs11.SessionHandle, kek pkcs11.ObjectHandle) (err error) {
		p := pkcs11.NewGCMParams(t.IV, nil, 8*tagBytes)
		defer p.Free()
		err = module.DecryptInit(session, []*pkcs11.Mechanism{pkcs11.NewMechanism(pkcs11.CKM_AES_GCM, p)}, kek)
		if err != nil {
			return err
		}
		key, err = module.Decrypt(session, t.Blob)
		return err
	})
	return key, err
}
