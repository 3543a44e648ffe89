package cli

import (
	"testing"

	"github.com/meridian-kms/meridian/cluster"
	"github.com/meridian-kms/meridian/cluster/process"
	"github.com/meridian-kms/meridian/region/layout"
)

func TestServerInMemoryIgnoresClusterInWorkingDirectory(t *testing.T) {
	dir := t.TempDir()
	options := cluster.Options{Nodes: 1, AnyPort: true}
	if _, err := cluster.Prepare(dir, options, process.Program{}, t.Logf); err != nil {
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
	if provider, exists := storedRootKey("."); provider != "passphrase" || !exists {
		t.Errorf("with --data: got %q, %t", provider, exists)
	}
	if provider, exists := storedRootKey(""); provider != "" || exists {
		t.Errorf("in memory: got %q, %t", provider, exists)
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
