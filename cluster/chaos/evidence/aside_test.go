package evidence

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/cluster/kmstest"
)

// createFiles creates files that contain their own names.
func createFiles(t *testing.T, names ...string) {
	for _, name := range names {
		kmstest.OK(t, os.MkdirAll(filepath.Dir(name), 0o700))
		kmstest.OK(t, os.WriteFile(name, []byte(name), 0o600))
	}
}

func noteTo(w io.Writer) func(string, ...any) {
	return func(format string, args ...any) { fmt.Fprintf(w, format+"\n", args...) }
}

func TestMoveAside(t *testing.T) {
	for _, test := range []struct{ name, before, report, dir, moved string }{
		{"a lone recording", "r", "", "", ""},
		{"no recording", "r.html r.logs/a", "", "", ""},
		{"a pass with a report", "r r.html", "./r.html", "", ""},
		{"a failure", "r r.events r.html r.logs/a r.other", "", "r.earlier-1", "r r.events r.html r.logs"},
		{"a named report", "r r.logs/a page", "page", "r.earlier-1", "page r r.logs"},
		{"a report elsewhere", "r r.logs/a d/page", "d/page", "r.earlier-1", "r r.logs"},
		{"a third run", "r r.html r.earlier-1/r", "", "r.earlier-2", "r r.html"},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Chdir(t.TempDir())
			createFiles(t, strings.Fields(test.before)...)
			var notes strings.Builder
			MoveAside("r", test.report, noteTo(&notes))

			var wantNotes string
			if test.dir != "" {
				wantNotes = "moved the evidence of an earlier run to " + test.dir + "\n"
			}
			if notes.String() != wantNotes {
				t.Errorf("got the notes %q, want %q", &notes, wantNotes)
			}
			entries, _ := os.ReadDir(test.dir) // none if nothing has moved
			var moved []string
			for _, entry := range entries {
				moved = append(moved, entry.Name())
				if _, err := os.Stat(entry.Name()); err == nil {
					t.Errorf("%s is still in its place", entry.Name())
				}
			}
			if want := strings.Fields(test.moved); !slices.Equal(moved, want) {
				t.Errorf("moved %q, want %q", moved, want)
			}
		})
	}
}

func TestLinkedRecordingIsCopiedAside(t *testing.T) {
	t.Chdir(t.TempDir())
	createFiles(t, "target", "r.html")
	kmstest.OK(t, os.Symlink("target", "r"))
	MoveAside("r", "", t.Logf)

	if _, err := os.Readlink("r"); err != nil {
		t.Errorf("the link is gone: %v", err)
	}
	if content, err := os.ReadFile("r.earlier-1/r"); string(content) != "target" {
		t.Errorf("the copy has %q (%v), want the target's content", content, err)
	}
}

func TestEvidenceThatCannotMoveIsAWarning(t *testing.T) {
	t.Chdir(t.TempDir())
	name := strings.Repeat("r", 250) // too long for the directory's suffix
	createFiles(t, name, name+".html")
	var notes strings.Builder
	MoveAside(name, "", noteTo(&notes))
	if !strings.HasPrefix(notes.String(), "warning: this run overwrites") {
		t.Errorf("got the notes %q, want a warning", &notes)
	}
}
