//go:build softhsm

package hsm

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/miekg/pkcs11"

	"github.com/meridian-kms/meridian/region/customstore/keymanager"
	"github.com/meridian-kms/meridian/region/layout"
)

// defaultToken is the key storage backend for new clusters.
const defaultToken = "softhsm"

func openToken(kind, dir, pin, lineage string) (token, error) {
	if kind == fileToken {
		return openFiles(dir, pin, lineage)
	}
	return openSoftHSM(dir, pin, lineage)
}

// libraries lists the paths at which Linux distributions install the SoftHSM module.
var libraries = []string{
	"/usr/lib/softhsm/libsofthsm2.so", "/usr/lib64/pkcs11/libsofthsm2.so",
	"/usr/lib/pkcs11/libsofthsm2.so", "/usr/local/lib/softhsm/libsofthsm2.so",
}

// module is the reference-counted SoftHSM library. It is global because PKCS#11 state is per
// process: initializing twice is an error, and finalizing closes all sessions.
var module struct {
	sync.Mutex
	*pkcs11.Ctx
	dir   string
	users int
	slot  uint
}

// sessionsEach is the size of each key store's PKCS#11 session pool.
const sessionsEach = 8

// softHSM is a token that stores non-extractable keys in SoftHSM.
type softHSM struct {
	*pkcs11.Ctx
	lineage  string
	sessions chan pkcs11.SessionHandle
}

// openSoftHSM opens the SoftHSM token in dir with a pool of logged-in PKCS#11 sessions. lineage selects
// the keys of one cluster and of those created from its backups. PKCS#11 state is per process, so the
// library is loaded once and reference-counted, and all of its users must share one dir.
func openSoftHSM(dir, pin, lineage string) (_ token, err error) {
	module.Lock()
	defer module.Unlock()
	if module.users > 0 && module.dir != dir {
		return nil, fmt.Errorf("this process already uses the token in %s and cannot open a second one", module.dir)
	}
	if module.users == 0 {
		if err := initialize(dir, pin); err != nil {
			return nil, err
		}
	}
	module.users++
	t := &softHSM{module.Ctx, lineage, make(chan pkcs11.SessionHandle, sessionsEach)}
	defer func() {
		if err != nil {
			err = errors.Join(err, t.release())
		}
	}()
	for range sessionsEach {
		s, err := t.OpenSession(module.slot, pkcs11.CKF_SERIAL_SESSION|pkcs11.CKF_RW_SESSION)
		if err != nil {
			return nil, err
		}
		t.sessions <- s
		// A login applies to all sessions of the process, so all but the first report an existing one.
		err = t.Login(s, pkcs11.CKU_USER, pin)
		if err != nil && !errors.Is(err, pkcs11.Error(pkcs11.CKR_USER_ALREADY_LOGGED_IN)) {
			return nil, err
		}
	}
	return t, nil
}

// initialize loads the SoftHSM module and creates the token if needed.
func initialize(dir, pin string) error {
	i := slices.IndexFunc(libraries, func(path string) bool {
		_, err := os.Stat(path)
		return err == nil
	})
	if i < 0 {
		return fmt.Errorf("SoftHSM 2 is not installed: looked for %q", libraries)
	}

	place := filepath.Join(dir, "token", "softhsm")
	conf := filepath.Join(dir, "token", "softhsm2.conf")
	if err := os.MkdirAll(place, 0o700); err != nil {
		return err
	}
	settings := "directories.tokendir = " + place + "\nlog.level = ERROR\n"
	if err := layout.WriteText(conf, []byte(settings), 0o600); err != nil {
		return err
	}
	if err := os.Setenv("SOFTHSM2_CONF", conf); err != nil {
		return err
	}

	unlock, err := layout.Dir(dir).Lock() // another process may be creating the token concurrently
	if err != nil {
		return err
	}
	defer unlock()
	ctx := pkcs11.New(libraries[i])
	if ctx == nil {
		return fmt.Errorf("%s cannot be loaded", libraries[i])
	}
	if err := ctx.Initialize(); err != nil {
		return err
	}
	slot, err := findToken(ctx, pin)
	if err != nil {
		return errors.Join(err, ctx.Finalize())
	}

	module.Ctx = ctx
	module.dir = dir
	module.slot = slot
	return nil
}

const tokenLabel = "meridian"

// findToken returns the PKCS#11 slot of Meridian's token, which it recognizes by its label. If there is none,
// it creates the token in SoftHSM's spare last slot, with pin as both the security officer's and the user's PIN.
func findToken(ctx *pkcs11.Ctx, pin string) (uint, error) {
	const tokenPresent = true // omit empty slots; the spare slot holds an uninitialized token
	slots, err := ctx.GetSlotList(tokenPresent)
	if err != nil {
		return 0, err
	}
	if slot, ok := labeledSlot(ctx, slots); ok {
		return slot, nil
	}
	if len(slots) == 0 {
		return 0, errors.New("SoftHSM has no slot")
	}
	last := slots[len(slots)-1]
	if err := ctx.InitToken(last, pin, tokenLabel); err != nil {
		return 0, err
	}
	slots, err = ctx.GetSlotList(tokenPresent)
	if err != nil {
		return 0, err
	}
	slot, ok := labeledSlot(ctx, slots) // InitToken changes the slot number
	if !ok {
		return 0, errors.New("SoftHSM token not found after initialization")
	}
	s, err := ctx.OpenSession(slot, pkcs11.CKF_SERIAL_SESSION|pkcs11.CKF_RW_SESSION)
	if err != nil {
		return 0, err
	}
	// Set the user's PIN, which only the security officer may do.
	err = errors.Join(ctx.Login(s, pkcs11.CKU_SO, pin), ctx.InitPIN(s, pin), ctx.Logout(s), ctx.CloseSession(s))
	return slot, err
}

