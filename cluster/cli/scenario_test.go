package cli

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/cluster/scenario"
	"github.com/meridian-kms/meridian/cluster/scenario/virtual"
)

func TestScenarioListHasWhatSimRuns(t *testing.T) {
	stdout, _ := runCommand(t.TempDir(), "scenario", "list", "-o", "json")
	var entries []struct{ Name string }
	if err := json.Unmarshal([]byte(stdout), &entries); err != nil {
		t.Fatal(err)
	}
	listed := map[string]bool{}
	for _, e := range entries {
		listed[e.Name] = true
	}
	_, note := runCommand(t.TempDir(), "scenario", "list")

	library, err := scenario.Library()
	if err != nil {
		t.Fatal(err)
	}
	for _, s := range library {
		w, err := virtual.New(virtual.Options{Regions: s.Regions, Nodes: s.Nodes})
		if err != nil {
			t.Fatal(err)
		}
		runs := scenario.SkipReason(s, w) == ""
		if listed[s.Name] != runs {
			t.Errorf("%s: listed = %t, but runs in sim = %t", s.Name, listed[s.Name], runs)
		}
		if !runs && !strings.Contains(note, s.Name) {
			t.Errorf("the note %q lacks %s", note, s.Name)
		}
		if err := w.Close(); err != nil {
			t.Error(err)
		}
	}
}

func TestFoldRows(t *testing.T) {
	const table = "a     one two three\nlong  four\n"
	const want = "a     one two\n      three\nlong  four\n"
	if got := foldRows(table, len("a     one two")); got != want {
		t.Errorf("got:\n%swant:\n%s", got, want)
	}
}
