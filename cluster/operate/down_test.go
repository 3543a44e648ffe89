package operate_test

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/meridian-kms/meridian/cluster/operate"
)

func TestPurgeKeepsWhatIsNotTheClusters(t *testing.T) {
	o := options(t)
	for name, tc := range map[string]struct {
		suffix       string // of the link's path
		before, want []string
	}{
		"link":            {},
		"link with slash": {suffix: "/"},
		"new volume":      {"", []string{".DS_Store", ".gitkeep", "lost+found"}, []string{".gitkeep", "lost+found"}},
	} {
		t.Run(name, func(t *testing.T) {
			disk := t.TempDir()
			for _, entry := range tc.before {
				must(t, os.Mkdir(filepath.Join(disk, entry), 0o700))
			}
			link := filepath.Join(t.TempDir(), "data")
			must(t, os.Symlink(disk, link))

			for range 2 {
				_, err := operate.Prepare(link+tc.suffix, o, program(t), t.Logf)
				must(t, err)
				must(t, purge(link+tc.suffix))
			}
			must(t, purge(link+tc.suffix)) // there is nothing left to delete

			entries, err := os.ReadDir(link)
			must(t, err)
			var left []string
			for _, e := range entries {
				left = append(left, e.Name())
			}
			if !slices.Equal(left, tc.want) {
				t.Errorf("the purge left %q, want %q", left, tc.want)
			}
		})
	}
}

func TestDownKeepsAnotherProgramsFiles(t *testing.T) {
	dir := t.TempDir()
	names := []string{"cluster.json", "front.pid", "supervisor.json"}
	for _, name := range names {
		must(t, os.WriteFile(filepath.Join(dir, name), []byte(`{"name": "staging"}`), 0o600))
	}

	if ran, err := operate.Down(t.Context(), dir, t.Logf); ran || err != nil {
		t.Errorf("Down returned %t, %v; want false and no error", ran, err)
	}
	for _, name := range names {
		if _, err := os.Stat(filepath.Join(dir, name)); err != nil {
			t.Errorf("Down deleted a file: %v", err)
		}
	}
}

func TestUnusableDirectoryIsExplained(t *testing.T) {
	o := options(t)
	dir := t.TempDir()
	link := filepath.Join(dir, "data")
	must(t, os.Symlink("unmounted", link))

	_, err := operate.Prepare(link, o, program(t), t.Logf)
	wantError(t, err, nil, "symbolic link to unmounted")
	_, err = operate.Prepare(dir, o, program(t), t.Logf)
	wantError(t, err, operate.ErrUsage, `move "data" out of it`)
}

func purge(dir string) error {
	_, err := operate.Purge(dir)
	return err
}
