package rootlock

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/keyengine/keyring"
	"github.com/meridian-kms/meridian/region/internal/argon2cost"
)

const phrase = "correct horse battery staple"

func newSafe(t *testing.T, lock *keyring.Lock) keyring.Store {
	t.Helper()
	ring, err := keyring.New("cluster", "us-east-1", rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	s := keyring.Store{Root: filepath.Join(dir, "root.key"), Keystore: filepath.Join(dir, "keystore"), Lock: lock}
	if err := s.Create(ring, rand.Reader); err != nil {
		t.Fatal(err)
	}
	return keyring.Store{Root: s.Root, Keystore: s.Keystore}
}

// TestPassphrase checks that only the correct passphrase opens a key ring, also after it is saved
// again.
func TestPassphrase(t *testing.T) {
	argon2cost.Lower(t)
	lock, err := New(t.Context(), "passphrase", Secrets{Passphrase: phrase})
	if err != nil {
		t.Fatal(err)
	}
	safe := newSafe(t, lock)
	if _, err := safe.Open(); !errors.Is(err, keyring.ErrLocked) {
		t.Errorf("without the lock: %v", err)
	}
	for range 2 {
		if _, err := OpenSafe(t.Context(), safe, Secrets{}); !errors.Is(err, ErrSecret) {
			t.Errorf("without the passphrase: %v", err)
		}
		if _, err := OpenSafe(t.Context(), safe, Secrets{Passphrase: phrase + "s"}); err == nil || !strings.Contains(err.Error(), "incorrect passphrase") {
			t.Errorf("with another passphrase: %v", err)
		}
		opened, err := OpenSafe(t.Context(), safe, Secrets{Passphrase: phrase})
		if err != nil {
			t.Fatal(err)
		}
		ring, err := opened.Open()
		if err != nil {
			t.Fatal(err)
		}
		if err := opened.Save(ring, rand.Reader); err != nil {
			t.Fatal(err)
		}
		root, keystore, err := ring.Files(lock, rand.Reader)
		if err == nil {
			ring, err = ReadRing(t.Context(), root, keystore, Secrets{Passphrase: phrase})
		}
		if err != nil || ring.Region() != "us-east-1" {
			t.Errorf("a ring that is in no file: %v, %v", ring, err)
		}
	}
	text, err := os.ReadFile(safe.Root)
	if err != nil || strings.Contains(string(text), phrase) || strings.Count(string(text), "\n") != 3 {
		t.Errorf("the file says %q, %v", text, err)
	}
	if _, err := New(t.Context(), "passphrase", Secrets{Passphrase: "short"}); err == nil {
		t.Error("short passphrase was accepted")
	}
}

// TestPassphraseHasFullCost checks the parameters that ship, after another test has lowered them.
func TestPassphraseHasFullCost(t *testing.T) {
	sizetest.Slow(t)
	t.Run("lowered", func(t *testing.T) { argon2cost.Lower(t) })
	lock, err := New(t.Context(), "passphrase", Secrets{Passphrase: phrase})
	if err != nil {
		t.Fatal(err)
	}
	note, err := newSafe(t, lock).Note()
	if err != nil || !strings.Contains(note, `"passes":3,"kib":65536,`) {
		t.Errorf("got the note %s and the error %v, want 3 passes over 64 MiB", note, err)
	}
	if _, err := Open(t.Context(), note, Secrets{Passphrase: phrase}); err != nil {
		t.Error(err)
	}
}

// TestKeyService protects the root key with a fake KMS endpoint.
func TestKeyService(t *testing.T) {
	t.Setenv("AWS_ACCESS_KEY_ID", "test")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "test")
	t.Setenv("AWS_ENDPOINT_URL", "http://127.0.0.1:1") // must be ignored, since it may point to this cluster
	down := false
	service := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var in struct{ Plaintext, CiphertextBlob []byte }
		if err := json.NewDecoder(r.Body).Decode(&in); err != nil || down {
			http.Error(w, `{"__type":"AccessDeniedException"}`, http.StatusBadRequest)
			return
		}
		xor := func(b []byte) []byte {
			out := make([]byte, len(b))
			for i := range b {
				out[i] = b[i] ^ 0x55
			}
			return out
		}
		_ = json.NewEncoder(w).Encode(map[string][]byte{"CiphertextBlob": xor(in.Plaintext), "Plaintext": xor(in.CiphertextBlob)})
	}))
	defer service.Close()
	const key = "arn:aws:kms:us-east-1:111122223333:key/1234abcd-12ab-34cd-56ef-1234567890ab"
	lock, err := New(t.Context(), "kms:"+key+",endpoint="+service.URL, Secrets{})
	if err != nil {
		t.Fatal(err)
	}
	safe := newSafe(t, lock)
	opened, err := OpenSafe(t.Context(), safe, Secrets{})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := opened.Open(); err != nil {
		t.Fatal(err)
	}
	down = true
	if _, err := OpenSafe(t.Context(), safe, Secrets{}); err == nil || !strings.Contains(err.Error(), "AccessDenied") {
		t.Errorf("with the service refusing: %v", err)
	}

	// A sealed node retries the service without an operator.
	down = false
	note, err := safe.Note()
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	unsealer := Unsealer{Pipe: filepath.Join(dir, "unseal"), State: filepath.Join(dir, "sealed.json")}
	if _, err := unsealer.Await(t.Context(), note, errors.New("the service is down")); err != nil {
		t.Errorf("with the service back: %v", err)
	}
}

