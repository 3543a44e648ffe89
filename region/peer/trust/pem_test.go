package trust

import (
	"encoding/pem"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestReadAuthorities checks that common text encodings are accepted and that invalid files get a
// helpful error.
func TestReadAuthorities(t *testing.T) {
	der, err := Create(filepath.Join(t.TempDir(), "authority.key"))
	if err != nil {
		t.Fatal(err)
	}
	text := string(Bundle(der))
	utf16 := "\xff\xfe" + strings.Join(strings.Split(text, ""), "\x00") + "\x00"
	for what, tt := range map[string]struct{ saved, wantErr string }{
		"as it is":                  {text, ""},
		"with a byte order mark":    {"\ufeff" + strings.ReplaceAll(text, "\n", "\r\n"), ""},
		"by PowerShell":             {utf16, ""},
		"in DER":                    {string(der), "openssl x509 -inform DER"},
		"a key":                     {string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: []byte("x")})), "has no certificate"},
		"a page of a website":       {"<html>", "-----BEGIN CERTIFICATE-----"},
		"nothing":                   {"", "-----BEGIN CERTIFICATE-----"},
		"a certificate cut in half": {text[:len(text)/2], "has no certificate"},
	} {
		path := filepath.Join(t.TempDir(), "ca.pem")
		if err := os.WriteFile(path, []byte(tt.saved), 0o600); err != nil {
			t.Fatal(err)
		}
		_, err := ReadAuthorities(path)
		if (err == nil) != (tt.wantErr == "") {
			t.Errorf("%s: ReadAuthorities returned %v, want the error %q", what, err, tt.wantErr)
		}
		if err != nil {
			if !strings.Contains(err.Error(), tt.wantErr) {
				t.Errorf("%s: error %q lacks %q", what, err.Error(), tt.wantErr)
			}
			if !strings.Contains(err.Error(), path) {
				t.Errorf("%s: error %q lacks %q", what, err.Error(), path)
			}
		}
	}
	if _, err := ReadAuthorities("missing.pem"); err == nil || !strings.Contains(err.Error(), "missing.pem") {
		t.Errorf("a missing file: %v", err)
	}
}
