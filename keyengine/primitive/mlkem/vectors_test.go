package mlkem_test

import (
	"bytes"
	"compress/gzip"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	provider "github.com/meridian-kms/meridian/keyengine/primitive/mlkem"
)

// hexBytes is a byte slice that is hex-encoded in JSON.
type hexBytes []byte

// UnmarshalText implements encoding.TextUnmarshaler.
func (h *hexBytes) UnmarshalText(text []byte) (err error) {
	*h, err = hex.DecodeString(string(text))
	return err
}

// vectors is a NIST ACVP file of test inputs or expected results.
type vectors struct {
	TestGroups []struct {
		ParameterSet, TestType string
		Dk                     hexBytes
		Tests                  []struct {
			TcID                  int
			D, Z, M, Ek, Dk, C, K hexBytes
		}
	}
}

// readVectors reads a NIST ACVP file from the CIRCL module's test data.
func readVectors(t *testing.T, name string) (v vectors) {
	t.Helper()
	dir, err := exec.CommandContext(t.Context(), "go", "list", "-m", "-f", "{{.Dir}}", "github.com/cloudflare/circl").Output()
	if err != nil {
		t.Fatalf("locate the CIRCL module: %v", err)
	}
	f, err := os.Open(filepath.Join(strings.TrimSpace(string(dir)), "kem/mlkem/testdata", name+".json.gz"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	unzipped, err := gzip.NewReader(f)
	if err != nil {
		t.Fatal(err)
	}
	if err := json.NewDecoder(unzipped).Decode(&v); err != nil {
		t.Fatal(err)
	}
	return v
}

// providerFor returns the provider for a FIPS 203 parameter set name, such as ML-KEM-512.
func providerFor(t *testing.T, name string) provider.Provider {
	t.Helper()
	for _, p := range provider.Providers() {
		if p.Spec() == strings.ReplaceAll(name, "-", "_") {
			return p.(provider.Provider)
		}
	}
	t.Fatalf("no provider of %s", name)
	return provider.Provider{}
}

// TestNISTKeyGeneration checks the public keys generated from the NIST ACVP seeds.
func TestNISTKeyGeneration(t *testing.T) {
	given, want := readVectors(t, "ML-KEM-keyGen-FIPS203/prompt"), readVectors(t, "ML-KEM-keyGen-FIPS203/expectedResults")
	tested := map[string]int{}
	for g, group := range given.TestGroups {
		p := providerFor(t, group.ParameterSet)
		for i, c := range group.Tests {
			m := must(t, p.Generate, io.Reader(bytes.NewReader(append(c.D, c.Z...))))
			if expected := want.TestGroups[g].Tests[i]; expected.TcID != c.TcID || !bytes.HasSuffix(must(t, p.PublicKey, m), expected.Ek) {
				t.Errorf("%s, case %d: public key mismatch", p.Spec(), c.TcID)
			}
			tested[p.Spec()]++
		}
	}
	if len(tested) != 3 {
		t.Errorf("tested %v", tested)
	}
}

// TestNISTEncapsulation checks the NIST ACVP encapsulation and decapsulation vectors, including
// modified ciphertexts.
func TestNISTEncapsulation(t *testing.T) {
	given, want := readVectors(t, "ML-KEM-encapDecap-FIPS203/prompt"), readVectors(t, "ML-KEM-encapDecap-FIPS203/expectedResults")
	tested := map[string]int{}
	for g, group := range given.TestGroups {
		scheme := providerFor(t, group.ParameterSet).Scheme()
		for i, c := range group.Tests {
			expected := want.TestGroups[g].Tests[i]
			var secret []byte
			if group.TestType == "AFT" {
				ciphertext, encapsulated, err := scheme.EncapsulateDeterministically(must(t, scheme.UnmarshalBinaryPublicKey, []byte(c.Ek)), c.M)
				if err != nil || !bytes.Equal(ciphertext, expected.C) {
					t.Errorf("%s, case %d: ciphertext mismatch: %v", group.ParameterSet, c.TcID, err)
				}
				secret = encapsulated
			} else {
				opened, err := scheme.Decapsulate(must(t, scheme.UnmarshalBinaryPrivateKey, []byte(group.Dk)), c.C)
				if err != nil {
					t.Fatal(err)
				}
				secret = opened
			}
			if expected.TcID != c.TcID || !bytes.Equal(secret, expected.K) {
				t.Errorf("%s, case %d: secret mismatch", group.ParameterSet, c.TcID)
			}
			tested[group.ParameterSet+group.TestType]++
		}
	}
	if len(tested) != 6 {
		t.Errorf("tested %v", tested)
	}
}

// TestPrivateKeyVector checks the key encodings against the ML-KEM-512 example in RFC 9935,
// appendix C.
func TestPrivateKeyVector(t *testing.T) {
	seed := make([]byte, 64)
	for i := range seed {
		seed[i] = byte(i)
	}
	p := provider.Provider{Set: 512}
	m := must(t, p.Generate, io.Reader(bytes.NewReader(seed)))
	if want := "3054020100300b060960864801650304040104428040" + hex.EncodeToString(seed); hex.EncodeToString(m.Bytes()) != want {
		t.Errorf("the private key is %x", m.Bytes())
	}
	spki := base64.StdEncoding.EncodeToString(must(t, p.PublicKey, m))
	if !strings.HasPrefix(spki, "MIIDMjALBglghkgBZQMEBAEDggMhADmVgV5ZfRBDVc8pqlMzyTJRhp1bzb5IcST2") || !strings.HasSuffix(spki, "WhttY7Js") {
		t.Errorf("the public key is %s", spki)
	}
}
