package explore

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/apptest/internal/mistake"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/keyengine/policy"
)

// This file reads the calls of a run in which a Region was down. It only explains a verdict, and never changes one.

var slowFailover = Cause{
	Title:         "Calls wait for a silent Region",
	Documentation: developerGuide + "multi-region-keys-overview.html",
	Fix: "If that is too slow, shorten the connect and read timeouts, " +
		"or avoid the Region for a while after a failure.",
}

func causeOfMistake(m mistake.Mistake) Cause {
	return Cause{Title: m.Title, Documentation: developerGuide + "multi-region-keys-overview.html", Fix: m.Fix}
}

// explainFailover sets the mistake of a run that has failed, or adds the notes on one that has passed.
func (r *Report) explainFailover(run *Run, o *observation) {
	rejected, call := o.rejectedFailover()
	switch {
	case !run.Verdict.isFinding():
		if rejected.ID != "" {
			r.addNote(causeOfMistake(rejected), "The command did not fail, although:", rejected.Evidence)
		}
		r.noteWaits(run.Fault, o.calls)
		r.noteStall(stall{length: longestStall(o.calls), fault: run.Fault})
	case errors.Is(o.stoppedBy, errWaited): // it lacks a timeout
	case rejected.ID != "":
		run.Mistake, run.rejection = rejected, call
	default:
		// A command that fails over after errors lacks only the handling of this form, which the fault's cause names.
		m := o.missingFailover()
		byErrors := run.Kind == Outage && run.Fault.Mode == ""
		if byErrors || slices.ContainsFunc(r.Runs, func(other *Run) bool { return other.Mistake.Title == m.Title }) {
			run.Mistake = m
		}
	}
}

// noteWaits adds a note on the operations that have waited for a silent Region, unless an earlier one has them.
func (r *Report) noteWaits(f Fault, calls []Call) {
	unreported := filter(calls, func(c Call) bool {
		same := func(other Call) bool { return other.Operation == c.Operation && other.Region == c.Region }
		return c.held > 0 && !slices.ContainsFunc(r.waited, same)
	})
	r.waited = append(r.waited, unreported...)
	r.addNote(slowFailover, "With "+f.String()+":", waits(unreported)...)
}

// A stall is a time without a success during an outage.
type stall struct {
	length time.Duration
	fault  Fault
}

func (s stall) String() string {
	return fmt.Sprintf("The longest time without a success was %.1f s, with %s.", s.length.Seconds(), s.fault)
}

// noteStall keeps the longest stall of all runs as the last line of the first note on waiting. Every form of outage
// counts, because a command may retry errors for longer than it waits for a silent Region.
func (r *Report) noteStall(latest stall) {
	previousLine := r.longestStall.String()
	if latest.length > r.longestStall.length {
		r.longestStall = latest
	}

	i := slices.IndexFunc(r.runNotes, func(f *Finding) bool { return f.Cause == slowFailover })
	if i < 0 || r.longestStall.length == 0 {
		return
	}
	note := r.runNotes[i]
	note.Details = slices.DeleteFunc(note.Details, func(line string) bool { return line == previousLine })
	note.Details = append(note.Details, r.longestStall.String())
}

// longestStall returns the longest time from a request that the fault has hit to the next success or, if none
// follows, to the end of the last wait. Unlike the wait of one call, it includes the command's own retries and pauses.
func longestStall(calls []Call) (longest time.Duration) {
	var since time.Time // zero unless the command is stalled
	for _, c := range calls {
		if c.Faulted && since.IsZero() {
			since = c.arrived
		}
		if c.succeeded() && !since.IsZero() {
			longest = max(longest, c.arrived.Sub(since))
			since = time.Time{}
		}
	}
	if since.IsZero() {
		return longest
	}

	// Only now do the ends of waits count: a hedged request can still be held after another has succeeded.
	for _, c := range calls {
		if !c.arrived.Before(since) {
			longest = max(longest, c.arrived.Add(c.held).Sub(since))
		}
	}
	return longest
}

// addNote adds a note, unless it has no details or repeats another.
func (r *Report) addNote(cause Cause, heading string, details ...string) {
	isSame := func(f *Finding) bool { return f.Cause == cause && f.heading == heading }
	repeats := slices.ContainsFunc(r.runNotes, isSame)
	if len(details) > 0 && !repeats {
		note := &Finding{Verdict: Note, Cause: cause, Runs: []*Run{}, Details: details, heading: heading}
		r.runNotes = append(r.runNotes, note)
	}
}