func TestInvalidProvidersAreRejected(t *testing.T) {
	for _, spec := range []string{
		"", "paper", "passphrase:" + phrase, "kms:", "kms:alias/x", "kms:arn:aws:kms:us-east-1:111122223333:key/1,speed=1", "pkcs11:",
	} {
		if err := Check(spec); err == nil {
			t.Errorf("%q was accepted", spec)
		}
	}
	for _, note := range []string{"", "{}", `{"paper":{}}`, `{"passphrase":{"passes":1,"kib":4000000000,"salt":"AAAAAAAAAAAAAAAA"}}`, `{"passphrase":1}`} {
		if _, err := Open(t.Context(), note, Secrets{Passphrase: phrase}); err == nil {
			t.Errorf("note %s was accepted", note)
		}
	}
}

// TestUnseal sends a sealed node a wrong passphrase and then the correct one.
func TestUnseal(t *testing.T) {
	argon2cost.Lower(t)
	lock, err := New(t.Context(), "passphrase", Secrets{Passphrase: phrase})
	if err != nil {
		t.Fatal(err)
	}
	safe := newSafe(t, lock)
	note, err := safe.Note()
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	unsealer := Unsealer{Pipe: filepath.Join(dir, "unseal"), State: filepath.Join(dir, "sealed.json")}
	opened := make(chan error, 1)
	go func() {
		var err error
		if safe.Lock, err = unsealer.Await(t.Context(), note, ErrSecret); err == nil {
			_, err = safe.Open()
		}
		opened <- err
	}()
	for s, sealed := unsealer.Status(); !sealed; s, sealed = unsealer.Status() {
		if s.Reason != "" {
			t.Fatal(s)
		}
	}
	if err := unsealer.Send(t.Context(), Secrets{Passphrase: "something else"}); err == nil || !strings.Contains(err.Error(), "incorrect passphrase") {
		t.Errorf("a wrong passphrase: %v", err)
	}
	if err := unsealer.Send(t.Context(), Secrets{Passphrase: phrase}); err != nil {
		t.Error(err)
	}
	if err := <-opened; err != nil {
		t.Error(err)
	}
	if entries, err := os.ReadDir(dir); err != nil || len(entries) > 0 {
		t.Errorf("left behind: %v, %v", entries, err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	go func() { _, err := unsealer.Await(ctx, note, ErrSecret); opened <- err }()
	cancel()
	if err := <-opened; !errors.Is(err, context.Canceled) {
		t.Errorf("a node that is told to end while it is sealed: %v", err)
	}
}
