package disk

import (
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// A machine changes the files of a directory, and tells a Tracker what the patched runtime would.
type machine struct {
	*Tracker
	t   *testing.T
	dir string
}

func (m *machine) check(err error) {
	m.t.Helper()
	if err != nil {
		m.t.Fatal(err)
	}
}

// do runs commands such as "write a text; sync a; rename a b; kill".
func (m *machine) do(script string) {
	m.t.Helper()
	for command := range strings.SplitSeq(script, "; ") {
		words := append(strings.Fields(command), "", "")
		path := filepath.Join(m.dir, words[1])
		switch words[0] {
		case "write":
			m.write(path, words[2], 0)
		case "sync":
			f, err := os.Open(path)
			m.check(err)
			m.check(m.Synced(int(f.Fd())))
			m.check(f.Close())
		case "mkdir":
			m.check(os.Mkdir(path, 0o700))
		case "remove":
			m.check(os.Remove(path))
		case "rename":
			m.check(os.Rename(path, filepath.Join(m.dir, words[2])))
		case "kill":
			next := m.t.TempDir()
			m.check(m.Copy(next, m.dir))
			m.dir = next
		case "reboot": // a power loss that happens to drop nothing
			m.cutPower(100, 0)
		}
	}
}

func (m *machine) write(path, text string, offset int64) {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o600)
	m.check(err)
	_, err = f.WriteAt([]byte(text), offset)
	m.check(err)
	m.Wrote(int(f.Fd()), offset, int64(len(text)))
	m.check(f.Close())
}

// cutPower returns the surviving files as "name=content", with "_" for a zero byte.
func (m *machine) cutPower(kept int, seed uint64) (files string, dropped []string) {
	next := m.t.TempDir()
	dropped, err := m.CutPower(next, m.dir, kept, rand.New(rand.NewPCG(seed, 0)))
	m.check(err)
	m.dir = next
	var found []string
	m.check(fs.WalkDir(os.DirFS(next), ".", func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		text, err := os.ReadFile(filepath.Join(next, path))
		found = append(found, path+"="+strings.ReplaceAll(string(text), "\x00", "_"))
		return err
	}))
	return strings.Join(found, " "), dropped
}

func newMachine(t *testing.T) *machine { return &machine{NewTracker(), t, t.TempDir()} }

func TestOutcomesOfPowerLoss(t *testing.T) {
	const durable = "write a old; sync a; sync .; "
	for script, want := range map[string][]string{
		durable + "sync a":                                  {"a=old"},
		"write a new; sync a":                               {"", "a=new"},
		"write a new; sync .":                               {"a=", "a=___", "a=new"},
		"write a new; reboot":                               {"a=new"},
		"mkdir d; write d/a new; sync d/a; sync d":          {"", "d/a=new"},
		"mkdir d; write d/a new; sync d/a; sync .":          {"", "d/a=new"},
		durable + "write a new":                             {"a=new", "a=old"},
		durable + "write a new; sync a":                     {"a=new"},
		durable + "write a new; kill":                       {"a=new", "a=old"},
		durable + "write a new; kill; sync a":               {"a=new"},
		durable + "remove a":                                {"", "a=old"},
		durable + "remove a; kill":                          {"", "a=old"},
		durable + "rename a b":                              {"a=old", "b=old"},
		durable + "write b new; sync b; rename b a":         {"a=new", "a=old"},
		durable + "write b new; rename b a; sync .":         {"a=", "a=___", "a=new"},
		durable + "write b new; sync b; rename b a; sync .": {"a=new"},
	} {
		got := map[string]bool{}
		for seed := range uint64(24) {
			m := newMachine(t)
			m.do(script)
			files, _ := m.cutPower(50, seed)
			got[files] = true
		}
		if outcomes := slices.Sorted(maps.Keys(got)); !slices.Equal(outcomes, want) {
			t.Errorf("%s: got %q, want %q", script, outcomes, want)
		}
	}
}

func TestSectorsSurviveIndependently(t *testing.T) {
	m := newMachine(t)
	m.do("write a " + strings.Repeat("o", 20*sectorSize) + "; sync a; sync .")
	m.do("write a " + strings.Repeat("n", 20*sectorSize))
	files, dropped := m.cutPower(50, 1)
	old := strings.Count(files, strings.Repeat("o", sectorSize))
	want := fmt.Sprintf("%d of 20 unsynced sectors of a", old)
	if !strings.Contains(files, "on") || !strings.Contains(files, "no") || !slices.Equal(dropped, []string{want}) {
		t.Errorf("%d sectors are old, and the report is %q", old, dropped)
	}
}

func TestKilledProcessCannotChangeDurableFiles(t *testing.T) {
	m := newMachine(t)
	m.do("write a old; sync a; sync .")
	unlinked, err := os.OpenFile(filepath.Join(m.dir, "a"), os.O_WRONLY, 0)
	m.check(err)
	defer unlinked.Close()
	m.do("remove a; kill")
	_, err = unlinked.WriteString("new")
	m.check(err)
	m.Wrote(int(unlinked.Fd()), anywhere, 0)
	m.check(m.Synced(int(unlinked.Fd())))
	if files, _ := m.cutPower(0, 0); files != "a=old" {
		t.Errorf("files after the power loss = %q, want a=old", files)
	}
}

func TestDeletedFilesAreReleased(t *testing.T) {
	m := newMachine(t)
	m.do("write kept old; sync kept; sync .; remove kept; mkdir d")
	for range 300 {
		m.do("write d/b new; sync d/b; rename d/b d/a; sync d")
	}
	if files, _ := m.cutPower(0, 0); len(m.inodes) > 100 || files != "kept=old" {
		t.Errorf("%d files are open, and %q survive", len(m.inodes), files)
	}
}
