package keyspec_test

import (
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/keyengine/keyspec"
)

var rewrite = flag.Bool("rewrite", false, "rewrite testdata")

// TestTable compares the spec table with a golden file that is easy to check against AWS's
// documentation.
func TestTable(t *testing.T) {
	const golden = "testdata/table.txt"
	var b strings.Builder
	for _, s := range keyspec.All() {
		fmt.Fprintf(&b, "%s: %s\n", s.Name, traits(s))
		for _, u := range s.Usages {
			fmt.Fprintf(&b, "  %s\n", u.Name)
			for _, a := range u.Algorithms {
				fmt.Fprintf(&b, "    %s%s\n", a.Name, limits(a))
			}
		}
	}
	if *rewrite {
		if err := os.WriteFile(golden, []byte(b.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(golden)
	if err != nil {
		t.Fatal(err)
	}
	if b.String() != string(want) {
		t.Errorf("the table is now\n%s", b.String())
	}
}

func traits(s keyspec.Spec) string {
	classes := [...]string{"", "symmetric", "asymmetric", "HMAC"}
	words := []string{classes[s.Class]}
	for _, w := range []struct {
		word string
		is   bool
	}{
		{"importable", s.Importable},
		{"custom store", s.CustomStore},
		{"rotates", s.Rotates},
		{"only " + s.OnlyInPartition, s.OnlyInPartition != ""},
		{"not " + s.NotInPartition, s.NotInPartition != ""},
		{fmt.Sprintf("%d-byte key", s.KeyBytes), s.KeyBytes != 0},
	} {
		if w.is {
			words = append(words, w.word)
		}
	}
	return strings.Join(words, ", ")
}

func limits(a keyspec.Algorithm) string {
	s := ""
	if a.MaxBytes != 0 {
		s += fmt.Sprintf(" at most %d", a.MaxBytes)
	}
	if a.DigestBytes != 0 {
		s += fmt.Sprintf(" digest %d", a.DigestBytes)
	}
	if a.PreHashBytes != 0 {
		s += fmt.Sprintf(" prehash %d", a.PreHashBytes)
	}
	if a.MuBytes != 0 {
		s += fmt.Sprintf(" mu %d", a.MuBytes)
	}
	return s
}

func TestLookup(t *testing.T) {
	for _, s := range keyspec.All() {
		if got, ok := keyspec.Lookup(s.Name); !ok || got.Name != s.Name {
			t.Errorf("Lookup(%s) = %s, %t", s.Name, got.Name, ok)
		}
	}
	for _, name := range []string{"", "symmetric_default", "RSA_1024"} {
		if _, ok := keyspec.Lookup(name); ok {
			t.Errorf("Lookup(%q) succeeded, want no such spec", name)
		}
	}
}

func TestUsageAndAlgorithm(t *testing.T) {
	s, _ := keyspec.Lookup("ECC_NIST_P256")
	if _, ok := s.Usage(keyspec.EncryptDecrypt); ok {
		t.Error("ECC_NIST_P256 must not support ENCRYPT_DECRYPT")
	}
	u, ok := s.Usage(keyspec.KeyAgreement)
	if a, found := u.Algorithm("ECDH"); !ok || !found || a.Name != "ECDH" {
		t.Errorf("no ECDH in %+v", u)
	}
	if _, found := u.Algorithm("ECDSA_SHA_256"); found {
		t.Error("KEY_AGREEMENT must not list a signing algorithm")
	}
	if got := fmt.Sprint(u.Names()); got != "[ECDH]" {
		t.Errorf("names: %s", got)
	}
}

func TestDefaultUsage(t *testing.T) {
	for _, s := range keyspec.All() {
		want := ""
		if s.Name == keyspec.SymmetricDefault {
			want = keyspec.EncryptDecrypt
		}
		if got := s.DefaultUsage(); got != want {
			t.Errorf("%s: %q, want %q", s.Name, got, want)
		}
	}
}

func TestChinaHasSM2InPlaceOfMLKEM(t *testing.T) {
	for _, s := range keyspec.All() {
		if s.In("aws") == (s.Name == "SM2") || s.In("aws-cn") == strings.HasPrefix(s.Name, "ML_KEM") {
			t.Errorf("%s: aws %t, aws-cn %t", s.Name, s.In("aws"), s.In("aws-cn"))
		}
	}
}
