//go:build pkcs11

package rootlock

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// softHSM is the path of the SoftHSM 2 library.
const softHSM = "/usr/lib/softhsm/libsofthsm2.so"

// newToken initializes an empty SoftHSM token labeled "root".
func newToken(t *testing.T) {
	t.Helper()
	tool, err := exec.LookPath("softhsm2-util")
	if _, missing := os.Stat(softHSM); err != nil || missing != nil {
		t.Skip("SoftHSM 2 is not installed")
	}
	dir := t.TempDir()
	config := filepath.Join(dir, "softhsm2.conf")
	if err := os.WriteFile(config, []byte("directories.tokendir = "+dir+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("SOFTHSM2_CONF", config)
	run(t, tool, "--init-token", "--free", "--label", "root", "--pin", "1234", "--so-pin", "5678")
}

func run(t *testing.T, name string, args ...string) string {
	t.Helper()
	out, err := exec.Command(name, args...).CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v: %s", name, err, out)
	}
	return strings.TrimSpace(string(out))
}

// TestToken protects root keys with a SoftHSM token.
func TestToken(t *testing.T) {
	newToken(t)
	for range 2 { // the second iteration reuses the token's AES key
		locksByToken(t, softHSM)
	}
}

// locksByToken protects a key ring with a PKCS#11 token and checks that only the correct PIN opens
// it.
func locksByToken(t *testing.T, module string) {
	t.Helper()
	lock, err := New(t.Context(), "pkcs11:module="+module+",token=root", Secrets{PIN: "1234"})
	if err != nil {
		t.Fatal(err)
	}
	safe := newSafe(t, lock)
	opened, err := OpenSafe(t.Context(), safe, Secrets{PIN: "1234"})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := opened.Open(); err != nil {
		t.Error(err)
	}
	for _, pin := range []string{"", "4321"} {
		if _, err := OpenSafe(t.Context(), safe, Secrets{PIN: pin}); err == nil || !strings.Contains(err.Error(), "token") {
			t.Errorf("with the PIN %q: %v", pin, err)
		}
	}
}

// TestTokensWithTheirOwnIV covers tokens that generate their own IV. New must reject a token that
// fails to return the IV.
func TestTokensWithTheirOwnIV(t *testing.T) {
	newToken(t)
	headers := run(t, "go", "list", "-m", "-f", "{{.Dir}}", "github.com/miekg/pkcs11")
	module := func(kind string) string {
		library := filepath.Join(t.TempDir(), "token.so")
		run(t, "cc", "-shared", "-fPIC", "-D"+kind, `-DSOFTHSM="`+softHSM+`"`, "-I", headers, "-o", library, "testdata/owniv.c", "-ldl")
		return library
	}
	for _, kind := range []string{"RETURNS", "APPENDS"} {
		t.Run(kind, func(t *testing.T) { locksByToken(t, module(kind)) })
	}
	if _, err := New(t.Context(), "pkcs11:module="+module("FORGETS")+",token=root", Secrets{PIN: "1234"}); err == nil || !strings.Contains(err.Error(), "could not be decrypted again") {
		t.Errorf("a token that forgets: %v", err)
	}
}
