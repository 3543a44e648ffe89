package explore

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/apptest/internal/command"
	"github.com/meridian-kms/meridian/cluster/apptest/internal/mistake"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/internal/escape"
	"github.com/meridian-kms/meridian/internal/shellquote"
)

// A Report is the result of a search.
type Report struct {
	Summary string `json:"summary"`
	Problem string `json:"problem,omitempty"` // why the search is incomplete
	Output  string `json:"output,omitempty"`  // of the command that caused Problem

	Command string    `json:"command"`
	Version string    `json:"version"`
	Date    time.Time `json:"date"`
	Machine string    `json:"machine"`

	Findings []*Finding `json:"findings"` // worst first, without accepted ones
	Notes    []*Finding `json:"notes"`
	Obsolete []string   `json:"obsolete,omitempty"` // accepted faults that were tried and gave no finding
	Survived []Coverage `json:"survived,omitempty"` // the Regions whose every outage the command has passed
	NotMet   []string   `json:"notMet,omitempty"`   // the Regions that it must survive, but whose outage no call met

	// WantedRegion is set if there is no baseline, and a test has expected the seeded keys in that Region.
	WantedRegion string `json:"-"`

	Calls          []Call `json:"calls"`      // of the baseline
	Idempotent     bool   `json:"idempotent"` // running the command again succeeds and changes nothing
	PossibleFaults int    `json:"possibleFaults"`
	Runs           []*Run `json:"runs"`

	runNotes         []*Finding // the notes on the baseline and on runs that have passed
	waited           []Call     // the calls whose waits runNotes describe
	longestStall     stall      // of the runs that have passed
	onlyInconclusive bool       // Problem is only that some runs were inconclusive
	untested         string     // why no outage that must be survived was tested, if so
}

// A Run is the outcome of one fault.
type Run struct {
	Fault     Fault   `json:"fault"`
	Kind      Kind    `json:"kind"`
	Call      int     `json:"call"` // index in Report.Calls; -1 if the fault belongs to no call
	Verdict   Verdict `json:"verdict"`
	Accepted  bool    `json:"accepted,omitempty"`
	Detail    string  `json:"detail,omitempty"`
	Reproduce string  `json:"reproduce"`
	Exit      Exit    `json:"exit"`
	Rerun     *Exit   `json:"rerun,omitempty"`
	Check     *Exit   `json:"check,omitempty"`

	// The remaining fields are set only for findings and notes.
	Calls        []Call          `json:"calls,omitempty"`
	StaleSeconds float64         `json:"staleSeconds,omitempty"` // how far AWS would have to lag
	AlreadySeen  bool            `json:"alreadySeen,omitempty"`  // an earlier response reflected the hidden change
	Mistake      mistake.Mistake `json:"mistake,omitzero"`       // why a failover has failed, if the calls show it

	rejection    *Call  // the failover that Mistake explains, if another Region rejected it
	readAfter    string // for a lasting error at a read, the preceding write operation
	abandonedKey bool   // the verdict is a note about a key that the failed command left behind
}

func (r *Run) cause() Cause {
	if r.abandonedKey {
		return abandonedKey
	}
	if r.Mistake.ID != "" {
		return causeOfMistake(r.Mistake)
	}
	c := causeOf(r.Fault)
	c.Fix = strings.TrimSpace(c.Fix + " " + sdkAdvice(r.Fault, r.Calls))
	return c
}

// sameStep reports whether two runs went wrong alike while reading back the same change. A program
// usually handles the errors of all those reads in one place.
func (r *Run) sameStep(other *Run) bool {
	sameChange := r.readAfter != "" && r.readAfter == other.readAfter
	return sameChange && r.Fault.Region == other.Fault.Region && r.Verdict == other.Verdict
}

// A Finding groups the runs that went wrong for the same cause.
type Finding struct {
	Verdict Verdict `json:"verdict"` // the worst of the runs
	Cause
	Runs    []*Run   `json:"runs"`              // worst first; empty for a note on the baseline or on a pass
	Details []string `json:"details,omitempty"` // set instead of Runs

	heading string // of Details, unless they are about the baseline
}

// Finished reports whether the search tried all of its faults, even if some were not reached.
func (r *Report) Finished() bool { return r.Problem == "" || r.onlyInconclusive }

