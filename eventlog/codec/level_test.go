package codec

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/keyengine"
)

func TestEveryEventHasALevel(t *testing.T) {
	for _, k := range slices.Concat(localKinds(), familyKinds()) {
		if k.newest() == 0 {
			t.Errorf(`%s has no feature level: append h.addTypes(LEVEL, %T{}) to the list in history.go `+
				`(CONTRIBUTING.md, "Add an event", step 4)`, k.name(), k.example)
			continue
		}
		if level := Level(eventlog.Event{Type: k.number, Version: k.newest()}); level > keyengine.FeatureLevel {
			t.Errorf(`%s needs level %d, which no Region can reach: raise keyengine.FeatureLevel `+
				`(CONTRIBUTING.md, "Add an event", step 2)`, k.name(), level)
		}
	}
}

// An event that sets no new field must stay readable by the oldest node that knows its type.
func TestEmptyEventNeedsLowestLevel(t *testing.T) {
	for _, k := range kinds() {
		if got, want := k.versionOf(k.example), max(k.version, 1); got != want {
			t.Errorf("an empty %s has version %d, want %d", k.name(), got, want)
		}
	}
}

// Every node would stop at an event of version 0, so none may reach a log.
func TestEventWithoutLevelIsNotEncoded(t *testing.T) {
	type Unlisted struct{}
	defer func() {
		if got := fmt.Sprint(recover()); !strings.Contains(got, "Unlisted has no feature level") {
			t.Errorf("panic = %s, want one that names the event", got)
		}
	}()
	kind{number: 9999, example: Unlisted{}}.versionOf(Unlisted{})
}

// TestLevelsAreAppendOnly checks that no level gains or loses an event version. A node of the release that
// introduced the level would not know of the change.
func TestLevelsAreAppendOnly(t *testing.T) {
	const file = "testdata/levels.txt"
	recorded, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	got := versionsByLevel()
	switch {
	case got == string(recorded):
	case !strings.HasPrefix(got, string(recorded)+"level "):
		t.Errorf("a feature level has changed (-%s +got):\n%s\n"+
			`A new event needs a new level, and version 0 in table.go (CONTRIBUTING.md, "Add an event", steps 2 and 3). `+
			"If the level is unreleased, delete its section from the file and rerun with -update.",
			file, cmp.Diff(string(recorded), got))
	case *update:
		if err := os.WriteFile(file, []byte(got), 0o644); err != nil {
			t.Fatal(err)
		}
	default:
		t.Errorf("%s lacks the newest level: run go test ./eventlog/codec -update", file)
	}
}

// versionsByLevel lists the event versions that each feature level introduces.
func versionsByLevel() string {
	var text strings.Builder
	for level := uint32(1); level <= keyengine.FeatureLevel && !isSimulated(level); level++ {
		fmt.Fprintf(&text, "level %d\n", level)
		for _, k := range kinds() {
			for version := uint8(1); version <= k.newest(); version++ {
				if Level(eventlog.Event{Type: k.number, Version: version}) == level {
					fmt.Fprintf(&text, "  %s v%d\n", k.name(), version)
				}
			}
		}
	}
	return text.String()
}

// isSimulated reports whether level is the one that the build tag nextlevel adds, which has no golden files.
func isSimulated(level uint32) bool {
	next := history{}
	next.addNextLevel()
	return len(next) > 0 && level == keyengine.FeatureLevel
}
