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
