package survival

import (
	"cmp"
	"errors"
	"fmt"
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
	reruns := shrink.Reruns[chaos.Schedule]{Run: func(s chaos.Schedule) (failed bool, err error) {
		result.Runs++
		again, err := rerun(s)
		switch {
		case err != nil:
			return false, fmt.Errorf("a rerun could not be completed: %w", err)
		case again.Problem == interrupted:
			return false, errors.New("the search was interrupted")
		}
		o.Note("rerun with %s: %s", view.Count(len(s), "fault"), cmp.Or(again.failure.text, "no failure"))
		return again.failure.text != "", nil
	}}
	fails := func(faults []chaos.Fault) bool { return reruns.Fails(append(chaos.Schedule{}, faults...)) }

	o.Note("shrinking %s; each try reruns the command", view.Count(len(r.Faults), "fault"))
	if fails(nil) {
		r.Problem = "the program also fails without faults"
		r.conclude(o)
		return
	}
	fewest := r.fewestFaults(fails)
	if !fails(fewest) { // if no subset failed, fewest is the whole schedule, which may not have been rerun yet
		result.Problem = "the failure did not recur, even with all faults"
	}
	if reruns.Err != nil {
		result.Problem = reruns.Err.Error()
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
