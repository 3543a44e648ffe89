package tfstate

import (
	"os"
	"path/filepath"
	"testing"
)

func TestRemoveDeletesOnlyItsOwnStates(t *testing.T) {
	root := t.TempDir()
	project := filepath.Join(root, "project")
	argv := []string{"sh", "-c", "terraform -chdir=../outside apply"}
	w, other := NewWorkspace(argv), NewWorkspace(argv)
	stays := map[string]bool{
		"terraform.tfstate":                                          true,
		"terraform.tfstate.d/prod/terraform.tfstate":                 true,
		"terraform.tfstate.d/" + other.Name + "/terraform.tfstate":   true,
		"terraform.tfstate.d/" + w.Name + "/terraform.tfstate":       false,
		"a/b/terraform.tfstate.d/" + w.Name + "/terraform.tfstate":   false,
		"states/" + w.Name + "/terraform.tfstate.backup":             false,
		"../outside/terraform.tfstate":                               true,
		"../outside/terraform.tfstate.d/" + w.Name + "/anything.txt": false,
	}
	for name := range stays {
		path := filepath.Join(project, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	stays["a/b/terraform.tfstate.d"] = false
	stays["states"] = true

	t.Chdir(project)
	for _, workspace := range []Workspace{{Modules: []string{"."}}, w} {
		if err := workspace.Remove(); err != nil {
			t.Fatal(err)
		}
	}
	for name, want := range stays {
		if _, err := os.Stat(name); (err == nil) != want {
			t.Errorf("%s exists: %t, want %t", name, err == nil, want)
		}
	}
}
