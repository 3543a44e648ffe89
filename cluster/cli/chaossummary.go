package cli

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/meridian-kms/meridian/cluster/chaos"
	"github.com/meridian-kms/meridian/cluster/internal/view/report"
	"github.com/meridian-kms/meridian/internal/escape"
)

// noFault is the summary of a pass that says nothing about faults.
const noFault = "no fault was injected, so only the load was tested: increase --for, or use --schedule"

// showChaos prints the result of a run or search, with the summary before the last line of its text.
func (a *app) showChaos(v any, text string, summary []string) error {
	lastLine := strings.LastIndex(strings.TrimSuffix(text, "\n"), "\n") + 1
	return a.showWithSummary(v, text[:lastLine], summary, text[lastLine:])
}

// summarizeRun returns the summary of one run. It is empty after an interrupt or a pass, unless that had no fault.
func summarizeRun(r *chaos.Report, again report.Rerun, footer ...string) []string {
	switch {
	case r.Violated() || r.Undecided():
		return summarize(r.Verdicts, append(footer, again.Line(r.Seed))...)
	case r.Worked == 0 && r.Stopped == "":
		return []string{noFault}
	}
	return nil
}

// A searchOutcome is what the summary needs of a search, whether real or simulated.
type searchOutcome struct {
	seeds, faults int
	problems      map[uint64]string // why seeds did not pass
	failure       *chaos.Report     // of the lowest seed that a checker did not pass, or nil
	recording     string            // of that seed, if it was kept
}

// summarizeSearch returns the summary of the search's first failure, and names the other seeds that did not pass.
func summarizeSearch(s searchOutcome, again report.Rerun) []string {
	seeds := slices.Sorted(maps.Keys(s.problems))
	var footer []string
	if len(seeds) > 1 {
		var numbers []string
		for _, seed := range seeds {
			numbers = append(numbers, strconv.FormatUint(seed, 10))
		}
		footer = append(footer, truncate("seeds that did not pass: "+strings.Join(numbers, ", "), summaryWidth))
	}
	if s.recording != "" {
		footer = append(footer, escape.Sprintf("the evidence of seed %d is in %s*", s.failure.Seed, s.recording))
	}

	switch {
	case s.failure != nil:
		return summarizeRun(s.failure, again, footer...)
	case len(seeds) > 0:
		first := seeds[0]
		heading := fmt.Sprintf("seed %d has no result", first)
		footer = append(footer, again.Line(first))
		return slices.Concat([]string{heading}, wrapDetail(s.problems[first], maxDetailLines), footer)
	case s.seeds > 0 && s.faults == 0:
		return []string{noFault}
	}
	return nil
}
