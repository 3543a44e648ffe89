package backup

import (
	"crypto/rand"
	"errors"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/keyengine/keyring"
	"github.com/meridian-kms/meridian/region/layout"
)

// TestOnlyEraseChangesFiles fails if a function outside erase.go refers to an operation
// that can delete or overwrite a file.
func TestOnlyEraseChangesFiles(t *testing.T) {
	harmless := map[string][]string{ // all else in these packages counts as destructive
		"os": {
			"Open", "ReadFile", "ReadDir", "Stat", "Lstat", "TempDir", "ErrNotExist", "PathError", "SameFile",
			"Mkdir", "MkdirAll", "Link", "O_CREATE", "O_EXCL", "O_WRONLY", // these never replace a file
		},
		"syscall": {"ENOSPC", "ENOTDIR", "Statfs", "Statfs_t"},
		"exec":    nil,
		"unix":    {"Lstat", "Stat_t", "Statx", "Statx_t", "AT_FDCWD", "AT_SYMLINK_NOFOLLOW", "STATX_BTIME"},
	}
	destructive := []string{"Delete", "Erase", "Save", "Sweep", "Install", "WriteFile", "WriteText", "WriteCluster"}
	exceptions := map[string][]string{
		"Restore":          {"os.Remove", "os.Rename"}, // its scratch files
		"update":           {"layout.WriteFile"},       // the catalog
		"updateRecord":     {"layout.WriteFile"},
		"updateLedger":     {"layout.WriteFile"},
		"updateSuccession": {"layout.WriteFile"},
	}
	paths, err := filepath.Glob("*.go")
	must(t, err)
	inErase := 0
	for _, path := range slices.DeleteFunc(paths, func(p string) bool { return strings.HasSuffix(p, "_test.go") }) {
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, 0)
		must(t, err)
		for _, decl := range file.Decls {
			name := "a declaration"
			if f, ok := decl.(*ast.FuncDecl); ok {
				name = f.Name.Name
			}
			for node := range ast.Preorder(decl) {
				selector, ok := node.(*ast.SelectorExpr)
				if !ok {
					continue
				}
				receiver, text := types.ExprString(selector.X), types.ExprString(selector)
				allowed, restricted := harmless[receiver]
				switch {
				case receiver == "slices", slices.Contains(allowed, selector.Sel.Name), slices.Contains(exceptions[name], text):
				case !restricted && !slices.Contains(destructive, selector.Sel.Name):
				case path == "erase.go":
					inErase++
				default:
					t.Errorf("%s: %s uses %s, which belongs in erase.go", path, name, text)
				}
			}
		}
	}
	if inErase == 0 {
		t.Error("found no destructive operation in erase.go")
	}
}

func editCluster(t *testing.T, m *Manager, edit func(*layout.Cluster)) {
	t.Helper()
	c, err := layout.ReadCluster(m.Dir)
	must(t, err)
	edit(c)
	must(t, layout.WriteCluster(m.Dir, c))
}

// storedFiles returns the contents of the files in the schedule's directories, by path.
func storedFiles(t *testing.T, m *Manager) map[string]string {
	t.Helper()
	return storedIn(t, m.Schedule.To, m.Schedule.Keyring)
}

func storedIn(t *testing.T, dirs ...string) map[string]string {
	t.Helper()
	files := map[string]string{}
	for _, dir := range dirs {
		must(t, filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
			if err != nil || e.IsDir() {
				return err
			}
			text, err := os.ReadFile(path)
			files[path] = string(text)
			return err
		}))
	}
	return files
}

// wantUnchanged requires that the files have the given contents. The top level of a ring directory may link to
// another ring, if generations/ still has the former contents.
func wantUnchanged(t *testing.T, files map[string]string) {
	t.Helper()
	for path, want := range files {
		got, err := os.ReadFile(path)
		linked, _ := filepath.Glob(filepath.Join(filepath.Dir(path), generationsDir, "*", filepath.Base(path)))
		relinked := slices.ContainsFunc(linked, func(other string) bool { return string(readFile(t, other)) == want })
		if err != nil || (string(got) != want && !relinked) {
			t.Errorf("%s was changed or removed (%v)", path, err)
		}
	}
}

// TestExpiryLeavesOthersAlone shares the schedule's directories with a writer whose files are old.
func TestExpiryLeavesOthersAlone(t *testing.T) {
	for name, tc := range map[string]struct{ clusterID, region string }{
		"another Region":  {"cluster", "eu-west-1"},
		"another cluster": {"other", east},
		"ancestor":        {"ancestor", east},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m, _ := newManager(t)
				editCluster(t, m, func(c *layout.Cluster) { c.RestoredFrom = []string{"ancestor"} })
				other, r := newManagerOf(t, tc.clusterID, tc.region)
				other.Schedule = m.Schedule
				if tc.clusterID == "cluster" {
					other.Dir = m.Dir
				}
				runScheduled(t, other)
				r.replaceRing(t, tc.region)
				time.Sleep(time.Second)
				runScheduled(t, other)
				theirs := storedFiles(t, m)

				own := runScheduled(t, m) // in the same second, so the name may be taken
				if _, at, _ := parseName(filepath.Base(own.File)); at.After(time.Now()) {
					t.Errorf("%s is named by a future time", own.File)
				}
				time.Sleep(2 * time.Hour)
				runScheduled(t, m)
				wantUnchanged(t, theirs)
				if exists(own.File) {
					t.Errorf("%s has not expired", own.File)
				}
			})
		})
	}
}

