package scenario_test

import (
	"bytes"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/cluster/study/scenario"
	"github.com/meridian-kms/meridian/internal/mutanttest"
)

// findInRacesPage returns the submatches of pattern in docs/scenarios.md.
func findInRacesPage(t *testing.T, pattern string) []string {
	t.Helper()
	page, err := os.ReadFile("../../../docs/scenarios.md")
	if err != nil {
		t.Fatal(err)
	}
	match := regexp.MustCompile("(?s)" + pattern).FindStringSubmatch(string(page))
	if match == nil {
		t.Fatalf("nothing in docs/scenarios.md matches %q", pattern)
	}
	return match[1:]
}

func TestRaceInManual(t *testing.T) {
	race := findInRacesPage(t, "<!-- file: race.txt -->\n```\n(.*?)```")[0]
	if report, out := runText(t, race); report.Verdict != scenario.Passed {
		t.Error(out)
	}
}

// TestMutants applies the diff in docs/scenarios.md, and requires the page's race to print the page's counterexample.
func TestMutants(t *testing.T) {
	diff := findInRacesPage(t, "```diff\n--- a/(\\S+)\n.*?\n-([^\n]*)\n\\+([^\n]*)\n")
	edit := [3]string{"../../../" + diff[0], diff[1], diff[2]}

	counterexample := findInRacesPage(t, "(✗.*?)```")[0]
	words := strings.Fields(regexp.QuoteMeta(counterexample))
	want := regexp.MustCompile(strings.Join(words, `\s+`) + `\s+FAIL`) // go test indents the transcript
	mutanttest.Finds(t, "TestRaceInManual", [][3]string{edit}, want)
}

// A counterexample reaches the transcript in the same way as a backend's error.
func TestErrorOfBrokenStepIsPrintedOnce(t *testing.T) {
	s, err := scenario.Parse("test", withKey)
	if err != nil {
		t.Fatal(err)
	}
	var out bytes.Buffer
	scenario.Run(t.Context(), s, failingBackend{simulated(t, s, 1)}, &out, scenario.Options{})
	if n := strings.Count(out.String(), "injected backend failure"); n != 1 {
		t.Errorf("the transcript has the error %d times, want once:\n%s", n, &out)
	}
}
