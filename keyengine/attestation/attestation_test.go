package attestation_test

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/x509"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/keyengine/attestation"
	"github.com/meridian-kms/meridian/keyengine/attestation/attestationtest"
)

// now is the fixed time at which these tests verify documents.
var now = time.Date(2026, 5, 1, 12, 0, 0, 0, time.UTC)

func roots(t testing.TB, ca *attestationtest.Authority) *attestation.Roots {
	r, err := attestation.ParseRoots(ca.Root())
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// verifyRecipient parses and verifies a document and returns its public key.
func verifyRecipient(document []byte, r *attestation.Roots, at time.Time) (*rsa.PublicKey, error) {
	d, err := attestation.Parse(document)
	if err != nil {
		return nil, err
	}
	if err := d.Verify(r, at); err != nil {
		return nil, err
	}
	return d.Recipient()
}

func TestValidDocument(t *testing.T) {
	ca, enclave := attestationtest.NewAuthority(now), attestationtest.NewEnclave()
	document := ca.Document(enclave, now.Add(-time.Minute), func(p attestationtest.Payload) {
		p["nonce"], p["user_data"] = []byte("once"), []byte("data")
	})
	for name, b := range map[string][]byte{"bare": document, "tagged": append([]byte{0xd2}, document...)} {
		d, err := attestation.Parse(b)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if err := d.Verify(roots(t, ca), now); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		if want := now.Add(-time.Minute); !d.Timestamp.Equal(want) {
			t.Errorf("%s: Timestamp = %v, want %v", name, d.Timestamp, want)
		}
		if string(d.Nonce) != "once" {
			t.Errorf("%s: Nonce = %q, want once", name, string(d.Nonce))
		}
		if string(d.UserData) != "data" {
			t.Errorf("%s: UserData = %q, want data", name, string(d.UserData))
		}
		if len(d.PCRs) != 3 {
			t.Fatalf("%s: number of PCRs = %v, want 3", name, len(d.PCRs))
		}
		if len(d.PCRs[2]) != 48 {
			t.Errorf("%s: length of PCR 2 = %v, want 48", name, len(d.PCRs[2]))
		}
		if !strings.HasPrefix(d.ModuleID, "i-0123") {
			t.Errorf("%s: ModuleID = %q, want the prefix i-0123", name, d.ModuleID)
		}
		if to, err := d.Recipient(); err != nil || !to.Equal(enclave.RSA()) {
			t.Errorf("%s: recipient %v", name, err)
		}
	}
}

func TestNitroTPMDocument(t *testing.T) {
	ca, enclave := attestationtest.NewAuthority(now), attestationtest.NewEnclave()
	document := ca.Document(enclave, now, func(p attestationtest.Payload) {
		p["nitrotpm_pcrs"] = p["pcrs"]
		delete(p, "pcrs")
	})
	if _, err := verifyRecipient(document, roots(t, ca), now); err != nil {
		t.Error(err)
	}
}

// Each document is correctly signed but has one invalid field.
func TestInvalidDocuments(t *testing.T) {
	ca, enclave := attestationtest.NewAuthority(now), attestationtest.NewEnclave()
	small, err := rsa.GenerateKey(rand.Reader, 1024)
	if err != nil {
		t.Fatal(err)
	}
	ecKey, err := ecdsa.GenerateKey(elliptic.P384(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	spki := func(public any) []byte {
		der, err := x509.MarshalPKIXPublicKey(public)
		if err != nil {
			t.Fatal(err)
		}
		return der
	}
	other := attestationtest.NewAuthority(now)
	for name, test := range map[string]struct {
		member string
		value  any // nil encodes as CBOR null
		want   error
	}{
		"no module":                   {"module_id", "", attestation.ErrMalformed},
		"module as bytes":             {"module_id", []byte("i-0"), attestation.ErrMalformed},
		"another digest":              {"digest", "SHA256", attestation.ErrMalformed},
		"no digest":                   {"digest", nil, attestation.ErrMalformed},
		"timestamp 0":                 {"timestamp", 0, attestation.ErrMalformed},
		"timestamp negative":          {"timestamp", -1, attestation.ErrMalformed},
		"timestamp out of range":      {"timestamp", uint64(1) << 63, attestation.ErrMalformed},
		"timestamp in future":         {"timestamp", now.Add(6 * time.Minute).UnixMilli(), attestation.ErrUntrusted},
		"older than its signer":       {"timestamp", now.Add(-2 * time.Hour).UnixMilli(), attestation.ErrUntrusted},
		"no PCRs":                     {"pcrs", map[uint64][]byte{}, attestation.ErrMalformed},
		"PCR 32":                      {"pcrs", map[uint64][]byte{32: make([]byte, 48)}, attestation.ErrMalformed},
		"PCR below 0":                 {"pcrs", map[int64][]byte{-1: make([]byte, 48)}, attestation.ErrMalformed},
		"PCR by name":                 {"pcrs", map[string][]byte{"0": make([]byte, 48)}, attestation.ErrMalformed},
		"short PCR":                   {"pcrs", map[uint64][]byte{0: make([]byte, 47)}, attestation.ErrMalformed},
		"PCRs of both kinds":          {"nitrotpm_pcrs", map[uint64][]byte{0: make([]byte, 48)}, attestation.ErrMalformed},
		"no certificate":              {"certificate", nil, attestation.ErrMalformed},
		"certificate too long":        {"certificate", make([]byte, 1025), attestation.ErrMalformed},
		"malformed certificate":       {"certificate", []byte("x"), attestation.ErrUntrusted},
		"certificate from another CA": {"certificate", other.Payload(enclave, now)["certificate"], attestation.ErrUntrusted},
		"no bundle":                   {"cabundle", [][]byte{}, attestation.ErrMalformed},
		"bundle too long":             {"cabundle", make([][]byte, 33), attestation.ErrMalformed},
		"bundle from another CA":      {"cabundle", other.Payload(enclave, now)["cabundle"], attestation.ErrUntrusted},
		"malformed bundle":            {"cabundle", [][]byte{[]byte("x")}, attestation.ErrUntrusted},
		"long user data":              {"user_data", make([]byte, 1025), attestation.ErrMalformed},
		"long nonce":                  {"nonce", make([]byte, 1025), attestation.ErrMalformed},
		"unknown field":               {"pcr", 1, attestation.ErrMalformed},
		"field in wrong case":         {"Module_ID", "i-0", attestation.ErrMalformed},
		"empty public key":            {"public_key", []byte{}, attestation.ErrMalformed},
		"no public key":               {"public_key", nil, attestation.ErrNoKey},
		"malformed public key":        {"public_key", []byte("x"), attestation.ErrNoKey},
		"small public key":            {"public_key", spki(&small.PublicKey), attestation.ErrNoKey},
		"public key of ECDSA":         {"public_key", spki(&ecKey.PublicKey), attestation.ErrNoKey},
	} {
		document := ca.Document(enclave, now, func(p attestationtest.Payload) { p[test.member] = test.value })
		if _, err := verifyRecipient(document, roots(t, ca), now); !errors.Is(err, test.want) {
			t.Errorf("%s: %v, want %v", name, err, test.want)
		}
	}
}

func TestInvalidChains(t *testing.T) {
	enclave := attestationtest.NewEnclave()
	for name, change := range map[string]attestationtest.Certificates{
		"expired signer":              func(_, _, leaf *x509.Certificate) { leaf.NotAfter = now.Add(-time.Second) },
		"signer not yet valid":        func(_, _, leaf *x509.Certificate) { leaf.NotBefore = now.Add(time.Second) },
		"expired intermediate":        func(_, intermediate, _ *x509.Certificate) { intermediate.NotAfter = now.Add(-time.Second) },
		"expired root":                func(root, _, _ *x509.Certificate) { root.NotAfter = now.Add(-time.Second) },
		"intermediate is not a CA":    func(_, intermediate, _ *x509.Certificate) { intermediate.IsCA = false },
		"path too long":               func(root, _, _ *x509.Certificate) { root.MaxPathLenZero = true },
		"signer with wrong key usage": func(_, _, leaf *x509.Certificate) { leaf.KeyUsage = x509.KeyUsageKeyEncipherment },
	} {
		ca := attestationtest.NewAuthority(now, change)
		if _, err := verifyRecipient(ca.Document(enclave, now), roots(t, ca), now); !errors.Is(err, attestation.ErrUntrusted) {
			t.Errorf("%s: verification returned %v, want ErrUntrusted", name, err)
		}
	}
	ca, other := attestationtest.NewAuthority(now), attestationtest.NewAuthority(now)
	document := ca.Document(enclave, now)
	for name, test := range map[string]struct {
		roots *attestation.Roots
		at    time.Time
	}{
		"no roots":     {nil, now},
		"another root": {roots(t, other), now},
		"too late":     {roots(t, ca), now.Add(attestationtest.Validity)},
		"too early":    {roots(t, ca), now.Add(-attestationtest.Validity)},
	} {
		if _, err := verifyRecipient(document, test.roots, test.at); !errors.Is(err, attestation.ErrUntrusted) {
			t.Errorf("%s: verification returned %v, want ErrUntrusted", name, err)
		}
	}
	curve := attestationtest.NewAuthorityOn(now, elliptic.P256())
	if _, err := verifyRecipient(curve.Document(enclave, now), roots(t, curve), now); !errors.Is(err, attestation.ErrUntrusted) {
		t.Errorf("signer on P-256: %v", err)
	}
}

// A document with a modified byte must fail verification.
func TestTamperedDocumentIsRejected(t *testing.T) {
	ca, enclave := attestationtest.NewAuthority(now), attestationtest.NewEnclave()
	document, r := ca.Document(enclave, now), roots(t, ca)
	for i := 0; i < len(document); i += 7 {
		wrong := bytes.Clone(document)
		wrong[i] ^= 0x10
		if _, err := verifyRecipient(wrong, r, now); err == nil {
			t.Errorf("document verified with byte %d of %d modified", i, len(document))
		}
	}
	wrong := bytes.Clone(document)
	wrong[len(wrong)-1] ^= 1
	if _, err := verifyRecipient(wrong, r, now); !errors.Is(err, attestation.ErrSignature) {
		t.Errorf("signature changed: %v", err)
	}
}

func TestParseRejectsMalformedInput(t *testing.T) {
	for name, b := range map[string][]byte{
		"nothing": nil, "a number": {1}, "text": []byte("hello"), "an empty array": {0x80},
		"no signature":      {0x84, 0x44, 0xa1, 0x01, 0x38, 0x22, 0xa0, 0x41, 0xa0, 0x40},
		"another algorithm": {0x84, 0x43, 0xa1, 0x01, 0x26, 0xa0, 0x41, 0xa0, 0x40},
		"too large":         make([]byte, attestation.MaxDocument+1),
	} {
		if _, err := attestation.Parse(b); !errors.Is(err, attestation.ErrMalformed) {
			t.Errorf("%s: Parse returned %v, want ErrMalformed", name, err)
		}
	}
}

func TestParseRoots(t *testing.T) {
	a, b := attestationtest.NewAuthority(now), attestationtest.NewAuthority(now)
	if r, err := attestation.ParseRoots(append(a.Root(), b.Root()...)); err != nil || r.Len() != 2 {
		t.Errorf("two roots: %d, %v", r.Len(), err)
	}
	for name, text := range map[string][]byte{
		"nothing": nil, "no PEM": []byte("root"), "rest": append(a.Root(), 'x'), "not a CA": a.Leaf(),
		"a private key": attestationtest.NewEnclave().PrivateKey(),
		"no DER":        []byte("-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n"),
	} {
		if r, err := attestation.ParseRoots(text); err == nil {
			t.Errorf("%s: %d roots", name, r.Len())
		}
	}
}

func TestSeal(t *testing.T) {
	enclave, other := attestationtest.NewEnclave(), attestationtest.NewEnclave()
	for _, n := range []int{1, 15, 16, 17, 32, 1024, 4096} {
		plaintext := bytes.Repeat([]byte{byte(n)}, n)
		sealed, err := attestation.Seal(rand.Reader, enclave.RSA(), plaintext)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := enclave.Open(sealed); err != nil || !bytes.Equal(got, plaintext) {
			t.Errorf("%d bytes: %x, %v", n, got, err)
		}
		if _, err := other.Open(sealed); err == nil {
			t.Errorf("%d bytes: decrypted by the wrong enclave", n)
		}
		if again, _ := attestation.Seal(rand.Reader, enclave.RSA(), plaintext); bytes.Equal(again, sealed) {
			t.Errorf("%d bytes: the same message twice", n)
		}
	}
	if _, err := attestation.Seal(strings.NewReader("too few"), enclave.RSA(), []byte("x")); err == nil {
		t.Error("sealed without randomness")
	}
}

// OpenSSL must be able to decrypt the output of Seal.
func TestOpenSSLReadsSealed(t *testing.T) {
	openssl := sizetest.Needs(t, "openssl")
	enclave, dir := attestationtest.NewEnclave(), t.TempDir()
	key := filepath.Join(dir, "key.pem")
	if err := os.WriteFile(key, enclave.PrivateKey(), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, n := range []int{1, 32, 4096} {
		plaintext := bytes.Repeat([]byte("k"), n)
		sealed, err := attestation.Seal(rand.Reader, enclave.RSA(), plaintext)
		if err != nil {
			t.Fatal(err)
		}
		cmd := exec.CommandContext(t.Context(), openssl, "cms", "-decrypt", "-binary", "-inform", "DER", "-inkey", key)
		var stderr strings.Builder
		cmd.Stdin, cmd.Stderr = bytes.NewReader(sealed), &stderr
		if got, err := cmd.Output(); err != nil || !bytes.Equal(got, plaintext) {
			t.Errorf("%d bytes: %x, %v\n%s", n, got, err, stderr.String())
		}
	}
}

// FuzzParse checks that no input makes Parse or Verify panic, or verifies against an unrelated
// root.
func FuzzParse(f *testing.F) {
	ca, enclave := attestationtest.NewAuthority(now), attestationtest.NewEnclave()
	trusted := roots(f, attestationtest.NewAuthority(now))
	document := ca.Document(enclave, now)
	f.Add(document)
	f.Add(append([]byte{0xd2}, document...))
	f.Add(document[:len(document)/2])
	f.Add(ca.Sign([]byte{0xa0}))
	f.Add([]byte{0x84, 0x44, 0xa1, 0x01, 0x38, 0x22, 0xa0, 0x41, 0xa0, 0x40})
	f.Fuzz(func(t *testing.T, b []byte) {
		d, err := attestation.Parse(b)
		if err != nil {
			if !errors.Is(err, attestation.ErrMalformed) {
				t.Errorf("Parse: %v", err)
			}
			return
		}
		if err := d.Verify(trusted, now); err == nil {
			t.Error("document verified against an unrelated root")
		}
		_, _ = d.Recipient()
	})
}

func TestRecipientIDHas32Bytes(t *testing.T) {
	enclave := attestationtest.NewEnclave()
	sealed, err := attestation.Seal(rand.Reader, enclave.RSA(), []byte("x"))
	if err != nil {
		t.Fatal(err)
	}
	id := sha256.Sum256(enclave.PublicKey())
	if want := append([]byte{0x80, 32}, id[:]...); !bytes.Contains(sealed, want) {
		t.Errorf("%x lacks the element %x", sealed, want)
	}
}
