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

	"github.com/meridian-kms/meridian/cluster/internal/endpoint"
	"github.com/meridian-kms/meridian/cluster/kmstest"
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

func TestSeedFromNamesFailingRegion(t *testing.T) {
	server := serveInProcess(t, "--regions", "us-east-1,eu-west-1")
	runWithEnv(nil, "rule", "add", "outage", "--region", "eu-west-1", "--endpoint", server).want(t, 0, "")
	var stderr strings.Builder
	a := &app{err: &stderr, env: func(string) string { return "" }}
	path := filepath.Join(t.TempDir(), "keys.yaml")
	withoutRetries := endpoint.Endpoint{URL: server}
	kmstest.OK(t, a.exportSeedFile(t.Context(), withoutRetries, path, seedFromFlags{}))

	file, err := os.ReadFile(path)
	kmstest.OK(t, err)
	for _, text := range []string{stderr.String(), string(file)} {
		if !strings.Contains(text, "keys of eu-west-1") {
			t.Errorf("eu-west-1 is not named:\n%s", text)
		}
		if n := strings.Count(text, "left out"); n != 1 {
			t.Errorf("%d Regions are left out, want 1:\n%s", n, text)
		}
	}
}
