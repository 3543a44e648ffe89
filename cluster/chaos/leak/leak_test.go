package leak

import (
	"bytes"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"testing"
)

// Search must find a secret in each encoding, and before, across and after a chunk boundary.
func TestSearchFindsInjectedLeaks(t *testing.T) {
	canary := New()
	secret := canary.Secret()
	quoted, err := json.Marshal(map[string][]byte{"Plaintext": secret})
	if err != nil {
		t.Fatal(err)
	}
	long := func(at int) []byte {
		return slices.Concat(make([]byte, at), secret, make([]byte, 100))
	}
	injected := map[string][]byte{
		"raw": secret, "hexadecimal": []byte(hex.EncodeToString(secret)), "HEXADECIMAL": bytes.ToUpper([]byte(hex.EncodeToString(secret))),
		"JSON": quoted, "base64, one byte later": []byte(base64.URLEncoding.EncodeToString(append([]byte{'x'}, secret...))),
		"base64, two bytes later": []byte(base64.StdEncoding.EncodeToString(append([]byte("xy"), secret...))),
		"before a chunk boundary": long(1<<20 - 40), "across a chunk boundary": long(1<<20 - 8), "after a chunk boundary": long(1 << 20),
	}
	dir := t.TempDir()
	var want []string
	for name, text := range injected {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, text, 0o600); err != nil {
			t.Fatal(err)
		}
		want = append(want, path)
	}
	other := New()
	if err := os.WriteFile(filepath.Join(dir, "harmless"), slices.Concat(other.Secret(), canary.prefix[:15]), 0o600); err != nil {
		t.Fatal(err)
	}
	files, found, err := canary.Search(dir)
	slices.Sort(want)
	if err != nil || files != len(injected)+1 || !slices.Equal(found, want) {
		t.Errorf("Search = %d files, %q, %v\nwant %q", files, found, err, want)
	}
}
