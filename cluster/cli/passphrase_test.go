package cli

import (
	"testing"

	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/region/layout"
)

func TestServerInMemoryIgnoresClusterInWorkingDirectory(t *testing.T) {
	dir := t.TempDir()
	options := operate.Options{Nodes: 1, AnyPort: true}
	if _, err := operate.Prepare(dir, options, process.Program{}, t.Logf); err != nil {
		t.Fatal(err)
	}
	file, err := layout.ReadCluster(layout.Dir(dir))
	if err != nil {
		t.Fatal(err)
	}
	file.RootKey = "passphrase"
	if err := layout.WriteCluster(layout.Dir(dir), file); err != nil {
		t.Fatal(err)
	}
	t.Chdir(dir)
	if provider := storedRootKey("."); provider != "passphrase" {
		t.Errorf("with --data: got %q", provider)
	}
	if provider := storedRootKey(""); provider != "" {
		t.Errorf("in memory: got %q", provider)
	}
}

// With --detach, the parent prompts for the passphrase, so it must find the same directory as the server.
func TestServeDataDir(t *testing.T) {
	a := &app{env: func(name string) string { return map[string]string{"KMS_DATA_PATH": "/keys"}[name] }}
	for _, tt := range []struct {
		flags *serveFlags
		want  string
	}{
		{&serveFlags{}, ""},
		{&serveFlags{dropIn: true}, "/keys/meridian"},
		{&serveFlags{fullDropIn: true}, "/keys/meridian"},
	} {
		if got := a.serveDataDir(a.serve(), tt.flags); got != tt.want {
			t.Errorf("--drop-in=%t --full-drop-in=%t: got %q, want %q", tt.flags.dropIn, tt.flags.fullDropIn, got, tt.want)
		}
	}
}
