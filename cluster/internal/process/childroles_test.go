package process

import (
	"os"
	"path/filepath"
	"reflect"
	"testing"

	"github.com/meridian-kms/meridian/region/layout"
)

// ChildRoles must find the nodes of its own data directory, and no others, even if the directory's
// name contains glob metacharacters.
func TestLeftTreatsDirectoryLiterally(t *testing.T) {
	root := t.TempDir()
	nodes := map[string]string{
		"run1":   "us-east-1/1",
		"run[1]": "us-east-1/2",
		"run*":   "us-east-1/3",
		"run?":   "eu-west-1/1",
		"run[":   "eu-west-1/2",
		`run\1`:  "eu-west-1/3",
	}
	for name, node := range nodes {
		dir := filepath.Join(root, name, node)
		if err := os.MkdirAll(dir, 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(dir, "pid"), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for name, node := range nodes {
		d := layout.Dir(filepath.Join(root, name))
		if got := ChildRoles(d); !reflect.DeepEqual(got, []Role{Gateway(d), Node(d, node)}) {
			t.Errorf("Left(%q) = %v, want the gateway and %s", name, got, node)
		}
	}
}