// ApplyKnown applies the --known file, in which each line names a fault whose bad result the user accepts. It
// marks the runs that the file covers, and rebuilds the findings and notes from the other runs, worst
// first. It also lists the file's lines that are no longer needed, and updates Problem and the summary.
func (r *Report) ApplyKnown(known Known) {
	r.Findings, r.Obsolete = []*Finding{}, nil
	r.Notes = append([]*Finding{}, r.runNotes...)
	runs := slices.Clone(r.Runs)
	slices.SortStableFunc(runs, func(a, b *Run) int { return cmp.Compare(a.Verdict.rank(), b.Verdict.rank()) })
	accepted := 0
	inconclusive := map[Verdict]int{}
	for _, run := range runs {
		run.Accepted = known.accepts(run)
		switch {
		case run.Accepted:
			accepted++
		case run.Verdict.isFinding():
			r.Findings = group(r.Findings, run) // runs with the same cause share a finding
		case run.Verdict == Note:
			r.Notes = group(r.Notes, run)
		case run.Verdict.isInconclusive():
			inconclusive[run.Verdict]++
		}
		if known.isObsolete(run.Fault, runs) {
			r.Obsolete = append(r.Obsolete, run.Fault.String())
		}
	}
	// Problem says why the report is inconclusive. If the search ended early, that reason stays. Otherwise the
	// only possible one is that runs were inconclusive, and it is replaced now.
	if r.Finished() {
		var problems []string
		if n := inconclusive[NotReached]; n > 0 {
			problems = append(problems, view.Count(n, "fault")+" could not be injected")
		}
		if n := inconclusive[Unfinished]; n > 0 {
			problems = append(problems, view.Count(n, "run")+" did not finish within --timeout")
		}
		if r.untested != "" {
			problems = append(problems, r.untested)
		}
		r.Problem = strings.Join(problems, ", and ")
		r.onlyInconclusive = problems != nil // tells Finished that this is not an early end
	}
	r.Summary = r.summary(accepted)
}

// isObsolete reports whether the --known file has a line for fault f that none of runs needs. A run needs
// the line that covers its fault if it gave a finding, or was inconclusive.
func (k Known) isObsolete(f Fault, runs []*Run) bool {
	_, listed := k[f]
	needsLine := func(run *Run) bool {
		return k.lineFor(run.Fault) == f && (run.Verdict.isFinding() || run.Verdict.isInconclusive())
	}
	return listed && !slices.ContainsFunc(runs, needsLine)
}

// summary returns the report's result in one line, given the number of accepted runs.
func (r *Report) summary(accepted int) string {
	switch {
	case r.Problem != "" && len(r.Runs) == 0, r.untested != "" && len(r.Findings) == 0:
		return "Inconclusive: " + r.Problem
	case r.onlyInconclusive && len(r.Findings) == 0:
		return fmt.Sprintf("Inconclusive: %s, out of %d", r.Problem, len(r.Runs))
	}
	text := "No findings"
	if len(r.Findings) > 0 {
		text = view.Count(len(r.Findings), "finding")
	}
	text += " in " + view.Count(len(r.Runs), "run")
	if accepted > 0 {
		text += fmt.Sprintf(", apart from %d accepted", accepted)
	}
	if r.Problem != "" {
		text += ", but " + r.Problem
	}
	return text
}

func group(findings []*Finding, run *Run) []*Finding {
	cause := run.cause()
	for _, f := range findings {
		if f.Cause == cause || slices.ContainsFunc(f.Runs, run.sameStep) {
			f.Runs = append(f.Runs, run)
			return findings
		}
	}
	return append(findings, &Finding{Verdict: run.Verdict, Cause: cause, Runs: []*Run{run}})
}

// overview returns the number of runs with each verdict, and the limits of what they show.
func (r *Report) overview() string {
	counts := map[Verdict]int{}
	for _, run := range r.Runs {
		counts[run.Verdict]++
	}
	var parts []string
	for _, v := range verdicts() {
		if counts[v] > 0 {
			parts = append(parts, fmt.Sprintf("%d %s", counts[v], v))
		}
	}
	text := "Runs: " + strings.Join(parts, ", ") + "."
	if counts[GaveUp] > 0 {
		text += " Where it gave up, the command failed, which a lasting error or an outage allows."
	}
	if !r.Idempotent {
		text += " The command is not idempotent, so it was not rerun after failures."
	}
	return text
}

// String returns the report as text.
func (r *Report) String() string {
	var b strings.Builder
	for _, f := range slices.Concat(r.Findings, r.Notes) {
		fmt.Fprintf(&b, "\n%s: %s\n%s", f.Verdict, f.Title, f.text())
	}
	for _, c := range r.Survived {
		fmt.Fprintf(&b, "\nsurvived: The loss of %s\n%s", c.Region, fieldsText(c.fields()))
	}
	if len(r.Runs) > 0 {
		b.WriteString("\n")
	}
	for _, region := range r.NotMet {
		fmt.Fprintf(&b, "not tested: No call met an outage of %s.\n", region)
	}
	for _, run := range r.Runs {
		if run.Verdict.isInconclusive() && !run.Accepted {
			escape.Fprintf(&b, "%s: %s: %s\n", run.Verdict, run.Fault, run.Detail)
		}
	}
	for _, id := range r.Obsolete {
		fmt.Fprintf(&b, "No longer a finding, so remove it from the --known file: %s\n", id)
	}
	escape.Fprintf(&b, "%s.\n", r.Summary)
	for _, line := range command.LastLines(r.Output, 20) {
		escape.Fprintf(&b, "  | %s\n", line)
	}
	if len(r.Runs) > 0 {
		fmt.Fprintln(&b, r.overview())
	}
	return b.String()
}