// rejectedFailover explains the last call that another Region rejected during the outage, or returns zero values.
// It ignores the errors that the command also gets without faults, and those that it has got past.
func (o *observation) rejectedFailover() (mistake.Mistake, *Call) {
	type outcome struct{ operation, err string }
	expected := map[outcome]bool{}
	for _, c := range o.baseline {
		expected[outcome{c.Operation, c.Error}] = true
	}
	first := slices.IndexFunc(o.calls, func(c Call) bool { return c.Faulted })
	servedLater := map[Use]bool{}
	for _, c := range slices.Backward(o.calls[first+1:]) {
		use := c.use()
		servedLater[use] = servedLater[use] || c.succeeded()
		rejected := c.Status != 0 && c.Status < http.StatusInternalServerError && c.Injected == "" && !c.forSTS
		if rejected && c.Region != o.fault.Region && !servedLater[use] && !expected[outcome{c.Operation, c.Error}] {
			m := o.rejection(c).ExplainFailover()
			m.Evidence = fmt.Sprintf("%s went to %s: %s.", use, c.Region, c.Error)
			return m, &c
		}
	}
	return mistake.Mistake{}, nil
}

// rejection describes a rejected call. A missing replica can look like a missing alias or, to Decrypt, like a
// denial, so it consults the keys themselves.
func (o *observation) rejection(c Call) mistake.Rejection {
	r := mistake.Rejection{Key: cmp.Or(c.Key, c.impliedKey), Region: c.Region, Error: c.Error}
	r.DeniedBy = policy.DeniedBy(c.Message)
	for _, m := range o.keys {
		named := m.KeyID == c.resource() || slices.Contains(m.Own.Aliases, c.resource())
		if m.Region != o.fault.Region || !named {
			continue
		}
		r.WorksIn = m.Region
		if !slices.ContainsFunc(o.keys.family(m.key()), func(other member) bool { return other.Region == c.Region }) {
			r.Key, r.Error = m.KeyID, kmsapi.NotFoundException
		}
	}
	return r
}

// missingFailover names the calls whose last failure no call to another Region has followed, or returns the zero
// value. The title has the latest, but prefers any other to a likely health probe.
func (o *observation) missingFailover() mistake.Mistake {
	tried := lastElsewhere(o.calls, o.fault.Region, func(Call) bool { return true })
	var work, probes []Use
	seen := map[Use]bool{}
	for i, c := range slices.Backward(o.calls) {
		if !c.Faulted || seen[c.use()] || tried(c) > i {
			continue
		}
		seen[c.use()] = true
		if c.mutating() || (c.cryptographic() && c.resource() != "") {
			work = append(work, c.use())
		} else {
			probes = append(probes, c.use())
		}
	}
	stayed := slices.Concat(work, probes)
	if len(stayed) == 0 {
		return mistake.Mistake{}
	}
	m := mistake.NoFailover(stayed[0].Operation, o.fault.Region)
	m.Evidence = "Failed, and sent nowhere else: " + strings.Join(useLines(stayed), ", ") + "."
	return m
}

func (c Call) use() Use { return Use{Operation: c.Operation, Key: c.resource()} }

// lastElsewhere returns a function that finds the last selected call outside a Region that can stand in for a given
// one, and returns its index or -1. It has the same operation, and either the same key or one that the command never
// names in that Region.
func lastElsewhere(calls []Call, region string, selected func(Call) bool) func(Call) int {
	inRegion := map[Use]bool{}
	for _, c := range calls {
		inRegion[c.use()] = inRegion[c.use()] || c.Region == region
	}
	position := map[Use]int{} // from 1
	for i, c := range calls {
		switch {
		case c.Region == region || !selected(c):
		case inRegion[c.use()]:
			position[c.use()] = i + 1
		default:
			position[Use{Operation: c.Operation}] = i + 1
		}
	}
	return func(c Call) int { return max(position[c.use()], position[Use{Operation: c.Operation}]) - 1 }
}

// waits describes, for each operation, how long its calls have waited for a silent Region.
func waits(calls []Call) (lines []string) {
	held := map[string]map[string]time.Duration{} // by operation and call
	for i, c := range calls {
		if c.held == 0 {
			continue
		}
		if held[c.Operation] == nil {
			held[c.Operation] = map[string]time.Duration{}
		}
		held[c.Operation][cmp.Or(c.invocationID, strconv.Itoa(i))] += c.held
	}
	for _, operation := range slices.Sorted(maps.Keys(held)) {
		times := slices.Collect(maps.Values(held[operation]))
		lines = append(lines, fmt.Sprintf("%s waited up to %.1f s per call, in %s.",
			operation, slices.Max(times).Seconds(), view.Count(len(times), "call")))
	}
	return lines
}

// sdkAdvice returns the settings with which the command's SDK handles silence or closed connections, or "".
func sdkAdvice(f Fault, calls []Call) string {
	i := slices.IndexFunc(calls, func(c Call) bool { return c.Faulted })
	switch {
	case i < 0:
	case f.Kind == SilentRegion:
		return mistake.ForSDK(calls[i].sdk).Timeout
	case f.Mode != "":
		return mistake.ForSDK(calls[i].sdk).ClosedConnection
	}
	return ""
}