// labeledSlot returns the slot whose token has the label tokenLabel.
func labeledSlot(ctx *pkcs11.Ctx, slots []uint) (slot uint, ok bool) {
	for _, slot := range slots {
		if info, err := ctx.GetTokenInfo(slot); err == nil && info.Label == tokenLabel {
			return slot, true
		}
	}
	return 0, false
}

func (t *softHSM) close() error {
	module.Lock()
	defer module.Unlock()
	for range sessionsEach {
		_ = t.CloseSession(<-t.sessions)
	}
	close(t.sessions) // every session has been returned to the pool
	return t.release()
}

// session takes a PKCS#11 session from the pool, blocking if needed. Call free to return it.
func (t *softHSM) session() (s pkcs11.SessionHandle, free func(), err error) {
	s, ok := <-t.sessions
	if !ok {
		return 0, nil, keymanager.Errorf(keymanager.ClusterFailed, "the custom key store is disconnected")
	}
	return s, func() { t.sessions <- s }, nil
}

// release drops a reference to the PKCS#11 module and finalizes it after the last one.
func (t *softHSM) release() error {
	module.users--
	if module.users > 0 {
		return nil
	}
	err := t.Finalize()
	t.Destroy()
	return err
}

// with looks up a key by ID and calls do with a pooled session and the key's handle.
func (t *softHSM) with(id string, do func(pkcs11.SessionHandle, pkcs11.ObjectHandle) error) error {
	s, free, err := t.session()
	if err != nil {
		return err
	}
	defer free()
	if err := t.FindObjectsInit(s, []*pkcs11.Attribute{
		pkcs11.NewAttribute(pkcs11.CKA_CLASS, pkcs11.CKO_SECRET_KEY), pkcs11.NewAttribute(pkcs11.CKA_ID, t.id(id)),
	}); err != nil {
		return failed(err)
	}
	found, _, err := t.FindObjects(s, 1)
	if err := errors.Join(err, t.FindObjectsFinal(s)); err != nil {
		return failed(err)
	}
	if len(found) == 0 {
		return keymanager.Errorf(keymanager.KeyLost, "key %s not found", id)
	}
	return do(s, found[0])
}

func (t *softHSM) id(id string) []byte { return []byte(t.lineage + "/" + id) }

func (t *softHSM) newKey(id string) error {
	s, free, err := t.session()
	if err != nil {
		return err
	}
	defer free()
	mechanism := []*pkcs11.Mechanism{pkcs11.NewMechanism(pkcs11.CKM_AES_KEY_GEN, nil)}
	_, err = t.GenerateKey(s, mechanism, []*pkcs11.Attribute{
		pkcs11.NewAttribute(pkcs11.CKA_ID, t.id(id)),
		pkcs11.NewAttribute(pkcs11.CKA_VALUE_LEN, 32),
		pkcs11.NewAttribute(pkcs11.CKA_TOKEN, true),
		pkcs11.NewAttribute(pkcs11.CKA_PRIVATE, true),
		pkcs11.NewAttribute(pkcs11.CKA_SENSITIVE, true),
		pkcs11.NewAttribute(pkcs11.CKA_EXTRACTABLE, false),
		pkcs11.NewAttribute(pkcs11.CKA_ENCRYPT, true),
		pkcs11.NewAttribute(pkcs11.CKA_DECRYPT, true),
	})
	if err != nil {
		return failed(err)
	}
	return nil
}

func (t *softHSM) check(id string) error {
	return t.with(id, func(pkcs11.SessionHandle, pkcs11.ObjectHandle) error { return nil })
}

func (t *softHSM) seal(id string, iv, plaintext, aad []byte) (sealed []byte, err error) {
	p := pkcs11.NewGCMParams(iv, aad, 128)
	defer p.Free()
	err = t.with(id, func(s pkcs11.SessionHandle, key pkcs11.ObjectHandle) error {
		err := t.EncryptInit(s, []*pkcs11.Mechanism{pkcs11.NewMechanism(pkcs11.CKM_AES_GCM, p)}, key)
		if err == nil {
			sealed, err = t.Encrypt(s, plaintext)
		}
		if err != nil {
			return failed(err)
		}
		return nil
	})
	return sealed, err
}

func (t *softHSM) open(id string, iv, sealed, aad []byte) (plaintext []byte, err error) {
	p := pkcs11.NewGCMParams(iv, aad, 128)
	defer p.Free()
	err = t.with(id, func(s pkcs11.SessionHandle, key pkcs11.ObjectHandle) error {
		if err := t.DecryptInit(s, []*pkcs11.Mechanism{pkcs11.NewMechanism(pkcs11.CKM_AES_GCM, p)}, key); err != nil {
			return failed(err)
		}
		plaintext, err = t.Decrypt(s, sealed)
		if err != nil { // SoftHSM reports a GCM tag mismatch as CKR_GENERAL_ERROR
			return errCiphertext
		}
		return nil
	})
	return plaintext, err
}

func (t *softHSM) deleteKey(id string) error {
	err := t.with(id, func(s pkcs11.SessionHandle, key pkcs11.ObjectHandle) error {
		if err := t.DestroyObject(s, key); err != nil {
			return failed(err)
		}
		return nil
	})
	if keymanager.KindOf(err) == keymanager.KeyLost {
		return nil
	}
	return err
}

func (t *softHSM) random(n int) ([]byte, error) {
	s, free, err := t.session()
	if err != nil {
		return nil, err
	}
	defer free()
	b, err := t.GenerateRandom(s, n)
	if err != nil {
		return nil, failed(err)
	}
	return b, nil
}
