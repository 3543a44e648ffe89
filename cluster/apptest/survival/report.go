package survival

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/apptest/internal/command"
	"github.com/meridian-kms/meridian/cluster/chaos"
	"github.com/meridian-kms/meridian/cluster/check/checkreport"
	"github.com/meridian-kms/meridian/cluster/check/clients"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/internal/view/report"
	"github.com/meridian-kms/meridian/internal/escape"
	"github.com/meridian-kms/meridian/internal/shellquote"
)

const (
	// interrupted is the Problem of a run whose context was canceled.
	interrupted = "the run was interrupted"
	// shownFailures is the number of kinds of failed requests that are named for each fault.
	shownFailures = 4
)

// A Report is the result of a run.
type Report struct {
	Verdict Verdict `json:"verdict"`
	Summary string  `json:"summary"`
	Problem string  `json:"problem,omitempty"` // why the run is inconclusive

	Command   string    `json:"command"`
	Version   string    `json:"version"`
	Date      time.Time `json:"date"`
	Seed      uint64    `json:"seed"`
	For       string    `json:"for"`
	Schedule  string    `json:"schedule"` // as planned
	Reproduce string    `json:"reproduce"`

	Exit  command.Exit  `json:"exit"`
	Load  *command.Exit `json:"load,omitempty"`
	Check *command.Exit `json:"check,omitempty"`
	// Excerpt has the command's last lines of output and, after a failure, its last error messages.
	Excerpt string `json:"excerpt"`

	Requests   int        `json:"requests"` // attempts
	Failed     int        `json:"failedRequests"`
	GivenUp    int        `json:"givenUpCalls"`             // the sum of the faults' GivenUp
	Missed     uint64     `json:"missedRequests,omitempty"` // came too fast, or were too many, to be observed
	LongestGap float64    `json:"longestOutageSeconds"`     // the greatest Gap of the faults
	Faults     []Impact   `json:"faults"`
	Coverage   []Coverage `json:"coverage"`
	InPlace    string     `json:"faultsInPlace,omitempty"` // the user's own faults in a running cluster
	Mistakes   []Mistake  `json:"mistakes"`
	Shrunk     *Shrunk    `json:"shrunk,omitempty"`

	Checkers []clients.Verdict `json:"checkers"` // of Meridian itself

	// WantedRegion is set if a test has expected the seeded keys in that Region, and they were in another.
	WantedRegion string `json:"-"`

	unattachedTests string  // names the tests that have started a server of their own, if any
	failure         failure // even if the run is inconclusive
	serviceStopped  bool    // the service was still running when it was told to stop
	verbose         bool    // the text lists every fault
	retried         int     // the failed requests that were retried in the same Region
	surviveRegions  []string
	planned         chaos.Schedule
	shape           chaos.Shape
	recordedFaults  []checkreport.Fault // the faults in the gateway's recording, on its clock
	// leftRegions has the Regions to which the program has not returned, and whether it kept sending requests
	// meanwhile.
	leftRegions    map[string]bool
	trace          *trace
	firstRequestAt time.Time
	end            time.Duration // of the program

	output, loadOutput, checkOutput transcript
}

func newReport(o *Options) *Report {
	return &Report{
		Command:        shellquote.Script(o.Command...),
		Version:        o.Version,
		Date:           time.Now().UTC().Truncate(time.Second),
		Seed:           o.Seed,
		For:            o.For.String(),
		Faults:         []Impact{},
		Mistakes:       []Mistake{},
		trace:          newTrace(nil),
		verbose:        o.Verbose,
		surviveRegions: o.SurviveOutage,
		leftRegions:    map[string]bool{},
	}
}

// observe analyzes a program that has ended. The tracker must not be polled afterwards.
func (r *Report) observe(t *tracker, faults []injection, ended time.Time) {
	if len(t.requests) > 0 {
		r.firstRequestAt, r.Missed = t.firstRequestAt, t.missed
		r.analyze(t.requests, faults, ended.Sub(t.firstRequestAt))
	}
}

func (r *Report) analyze(requests []request, faults []injection, end time.Duration) {
	r.Requests, r.end = len(requests), end
	for _, request := range requests {
		r.end = max(r.end, request.end)
		if request.err != "" {
			r.Failed++
		}
	}
	r.trace = newTrace(requests)
	r.Faults = r.trace.impacts(faults, r.end)
	for _, i := range r.Faults {
		r.LongestGap = max(r.LongestGap, i.Gap)
		r.GivenUp += i.GivenUp
		r.retried += i.retried
	}
}

// String returns the report as text. The verdict is in the last line, where a terminal shows it.
func (r *Report) String() string {
	var b strings.Builder
	if r.verbose {
		for _, i := range r.Faults {
			escape.Fprintf(&b, "%6.2f s  %s\n", i.Begin, i.Fault)
			for _, sentence := range i.explain() {
				escape.Fprintf(&b, "          %s\n", sentence)
			}
		}
	}
	b.WriteString("\n")
	for _, fact := range linePerFact(r.facts()) {
		escape.Fprintf(&b, "%-10s  %s\n", fact.Name, fact.Value)
	}
	for _, m := range r.Mistakes {
		escape.Fprintf(&b, "\nmistake: %s\n  Evidence  %s\n  Fix       %s\n", m.Title, m.Evidence, m.Fix)
	}
	escape.Fprintf(&b, "\n%s.\n", r.Summary)
	return b.String()
}

