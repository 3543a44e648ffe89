package layout

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/meridian-kms/meridian/keyengine/identity"
)

// TestSharedFilesSync checks that a remote copy tracks changes to the shared files and keeps its
// own files.
func TestSharedFilesSync(t *testing.T) {
	coordinator, remote := Dir(t.TempDir()), Dir(t.TempDir())
	write := func(path, text string) {
		t.Helper()
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write(coordinator.ClusterFile(), "first")
	write(coordinator.IdentityFile(), "alice")
	write(coordinator.AuthorityKey(), "nobody's business")
	write(remote.JoinedCert(), "its own")
	for _, change := range []func(){
		func() {},
		func() { write(coordinator.IdentityFile(), "bob") },
		func() { os.Remove(coordinator.IdentityFile()); write(coordinator.ClusterFile(), "second") },
	} {
		change()
		files, err := coordinator.Shared()
		if err == nil {
			err = remote.Install(files)
		}
		if err != nil {
			t.Fatal(err)
		}
		copied, err := remote.Shared()
		if err != nil || copied.Digest() != files.Digest() {
			t.Errorf("the copy has %q, want %q: %v", copied, files, err)
		}
	}
	if entries, _ := os.ReadDir(string(remote)); len(entries) != 2 { // cluster.json and joined.pem
		t.Errorf("the copy has %v", entries)
	}
	if err := remote.Install(Files{filepath.Join("..", "elsewhere"): nil}); err == nil {
		t.Error("a file was written outside of the folder")
	}
}

// TestSharedFilesIncludeLargestIdentityFile checks that any identity file that a node accepts can reach other machines.
func TestSharedFilesIncludeLargestIdentityFile(t *testing.T) {
	d := Dir(t.TempDir())
	if err := os.WriteFile(d.IdentityFile(), make([]byte, identity.MaxBytes), 0o600); err != nil {
		t.Fatal(err)
	}
	files, err := d.Shared()
	if err != nil {
		t.Fatal(err)
	}
	if got := len(files["identity.yaml"]); got != identity.MaxBytes {
		t.Errorf("the shared identity file has %d bytes, want %d", got, identity.MaxBytes)
	}
}
