package client

import (
	"os"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/region/layout"
)

// TestNeedDevelopmentKeys checks the error when the identity file is invalid or disables the access
// key "test".
func TestNeedDevelopmentKeys(t *testing.T) {
	dir := layout.Dir(t.TempDir())
	for text, want := range map[string]string{
		"":                                     "",
		"accounts: []\n":                       "",
		"developmentKeys: false\naccounts: []": "chaos needs the access key test, which is disabled: the active identity file",
		"accounts: 7":                          "identity.yaml",
	} {
		if text != "" {
			if err := os.WriteFile(dir.IdentityFile(), []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		err := (&Client{Dir: dir, Layout: &layout.Cluster{Host: "127.0.0.1"}}).NeedDevelopmentKeys("chaos")
		if want == "" && err != nil || want != "" && (err == nil || !strings.Contains(err.Error(), want)) {
			t.Errorf("%q: %v, want %q", text, err, want)
		}
		os.Remove(dir.IdentityFile())
	}
}