// facts returns the results apart from the mistakes. A value may have several lines.
func (r *Report) facts() (facts report.Facts) {
	add := func(name, value string) {
		if value != "" {
			facts = append(facts, report.Fact{Name: name, Value: value})
		}
	}
	add("Output", r.Excerpt)
	switch {
	case !r.serviceStopped:
		add("Command", r.Exit.String())
	case r.Exit.Code < 0: // the signal has ended it
		add("Service", "ran until SIGTERM")
	default:
		add("Service", r.Exit.String()+" after SIGTERM")
	}
	add("Load", scriptText(r.Load, &r.loadOutput))
	add("Check", scriptText(r.Check, &r.checkOutput))
	add("Requests", r.requestsText())
	if len(r.planned) > 0 {
		add("Faults", fmt.Sprintf("%d of %d ran", len(r.Faults), len(r.planned)))
	}
	add("In place", r.InPlace)
	facts = append(facts, r.coverageFacts()...)
	facts = append(facts, r.keyFault()...)
	if len(r.surviveRegions) > 0 {
		add("Next", "these outages can miss the start-up and rare calls; to test each call, use\n"+
			"meridian explore --survive-outage "+strings.Join(r.surviveRegions, ",")+" --only outage,hang")
	}
	add("Meridian", r.checkersText())
	if r.Shrunk != nil && len(r.Shrunk.Faults) > 0 {
		add("Shrunk", r.Shrunk.text())
	}
	if r.Verdict != Passed {
		add("Reproduce", shellquote.OneLine(r.Reproduce))
	}
	return facts
}

// scriptText returns the exit and the output of the load or the check, or "" if it has not run.
func scriptText(exit *command.Exit, output *transcript) string {
	if exit == nil {
		return ""
	}
	return strings.TrimSpace(exit.String() + "\n" + output.excerpt(!exit.OK()))
}

// keyFault describes the fault that has failed the program or, without one, the fault that affected it most.
func (r *Report) keyFault() report.Facts {
	name, i := "Cause", r.failure.deciding
	if i == nil && r.Verdict == ProgramFailed && r.failure.reason != noSuccess {
		const unknown = "no fault stands out; --shrink shows which faults the failure needs, if any"
		return report.Facts{{Name: name, Value: unknown}}
	}
	if i == nil {
		name = "Worst"
		i = r.worst(func(i *Impact) bool { return i.Operation != "" }, func(a, b *Impact) int {
			return cmp.Or(compareBools(a.lastFailure != nil, b.lastFailure != nil), compareGaps(a, b))
		})
	}
	if i == nil {
		return nil
	}
	lines := append([]string{fmt.Sprintf("%s, at %.2f s", i.title, i.Begin)}, i.explain()...)
	return report.Facts{{Name: name, Value: strings.Join(lines, "\n")}}
}

func (r *Report) requestsText() string {
	text := fmt.Sprintf("%d, of which %d failed", r.Requests, r.Failed)
	if len(r.Faults) > 0 {
		text += fmt.Sprintf("; no operation went more than %.2f s without a success", r.LongestGap)
	}
	if r.Missed > 0 {
		text += fmt.Sprintf("; %d more were not observed", r.Missed)
	}
	if r.assumesRetries() {
		text += "\nthey have no invocation IDs, so a new call after a failed one counts as its retry"
	}
	return text
}

// assumesRetries reports whether a request without an invocation ID has counted as a retry. It may be the next call.
func (r *Report) assumesRetries() bool {
	return slices.ContainsFunc(r.Faults, func(i Impact) bool { return i.retried > 0 && i.lastFailure.invocation == 0 })
}

func (r *Report) checkersText() string {
	var lines []string
	for _, v := range r.Checkers {
		if !v.OK() {
			lines = append(lines, strings.TrimSpace(v.String()))
		}
	}
	if lines == nil {
		return "its own checkers found no violation"
	}
	return strings.Join(lines, "\n")
}

// explain describes the impact in a few lines.
func (i *Impact) explain() (lines []string) {
	if i.Error != "" {
		lines = append(lines, "the fault failed: "+i.Error)
	}
	if !i.Met {
		return append(lines, "no request met this fault")
	}
	gap := fmt.Sprintf("at most %.2f s without a success", i.Gap)
	if len(i.Failures) == 0 {
		return append(lines, view.Count(i.Requests, "request")+", none failed because of it; "+gap)
	}
	for _, text := range i.failureTexts()[:min(len(i.Failures), shownFailures)] {
		lines = append(lines, "failed: "+text)
	}
	if more := len(i.Failures) - shownFailures; more > 0 {
		lines = append(lines, fmt.Sprintf("failed: %s", view.Count(more, "other kind")))
	}
	if i.GivenUp > 0 {
		lines = append(lines, "gave up "+view.Count(i.GivenUp, "call"))
	}
	if i.Waited > 0 {
		lines = append(lines, fmt.Sprintf("waited up to %.2f s for one response", i.Waited))
	}
	if moved := i.failoverText(); moved != "" {
		return append(lines, i.Operation+" "+moved+"; "+gap)
	}
	return append(lines, gap)
}

func (i *Impact) failureTexts() (texts []string) {
	for _, f := range i.Failures {
		texts = append(texts, fmt.Sprintf("%d %s in %s (%s)", f.Count, f.Operation, f.Region, f.Error))
	}
	return texts
}

func (i *Impact) failoverText() string {
	region := impaired(i.fault.Fault)
	switch f := i.Failover; {
	case f.succeeded():
		return fmt.Sprintf("moved to %s in %.2f s", f.Region, f.Seconds)
	case f != nil:
		return fmt.Sprintf("tried %s after %.2f s, in vain", f.Region, f.Seconds)
	case region != "" && i.firstFailure != nil:
		return "stayed in " + region
	}
	return ""
}
