package datadir

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/region/layout"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// writeFiles creates files in d, given their relative paths separated by spaces. Each contains its path.
func writeFiles(t *testing.T, d layout.Dir, paths string) {
	t.Helper()
	for name := range strings.FieldsSeq(paths) {
		path := filepath.Join(string(d), name)
		must(t, os.MkdirAll(filepath.Dir(path), 0o700))
		must(t, os.WriteFile(path, []byte(name), 0o600))
	}
}

// wantFiles requires that d has exactly the given files, in the form that writeFiles takes.
func wantFiles(t *testing.T, d layout.Dir, paths string) {
	t.Helper()
	var got []string
	must(t, fs.WalkDir(os.DirFS(string(d)), ".", func(path string, e fs.DirEntry, err error) error {
		if err == nil && !e.IsDir() {
			got = append(got, path)
		}
		return err
	}))
	slices.Sort(got)
	if want := slices.Sorted(strings.FieldsSeq(paths)); !slices.Equal(got, want) {
		t.Errorf("the directory has %q, want %q", got, want)
	}
}

const clusterFiles = ".gitignore authority.key cluster.json us-east-1/1/node.json"

func create(t *testing.T, d layout.Dir, beforeStep func(string) error) error {
	return Create(d, func(staged layout.Dir) error {
		writeFiles(t, staged, clusterFiles)
		return nil
	}, beforeStep)
}

func TestCreateTakesOnlyUnusedDirectories(t *testing.T) {
	for existing, want := range map[string]error{
		"":                                  nil,
		".lost-1/cluster.json":              nil,
		"lost+found/#12 .gitkeep .DS_Store": nil,
		".gitkeep notes.txt":                client.ErrUsage,
		"cluster.json":                      ErrExists,
		"notes/todo.txt":                    client.ErrUsage,
		".gitignore":                        client.ErrUsage, // the user's own
	} {
		d := layout.Dir(filepath.Join(t.TempDir(), "parent", "data"))
		writeFiles(t, d, existing)
		if err := create(t, d, nil); !errors.Is(err, want) {
			t.Errorf("with %q: got %v, want %v", existing, err, want)
		}
		if want == nil {
			existing += " " + clusterFiles
		}
		wantFiles(t, d, existing)
	}

	tooLong := layout.Dir(filepath.Join(t.TempDir(), strings.Repeat("x", 300)))
	if err := create(t, tooLong, nil); err == nil || !strings.Contains(err.Error(), "--data") {
		t.Errorf("got %v, want advice to choose another directory", err)
	}
}

func TestFailedCreateLeavesNothing(t *testing.T) {
	errFull := errors.New("disk full")
	failAtCommit := func(step string) error {
		if step == "install cluster.json" {
			return errFull
		}
		return nil
	}
	mountPoint := layout.Dir(t.TempDir())
	fresh := layout.Dir(filepath.Join(t.TempDir(), "data"))
	for _, d := range []layout.Dir{mountPoint, fresh} {
		if err := create(t, d, failAtCommit); !errors.Is(err, errFull) {
			t.Errorf("got %v, want %v", err, errFull)
		}
	}
	wantFiles(t, mountPoint, "")
	must(t, RollBack(fresh))
	if Exists(string(fresh)) {
		t.Error("the directory that Create made is left")
	}
}

// killedCreate returns a copy of a directory from just before a step of Create.
func killedCreate(t *testing.T, step string) layout.Dir {
	d, image := t.TempDir(), t.TempDir()
	must(t, create(t, layout.Dir(d), func(name string) error {
		if name != step {
			return nil
		}
		return os.CopyFS(image, os.DirFS(d))
	}))
	if entries, err := os.ReadDir(image); err != nil || len(entries) == 0 {
		t.Fatalf("Create has no step %q (%v)", step, err)
	}
	return layout.Dir(image)
}

func TestKilledCreateIsRolledBack(t *testing.T) {
	for _, step := range []string{"install authority.key", "install us-east-1", "install cluster.json"} {
		d := killedCreate(t, step)
		must(t, RollBack(d))
		wantFiles(t, d, "")

		d = killedCreate(t, step)
		must(t, create(t, d, nil))
		wantFiles(t, d, clusterFiles)
	}
}

func TestRollBackRemovesOnlyWhatCreateLeft(t *testing.T) {
	commit := func(t *testing.T, d layout.Dir) {
		staged, err := filepath.Glob(filepath.Join(string(d), stagingPrefix+"*", "cluster", "cluster.json"))
		must(t, err)
		must(t, os.Rename(staged[0], d.ClusterFile()))
	}
	for name, tc := range map[string]struct {
		step  string
		after func(*testing.T, layout.Dir)
		want  string
	}{
		"user's files": {"install authority.key", func(t *testing.T, d layout.Dir) {
			writeFiles(t, d, "authority.key notes/todo.txt")
		}, "authority.key notes/todo.txt"},
		"installed file was removed": {"install cluster.json", func(t *testing.T, d layout.Dir) {
			must(t, os.Remove(d.AuthorityKey()))
		}, ""},
		"killed after the commit": {"install cluster.json", commit, clusterFiles},
		"cluster.json was lost after the commit": {"install cluster.json", func(t *testing.T, d layout.Dir) {
			commit(t, d)
			must(t, os.Remove(d.ClusterFile()))
		}, ".gitignore authority.key us-east-1/1/node.json"},
		"a cluster was copied in": {"install cluster.json", func(t *testing.T, d layout.Dir) {
			writeFiles(t, d, clusterFiles)
		}, clusterFiles},
	} {
		t.Run(name, func(t *testing.T) {
			d := killedCreate(t, tc.step)
			tc.after(t, d)
			must(t, RollBack(d))
			wantFiles(t, d, tc.want)
		})
	}
}

func TestEveryDirectoryIgnoresItself(t *testing.T) {
	t.Chdir(t.TempDir())
	fill := func(d layout.Dir) error { return os.WriteFile(d.ClusterFile(), nil, 0o600) }
	for _, name := range []string{".meridian", "data", "other/.meridian"} {
		d, err := client.CanonicalDir(name)
		must(t, err)
		must(t, Create(d, fill, nil))
		text, _ := os.ReadFile(filepath.Join(name, ".gitignore"))
		if !strings.HasSuffix(string(text), "\n*\n") {
			t.Errorf("%s does not ignore its files", name)
		}
	}
}

func TestCreateReusesEmptiedDefaultDirectory(t *testing.T) {
	t.Chdir(t.TempDir())
	fill := func(d layout.Dir) error { return os.WriteFile(d.ClusterFile(), nil, 0o600) }
	d, err := client.CanonicalDir(".meridian")
	must(t, err)
	must(t, Create(d, fill, nil))
	must(t, os.Remove(d.ClusterFile())) // as `rm -rf .meridian/*` does

	must(t, Create(d, fill, nil))
	wantFiles(t, d, ".gitignore cluster.json")
}
