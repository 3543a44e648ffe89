package survival

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/chaos"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/internal/shrink"
)

// Shrunk is the result of a search for the fewest faults that fail the program.
type Shrunk struct {
	Faults  []string `json:"faults"` // lines of a schedule
	Runs    int      `json:"runs"`
	Problem string   `json:"problem,omitempty"` // why the faults may not be the fewest
}

// shrink looks for the fewest faults with which a failed program still fails, by rerunning it with
// subsets. It stores them in r.Shrunk and in the reproduction command. If the program fails without any
// fault, the verdict becomes Inconclusive instead.
func (r *Report) shrink(o *Options, rerun func(chaos.Schedule) (*Report, error)) {
	result := &Shrunk{Faults: []string{}}
	r.Shrunk = result
	tries := &shrinkRuns{options: o, rerun: rerun, result: result, failed: map[string]bool{}}
	o.Note("shrinking %s; each try reruns the command", view.Count(len(r.Faults), "fault"))
	var noFaults []chaos.Fault
	if tries.fails(noFaults) {
		r.Problem = "the program also fails without faults"
		r.conclude(o)
		return
	}
	fewest := r.fewestFaults(tries.fails)
	// If no subset failed, fewest is the whole schedule, which may not have been rerun yet.
	if !tries.fails(fewest) {
		result.Problem = cmp.Or(result.Problem, "the failure did not recur, even with all faults")
	}
	var flags []string
	for _, f := range fewest.Separated(chaos.ProgramOverlaps) { // as they ran, and as --fault accepts them
		line := f.At.String() + " " + f.String()
		result.Faults = append(result.Faults, line)
		flags = append(flags, "--fault", line)
	}
	r.Reproduce = o.commandLine(flags)
}

// forReruns returns the options under which the faults of r, given as a schedule, can fail the program as they
// did in r. It may lengthen the deciding fault.
func (r *Report) forReruns(o Options) Options {
	o.MinLength = max(o.MinLength, r.end+runAfterFaults) // a service must get as far, even without faults
	if o.Schedule != nil {
		return o
	}
	if r.failure.reason == stillWaiting { // a rerun's request may arrive later in the silence
		r.failure.deciding.fault.For += busyPause
	}
	// Generated faults can exceed For, and only they need no --hang-limit to fail a client that waits.
	var length time.Duration
	for _, i := range r.Faults {
		length = max(length, i.fault.At+i.fault.For)
	}
	if length >= o.For {
		o.For = length.Truncate(time.Second) + time.Second
		o.Flags = slices.Concat(o.Flags, []string{"--for", o.For.String()})
	}
	if r.failure.reason == stillWaiting && o.HangLimit == 0 {
		o.HangLimit = o.hangLimit()
		o.Flags = slices.Concat(o.Flags, []string{"--hang-limit", o.HangLimit.String()})
	}
	return o
}

// shrinkRuns reruns a failed program with subsets of its faults.
type shrinkRuns struct {
	options *Options
	rerun   func(chaos.Schedule) (*Report, error)
	result  *Shrunk         // gets the number of runs, and the problem that ended the search, if any
	failed  map[string]bool // results by schedule, since a run takes long
}

// fails reports whether the program fails with the given faults. Once a rerun could not be completed, there
// are no more, and it reports false for every schedule that was not tried.
func (t *shrinkRuns) fails(faults []chaos.Fault) bool {
	schedule := append(chaos.Schedule{}, faults...)
	if failed, tried := t.failed[schedule.String()]; tried {
		return failed
	}
	if t.result.Problem != "" {
		return false
	}
	again, err := t.rerun(schedule)
	t.result.Runs++
	switch {
	case err != nil:
		t.result.Problem = "a rerun could not be completed: " + err.Error()
	case again.Problem == interrupted:
		t.result.Problem = "the search was interrupted"
	default:
		t.failed[schedule.String()] = again.failure.text != ""
		result := cmp.Or(again.failure.text, "no failure")
		t.options.Note("rerun with %s: %s", view.Count(len(schedule), "fault"), result)
	}
	return t.failed[schedule.String()]
}

// fewestFaults first tries the deciding fault alone, because that usually suffices.
func (r *Report) fewestFaults(fails func([]chaos.Fault) bool) chaos.Schedule {
	if i := r.failure.deciding; i != nil && fails(chaos.Schedule{i.fault.Fault}) {
		return chaos.Schedule{i.fault.Fault}
	}
	var all chaos.Schedule
	for _, i := range r.Faults {
		all = append(all, i.fault.Fault)
	}
	slices.SortStableFunc(all, func(a, b chaos.Fault) int { return cmp.Compare(a.At, b.At) })
	return shrink.List(all, fails)
}

func (s *Shrunk) text() string {
	text := view.Count(len(s.Faults), "fault") + " after " + view.Count(s.Runs, "rerun")
	if s.Problem != "" {
		text += ", but " + s.Problem
	}
	return strings.Join(append([]string{text}, s.Faults...), "\n")
}