func TestExpiryNeedsTheSchedulesRecord(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, _ := newManager(t)
		other, _ := newManagerOf(t, "other", east)
		copyFile := func(from, to string) {
			text, err := os.ReadFile(from)
			must(t, err)
			must(t, os.WriteFile(to, text, 0o600))
		}
		replaced := runScheduled(t, m).File
		copyFile(replaced, filepath.Join(m.Schedule.To, east+".19990101T000000Z"))
		copyFile(runScheduled(t, other).File, replaced)
		_, err := m.Backup(t.Context(), filepath.Join(m.Schedule.To, east+".19990102T000000Z"), "")
		must(t, err)
		kept := storedFiles(t, m)
		maps.DeleteFunc(kept, func(path, _ string) bool { return strings.HasPrefix(path, m.Schedule.Keyring) })

		damaged := runScheduled(t, m).File
		must(t, os.Truncate(damaged, 3))
		time.Sleep(2 * time.Hour)
		runScheduled(t, m)
		wantUnchanged(t, kept)
		if exists(damaged) {
			t.Error("the schedule's damaged backup has not expired")
		}
		wantInherited(t, m, fileCounts{backups: 1}) // only the copied file
	})
}

// TestLeftoversOfOthersAreKept crashes another cluster at every step, and checks that this one does not
// clean up after it.
func TestLeftoversOfOthersAreKept(t *testing.T) {
	m, _ := newManager(t)
	other, _ := newManagerOf(t, "other", east)
	other.Schedule = m.Schedule
	errCrash := errors.New("crash")
	for crashAt := 1; ; crashAt++ {
		m.Schedule.Keyring = t.TempDir()
		dir, steps := m.scheduledRingDir(), 0
		other.BeforeStep = nil
		must(t, other.CopyRing(t.Context(), dir))
		other.BeforeStep = func(string) error {
			steps++
			if steps == crashAt {
				return errCrash
			}
			return nil
		}
		if err := other.CopyRing(t.Context(), dir); !errors.Is(err, errCrash) {
			must(t, err)
			return
		}
		theirs := storedFiles(t, m)
		must(t, m.CopyRing(t.Context(), dir))
		wantUnchanged(t, theirs)
	}
}

func TestFlatRingOfUnknownOwnerIsKept(t *testing.T) {
	lock := unknownLock(t)
	foreign, err := keyring.New("other", east, rand.Reader)
	must(t, err)
	for name, prepare := range map[string]func(dir string, own *keyring.Ring){
		"another cluster": func(dir string, _ *keyring.Ring) {
			saveRing(t, dir, foreign, nil)
			saveRing(t, filepath.Join(dir, ".new-old"), foreign, nil)
			saveRing(t, filepath.Join(dir, generationsDir, ".tmp"), foreign, nil)
		},
		"cannot be opened": func(dir string, own *keyring.Ring) { saveRing(t, dir, own, lock) },
		"a node's directory": func(dir string, own *keyring.Ring) {
			saveRing(t, dir, own, nil)
			must(t, os.WriteFile(layout.NodeDir(dir).NodeFile(), nil, 0o600))
		},
	} {
		m, r := newManager(t)
		prepare(m.scheduledRingDir(), r.ring)
		before := storedFiles(t, m)
		for range 2 { // the second time, the cluster has a copy of its own there
			must(t, m.CopyRing(t.Context(), m.scheduledRingDir()))
		}
		wantUnchanged(t, before)
		if !hasGeneration(t, m, r.ring.Generation()) {
			t.Errorf("%s: the key ring was not saved", name)
		}
	}
}

func TestManualBackupSucceedsWithoutCatalog(t *testing.T) {
	m, r := newManager(t)
	must(t, os.Mkdir(m.Dir.BackupsFile(), 0o700)) // writing it fails, as on a full disk
	m.Schedule.To, m.Schedule.Keyring = t.TempDir(), ""
	warnings := 0
	m.Logf = func(string, ...any) { warnings++ }
	_, err := m.Backup(t.Context(), filepath.Join(m.Schedule.To, "manual"), "")
	must(t, err)
	m.Schedule.Keyring = t.TempDir()
	must(t, m.CopyRing(t.Context(), m.Schedule.Keyring))
	if warnings != 3 || !hasGeneration(t, m, r.ring.Generation()) {
		t.Errorf("%d warnings, want 3 and a key ring copy", warnings)
	}
}
