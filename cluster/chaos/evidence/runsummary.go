package evidence

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/meridian-kms/meridian/cluster/chaos"
	"github.com/meridian-kms/meridian/cluster/internal/view/report"
	"github.com/meridian-kms/meridian/internal/escape"
	"github.com/meridian-kms/meridian/internal/truncate"
)

// noFault is the summary of a pass that says nothing about faults.
const noFault = "no fault was injected, so only the load was tested: increase --for, or use --schedule"

// SummarizeRun returns the summary of one run. It is empty after an interrupt or a pass, unless that had no fault.
func SummarizeRun(r *chaos.Report, again report.Rerun, footer ...string) []string {
	switch {
	case r.Violated() || r.Undecided():
		return Summarize(r.Verdicts, append(footer, again.Line(r.Seed))...)
	case r.InjectedCount == 0 && r.Stopped == "":
		return []string{noFault}
	}
	return nil
}

// A SearchOutcome is what the summary needs of a search, whether real or simulated.
type SearchOutcome struct {
	Seeds, Faults int
	Problems      map[uint64]string // why seeds did not pass
	Failure       *chaos.Report     // of the lowest seed that a checker did not pass, or nil
	Recording     string            // of that seed, if it was kept
}

// SummarizeSearch returns the summary of the search's first failure, and names the other seeds that did not pass.
func SummarizeSearch(s SearchOutcome, again report.Rerun) []string {
	seeds := slices.Sorted(maps.Keys(s.Problems))
	var footer []string
	if len(seeds) > 1 {
		var numbers []string
		for _, seed := range seeds {
			numbers = append(numbers, strconv.FormatUint(seed, 10))
		}
		footer = append(footer, truncate.Columns("seeds that did not pass: "+strings.Join(numbers, ", "), summaryWidth))
	}
	if s.Recording != "" {
		footer = append(footer, escape.Sprintf("the evidence of seed %d is in %s*", s.Failure.Seed, s.Recording))
	}

	switch {
	case s.Failure != nil:
		return SummarizeRun(s.Failure, again, footer...)
	case len(seeds) > 0:
		first := seeds[0]
		heading := fmt.Sprintf("seed %d has no result", first)
		footer = append(footer, again.Line(first))
		return slices.Concat([]string{heading}, wrapDetail(s.Problems[first], maxDetailLines), footer)
	case s.Seeds > 0 && s.Faults == 0:
		return []string{noFault}
	}
	return nil
}
