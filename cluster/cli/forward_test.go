package cli

import (
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestForwardingRequiresDevelopmentKeys(t *testing.T) {
	upstream := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { t.Error("serve contacted the upstream") }))
	defer upstream.Close()
	file := filepath.Join(t.TempDir(), "identity.yaml")
	if err := os.WriteFile(file, []byte("developmentKeys: false\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	_, stderr := runCommand(t.TempDir(), "serve", "--listen", "127.0.0.1:0", "--regions", "us-east-1", "--identity", file, "--forward-to", upstream.URL)
	if !strings.Contains(stderr, "requires the development access key") {
		t.Errorf("serve printed %q", stderr)
	}
}
