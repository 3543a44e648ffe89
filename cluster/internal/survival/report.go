package survival

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/command"
	"github.com/meridian-kms/meridian/cluster/internal/escape"
	"github.com/meridian-kms/meridian/cluster/internal/report"
	"github.com/meridian-kms/meridian/cluster/judge/clients"
	"github.com/meridian-kms/meridian/cluster/view"
)

const (
	// interrupted is the Problem of a run whose context was canceled.
	interrupted = "the run was interrupted"
	// shownLines is the number of lines of output in the text form.
	shownLines = 10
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
	Check *command.Exit `json:"check,omitempty"`

	Requests   int       `json:"requests"` // attempts
	Failed     int       `json:"failedRequests"`
	Missed     uint64    `json:"missedRequests,omitempty"` // came too fast, or were too many, to be observed
	LongestGap float64   `json:"longestOutageSeconds"`     // the greatest Gap of the faults
	Faults     []Impact  `json:"faults"`
	Mistakes   []Mistake `json:"mistakes"`
	Shrunk     *Shrunk   `json:"shrunk,omitempty"`

	Checkers []clients.Verdict `json:"checkers"` // of Meridian itself

	failure string // the condition that the program has not met, even if the run is inconclusive
	stopped bool   // the service was still running when it was told to stop
	trace   *trace
	zero    time.Time     // of the first request
	end     time.Duration // of the program
	output  []line
	omitted int // lines missing from the middle of output
}

func newReport(o *Options) *Report {
	return &Report{
		Command:  report.CommandLine(o.Command...),
		Version:  o.Version,
		Date:     time.Now().UTC().Truncate(time.Second),
		Seed:     o.Seed,
		For:      o.For.String(),
		Faults:   []Impact{},
		Mistakes: []Mistake{},
		trace:    newTrace(nil, 0),
	}
}

// observe analyzes a program that was expected to work until ended.
func (r *Report) observe(t *tracker, faults []injection, output *transcript, ended time.Time) {
	requests := t.sorted()
	r.output, r.omitted = output.lines(), output.omitted
	if len(requests) > 0 {
		r.zero, r.Missed = t.zero, t.missed
		r.analyze(requests, faults, ended.Sub(t.zero))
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
	r.trace = newTrace(requests, r.end)
	r.Faults = r.trace.impacts(faults, r.end)
	for _, i := range r.Faults {
		r.LongestGap = max(r.LongestGap, i.Gap)
	}
}

// findMistakes names likely bugs. A program that has passed may reject requests on purpose, so it is
// told only of those that are always wrong, and of an outage that it has merely waited out.
func (r *Report) findMistakes() {
	found := slices.Concat(r.trace.rejectedRequests(), r.trace.missingReactions(r.Faults))
	movedOnce := slices.ContainsFunc(r.Faults, func(i Impact) bool { return i.Failover != nil })
	for _, m := range found {
		certain := m.ID == "arn-of-another-region" || (m.ID == "no-failover" && !movedOnce)
		if certain || r.failure != "" {
			r.Mistakes = append(r.Mistakes, m)
		}
	}
}

// String returns the report as text.
func (r *Report) String() string {
	var b strings.Builder
	if len(r.Faults) > 0 {
		b.WriteString("\n")
	}
	for _, i := range r.Faults {
		escape.Fprintf(&b, "%6.2f s  %s\n", i.Begin, i.Fault)
		for _, sentence := range i.explain() {
			escape.Fprintf(&b, "          %s\n", sentence)
		}
	}
	b.WriteString(r.mistakesText())
	b.WriteString("\n" + r.factsText())
	escape.Fprintf(&b, "%s.\n", r.Summary)
	return b.String()
}

func (r *Report) mistakesText() string {
	var b strings.Builder
	for _, m := range r.Mistakes {
		escape.Fprintf(&b, "\nmistake: %s\n  Evidence   %s\n  Fix        %s\n", m.Title, m.Evidence, m.Fix)
	}
	return b.String()
}

func (r *Report) factsText() string {
	var b strings.Builder
	for _, fact := range r.facts() {
		for text := range strings.SplitSeq(fact.Value, "\n") {
			escape.Fprintf(&b, "%-9s  %s\n", fact.Name, text)
			fact.Name = ""
		}
	}
	return b.String()
}

// facts returns the results apart from faults and mistakes. A value may have several lines.
func (r *Report) facts() (facts report.Facts) {
	add := func(name, value string) {
		if value != "" {
			facts = append(facts, report.Fact{Name: name, Value: value})
		}
	}
	add("Output", strings.Join(command.LastLines(r.Exit.Output, shownLines), "\n"))
	if r.stopped {
		add("Service", r.Exit.String()+" after SIGTERM")
	} else {
		add("Command", r.Exit.String())
	}
	if r.Check != nil {
		lines := append([]string{r.Check.String()}, command.LastLines(r.Check.Output, shownLines)...)
		add("Check", strings.Join(lines, "\n"))
	}
	add("Requests", r.requestsText())
	add("Meridian", r.checkersText())
	if r.Shrunk != nil && len(r.Shrunk.Faults) > 0 {
		add("Shrunk", r.Shrunk.text())
	}
	if r.Verdict != Passed {
		add("Reproduce", r.Reproduce)
	}
	return facts
}

func (r *Report) requestsText() string {
	text := fmt.Sprintf("%d, of which %d failed", r.Requests, r.Failed)
	if len(r.Faults) > 0 {
		faults := view.Count(len(r.Faults), "fault")
		text += fmt.Sprintf("; at most %.2f s without a success in %s", r.LongestGap, faults)
	}
	if r.Missed > 0 {
		text += fmt.Sprintf("; %d more were not observed", r.Missed)
	}
	return text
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
	switch {
	case i.Requests == 0 && len(i.Failures) == 0:
		return append(lines, "no request met this fault")
	case len(i.Failures) == 0 && i.Masked:
		return append(lines, view.Count(i.Requests, "request")+", none failed except in an outage")
	case len(i.Failures) == 0:
		return append(lines, view.Count(i.Requests, "request")+", none failed; "+i.gapText())
	}
	for _, f := range i.Failures[:min(len(i.Failures), shownFailures)] {
		lines = append(lines, fmt.Sprintf("failed: %d %s in %s (%s)", f.Count, f.Operation, f.Region, f.Error))
	}
	if more := len(i.Failures) - shownFailures; more > 0 {
		lines = append(lines, fmt.Sprintf("failed: %s", view.Count(more, "other kind")))
	}
	if moved := i.failoverText(); moved != "" {
		return append(lines, moved+"; "+i.gapText())
	}
	return append(lines, i.gapText())
}

func (i *Impact) gapText() string { return fmt.Sprintf("at most %.2f s without a success", i.Gap) }

func (i *Impact) failoverText() string {
	region := impaired(i.fault)
	switch f := i.Failover; {
	case f != nil && f.Succeeded:
		return fmt.Sprintf("moved to %s in %.2f s", f.Region, f.Seconds)
	case f != nil:
		return fmt.Sprintf("tried %s after %.2f s, in vain", f.Region, f.Seconds)
	case slices.ContainsFunc(i.Failures, func(f Failure) bool { return f.Region == region }):
		return "stayed in " + region
	}
	return ""
}
