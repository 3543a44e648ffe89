package cli

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// seed from must not create or replace its file if, during the scan, the user interrupts it or
// another program creates the file.
func TestSeedFromLeavesFileAlone(t *testing.T) {
	for name, existing := range map[string]string{"interrupted": "", "file appears": "keys: [] # not generated\n"} {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "keys.yaml")
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				switch {
				case !strings.HasSuffix(r.Header.Get("X-Amz-Target"), ".ListKeys"):
				case existing == "":
					cancel()
				default:
					if err := os.WriteFile(path, []byte(existing), 0o600); err != nil {
						t.Error(err)
					}
				}
				_, _ = io.WriteString(w, `{"Aliases":[],"Keys":[]}`)
			}))
			defer server.Close()

			cmd := (&app{out: io.Discard, err: io.Discard, env: func(string) string { return "" }}).root()
			cmd.SetArgs([]string{"seed", "from", server.URL, path, "--regions", "us-east-1"})
			err := cmd.ExecuteContext(ctx)
			if want := map[bool]string{true: "canceled", false: "already exists"}[existing == ""]; err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("got %v, want an error with %q", err, want)
			}
			files, err := os.ReadDir(filepath.Dir(path))
			if text, _ := os.ReadFile(path); err != nil || string(text) != existing || len(files) != min(len(existing), 1) {
				t.Errorf("the directory has %v, %v; the file has %q", files, err, text)
			}
		})
	}
}
