package primitivetest

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/internal/sizetest"
)

// OpenSSL runs openssl in a temporary directory that contains files, and returns its standard
// output. It skips the test unless OpenSSL 3 or later is installed.
func OpenSSL(t *testing.T, files map[string][]byte, args ...string) []byte {
	t.Helper()
	binary := sizetest.Needs(t, "openssl")
	version, err := exec.Command(binary, "version").Output()
	if err != nil {
		t.Fatalf("openssl version: %v", err)
	}
	if !isOpenSSL3(string(version)) {
		t.Skipf("needs the algorithms and options of OpenSSL 3, but found %s", bytes.TrimSpace(version))
	}

	dir := t.TempDir()
	for name, content := range files {
		if err := os.WriteFile(filepath.Join(dir, name), content, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	cmd := exec.Command(binary, args...)
	cmd.Dir = dir
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("openssl %s: %v: %s", strings.Join(args, " "), err, stderr.String())
	}
	return out
}

// isOpenSSL3 reports whether the output of `openssl version` names OpenSSL 3 or later. macOS ships LibreSSL
// under the same command name.
func isOpenSSL3(version string) bool {
	var major int
	_, err := fmt.Sscanf(version, "OpenSSL %d.", &major)
	return err == nil && major >= 3
}

// OpenSSLVerifies fails the test unless openssl pkeyutl, with the given options, accepts the
// signature.
func OpenSSLVerifies(t *testing.T, spki, message, signature []byte, options ...string) {
	t.Helper()
	args := append([]string{
		"pkeyutl", "-verify", "-pubin", "-inkey", "key", "-keyform", "DER", "-sigfile", "signature", "-in",
		"message",
	}, options...)
	out := OpenSSL(t, map[string][]byte{"key": spki, "message": message, "signature": signature}, args...)
	if !bytes.Contains(out, []byte("Signature Verified Successfully")) {
		t.Errorf("openssl did not verify the signature: %s", out)
	}
}

// OpenSSLSigns signs message with the DER private key m, using openssl pkeyutl with the given
// options.
func OpenSSLSigns(t *testing.T, m []byte, message []byte, options ...string) []byte {
	t.Helper()
	args := append([]string{"pkeyutl", "-sign", "-inkey", "key", "-keyform", "DER", "-in", "message"}, options...)
	return OpenSSL(t, map[string][]byte{"key": m, "message": message}, args...)
}

// OpenSSLDerives returns the ECDH shared secret that openssl derives from the private key m and a
// peer's public key.
func OpenSSLDerives(t *testing.T, m, peerSPKI []byte) []byte {
	t.Helper()
	return OpenSSL(t, map[string][]byte{"key": m, "peer": peerSPKI},
		"pkeyutl", "-derive", "-inkey", "key", "-keyform", "DER", "-peerkey", "peer", "-peerform", "DER")
}
