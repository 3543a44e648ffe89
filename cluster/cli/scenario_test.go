package cli

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/meridian-kms/meridian/cluster/study/scenario"
	"github.com/meridian-kms/meridian/cluster/study/scenario/virtual"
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

func TestScenariosByTopic(t *testing.T) {
	const width = 80
	text, err := scenariosByTopic(width)
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{
		"Lessons\n  replica-stuck-in-creating ",
		"\n\nMoving the primary\n  updating-refuses-management ",
	} {
		if !strings.Contains(text, want) {
			t.Errorf("the list lacks %q:\n%s", want, text)
		}
	}

	var grouped, piped []string
	for line := range strings.SplitSeq(text, "\n") {
		if utf8.RuneCountInString(line) > width {
			t.Errorf("%q is wider than %d columns", line, width)
		}
		if strings.HasPrefix(line, "  ") && line[2] != ' ' {
			grouped = append(grouped, strings.Fields(line)[0])
		}
	}
	stdout, _ := runCommand(t.TempDir(), "scenario", "list")
	for line := range strings.Lines(stdout) {
		piped = append(piped, strings.Fields(line)[0])
	}
	slices.Sort(grouped)
	slices.Sort(piped)
	if !slices.Equal(grouped, piped) {
		t.Errorf("a terminal gets the names %v, but a pipe gets %v", grouped, piped)
	}
}

func TestFoldRows(t *testing.T) {
	const table = "a     one two three\nlong  four\n"
	const want = "a     one two\n      three\nlong  four\n"
	if got := foldRows(table, len("a     one two")); got != want {
		t.Errorf("got:\n%swant:\n%s", got, want)
	}
}

func TestScenarioTimelineHasFaultsAndUnsavedKeys(t *testing.T) {
	file := filepath.Join(t.TempDir(), "s.txt")
	const text = `title t
in us-east-1 CreateKey MultiRegion=true
save $k = KeyId
partition us-east-1 eu-west-1
in us-east-1 ReplicateKey KeyId=$k ReplicaRegion=eu-west-1
heal
wait until converged
kill eu-west-1
in us-east-1 CreateKey`
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	out, _ := runCommand(t.TempDir(), "scenario", "run", file, "--events", "--brief")
	wantInOrder(t, out, "passed", "CreateKey", "is partitioned", "ReplicateKey", "is healed", "replica is Enabled",
		"eu-west-1 is unavailable", "CreateKey")
	if strings.Contains(out, "ap-southeast-2") {
		t.Errorf("a Region without events has a column:\n%s", out)
	}
}

func TestScenarioBriefEvents(t *testing.T) {
	run := []string{"scenario", "run", "both-shown-as-replicas"}
	full, _ := runCommand(t.TempDir(), append(run, "--events")...)
	brief, _ := runCommand(t.TempDir(), append(run, "--events", "--brief")...)
	if !strings.Contains(brief, "becomes the primary") || strings.Contains(brief, "PrimaryTaken") {
		t.Errorf("want headings without their events, got:\n%s", brief)
	}
	if strings.Count(brief, "●") >= strings.Count(full, "●") {
		t.Errorf("--brief keeps the commands that no client can observe:\n%s", brief)
	}
	several, _ := runCommand(t.TempDir(), "scenario", "run", "the-same-material-in-two-keys", "--events", "--brief")
	if strings.Contains(brief, "mrk-") || !strings.Contains(several, "mrk-") {
		t.Errorf("want key IDs only for several keys, got:\n%s\n%s", brief, several)
	}
	if _, stderr := runCommand(t.TempDir(), append(run, "--brief")...); !strings.Contains(stderr, "add --events") {
		t.Errorf("--brief alone printed %q", stderr)
	}
}
