package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestIdentityWithDevelopmentKeysAllowsForwarding(t *testing.T) {
	flags := programServerFlags{forwardTo: "http://127.0.0.1:1", identityFile: filepath.Join(t.TempDir(), "identity.yaml")}
	if err := os.WriteFile(flags.identityFile, []byte("developmentKeys: true\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	var out strings.Builder
	if err := flags.load(&app{out: &out, err: &out, env: os.Getenv}); err != nil || out.Len() > 0 {
		t.Errorf("got the error %v and the output %q, want neither", err, &out)
	}
}