// A field is a labeled part of a finding's description.
type field struct {
	Label        string
	Lines        []string
	Preformatted bool
}

// fields returns the labeled parts of the finding's description, without the empty ones. They describe its
// worst run, and list the others.
func (f *Finding) fields() []field {
	const plain, preformatted = false, true
	if len(f.Runs) == 0 {
		return []field{
			{"Result", append([]string{cmp.Or(f.heading, "After a run without faults:")}, f.Details...), plain},
			{"AWS", []string{f.Documentation}, plain},
			{"Fix", []string{f.Fix}, plain},
		}
	}
	const shownLines = 4
	run := f.Runs[0]
	var lag, output, service, rerun, check, evidence, operator, others []string
	if run.Mistake.ID != "" {
		evidence = []string{run.Mistake.Evidence}
	}
	if run.Exit.Service != nil {
		service = command.LastLines(run.Exit.Service.Output, shownLines)
	}
	if f.OperatorAction != "" {
		operator = []string{f.OperatorAction}
	}
	if run.Check != nil && !run.Check.OK() {
		check = command.LastLines(run.Check.Output, shownLines)
	}
	if run.Kind == StaleRead {
		lag = append(lag, fmt.Sprintf("AWS would have to lag by %.3f s. It documents a few seconds, at times minutes.",
			run.StaleSeconds))
		if run.AlreadySeen {
			lag = append(lag, "An earlier response already reflected the change, which makes this less likely.")
		}
	}
	if !run.Exit.OK() {
		output = command.LastLines(run.Exit.Output, shownLines)
	}
	if run.Rerun != nil && !run.Rerun.OK() {
		rerun = command.LastLines(run.Rerun.Output, shownLines)
	}
	for _, other := range f.Runs[1:] {
		others = append(others, fmt.Sprintf("%s (%s)", other.Fault, other.Verdict))
	}
	return slices.DeleteFunc([]field{
		{"Result", []string{run.Detail}, plain},
		{"Evidence", evidence, plain},
		{"Calls", callSequence(run.Calls), preformatted},
		{"Error", run.firstError(), plain},
		{"Output", output, preformatted},
		{"Service", service, preformatted},
		{"Rerun", rerun, preformatted},
		{"Check", check, preformatted},
		{"Lag", lag, plain},
		{"Operator", operator, plain},
		{"AWS", []string{f.Documentation}, plain},
		{"Fix", []string{f.Fix}, plain},
		{"Reproduce", []string{shellquote.OneLine(run.Reproduce)}, preformatted},
		{"Also", others, preformatted},
	}, func(f field) bool { return len(f.Lines) == 0 })
}

// firstError returns the error of a rejected failover, or else the first API error from the fault on, if any. Later
// ones may be expected.
func (r *Run) firstError() []string {
	text := func(c Call) []string { return []string{strings.TrimSuffix(c.Error+": "+c.Message, ": ")} }
	if r.rejection != nil {
		return text(*r.rejection)
	}
	faulted := false
	for _, c := range r.Calls {
		faulted = faulted || c.Faulted
		if faulted && c.Error != "" {
			return text(c)
		}
	}
	return nil
}

func (f *Finding) text() string { return fieldsText(f.fields()) }

func fieldsText(fields []field) string {
	var b strings.Builder
	for _, field := range fields {
		for _, line := range field.Lines {
			fmt.Fprintf(&b, "  %-9s  %s\n", field.Label, escape.Line(line))
			field.Label = ""
		}
	}
	return b.String()
}

// callSequence formats the calls around the first one that the fault hit.
func callSequence(calls []Call) (lines []string) {
	const around = 6
	hit := slices.IndexFunc(calls, func(c Call) bool { return c.Faulted })
	from, to := max(0, hit-around), min(len(calls), hit+around+1)
	if from > 0 {
		lines = append(lines, "("+view.Count(from, "earlier call")+")")
	}
	for _, c := range calls[from:to] {
		line := c.String()
		if c.Faulted {
			line += "  <- fault"
		}
		lines = append(lines, line)
	}
	if to < len(calls) {
		lines = append(lines, "("+view.Count(len(calls)-to, "later call")+")")
	}
	return lines
}
