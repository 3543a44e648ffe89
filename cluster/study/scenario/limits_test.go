package scenario_test

import (
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/cluster/study/scenario"
)

// TestParseStopsAtTheReportedErrors checks that errors beyond those shown cost no work: each one
// searches all known words for a suggestion.
func TestParseStopsAtTheReportedErrors(t *testing.T) {
	work := func(text string) float64 {
		return testing.AllocsPerRun(1, func() {
			if _, err := scenario.Parse("a.txt", text); err == nil {
				t.Error("the scenario was accepted")
			}
		})
	}
	for name, text := range map[string]func(n int) string{
		"lines": func(n int) string { return strings.Repeat("unknown\n", n) },
		"words": func(n int) string { return "meanwhile decrypt " + strings.Repeat("$a ", n) + "in us-east-1" },
	} {
		if few, many := work(text(20)), work(text(1000)); many-few > 2000 {
			t.Errorf("%s: %v allocations for 20 errors, %v for 1,000", name, few, many)
		}
	}
}
