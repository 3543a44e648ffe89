package ber

import (
	"bytes"
	"encoding/asn1"
	"encoding/hex"
	"strings"
	"testing"
)

var cases = []struct{ name, ber, der string }{
	{"DER", "3006020101040105", "3006020101040105"},
	{"indefinite", "30800201010000", "3003020101"},
	{"nested indefinite", "308030800201010000040200000000", "3009300302010104020000"},
	{"padded lengths", "308300000402810101", "3003020101"},
	{"long contents", "308004820100" + strings.Repeat("07", 256) + "0000", "3082010404820100" + strings.Repeat("07", 256)},
	{"deepest", strings.Repeat("3080", 8) + strings.Repeat("0000", 8), "300e300c300a30083006300430023000"},
	{"too deep", strings.Repeat("3080", 9) + strings.Repeat("0000", 9), ""},
	{"empty", "", ""},
	{"no end marker", "3080020101", ""},
	{"indefinite primitive", "04800000", ""},
	{"trailing data", "300302010100", ""},
	{"truncated", "3005020101", ""},
	{"overflowing length", "3089010000000000000000", ""},
}

func TestToDER(t *testing.T) {
	for _, c := range cases {
		raw, _ := hex.DecodeString(c.ber)
		der, ok := ToDER(raw)
		if got := hex.EncodeToString(der); got != c.der || ok != (c.der != "") {
			t.Errorf("%s: got %q, %v, want %q", c.name, got, ok, c.der)
		}
	}
}

func FuzzToDER(f *testing.F) {
	for _, c := range cases {
		raw, _ := hex.DecodeString(c.ber)
		f.Add(raw)
	}
	f.Fuzz(func(t *testing.T, raw []byte) {
		der, ok := ToDER(raw)
		if !ok {
			return
		}
		if rest, err := asn1.Unmarshal(der, new(asn1.RawValue)); err != nil || len(rest) > 0 {
			t.Fatalf("%x is not one DER value: %v", der, err)
		}
		if again, _ := ToDER(der); !bytes.Equal(again, der) {
			t.Fatalf("%x changed to %x", der, again)
		}
	})
}
