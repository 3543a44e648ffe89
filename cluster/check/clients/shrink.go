package clients

import (
	"fmt"
	"slices"
	"time"

	"github.com/anishathalye/porcupine"
)

// Limits of a counterexample.
const (
	shrinkTimeout = 10 * time.Second
	maxExample    = 12 // requests
)

// shrink minimizes a history that is not linearizable. It makes only removals that cannot introduce a
// false violation: a suffix and a prefix that are cut when no request is in flight, and requests that
// changed nothing. Writes in the middle stay, because reads of their values would look invalid.
func (s search) shrink(all []*step, f failure) []*step {
	fails := func(from state, part []*step) bool {
		_, result := s.run(from, part)
		return result == porcupine.Illegal
	}
	steps := all[f.start:f.end]
	bounds := splitPoints(steps, 1)
	n := countWhile(bounds[:len(bounds)-1], func(end int) bool { return !fails(f.from, steps[:end]) })
	steps = steps[:bounds[n]]

	starts := bounds[1:max(n, 1)]
	after := func(start int) state { return s.unknownState(all[:f.start+start]) }
	if n := countWhile(starts, func(start int) bool { return fails(after(start), steps[start:]) }); n > 0 {
		f.from = after(starts[n-1])
		steps = steps[starts[n-1]:]
	}
	return dropReads(steps, func(part []*step) bool { return fails(f.from, part) })
}

// dropReads removes steps that changed nothing, in chunks of decreasing size (delta debugging), as
// long as the history still fails.
func dropReads(steps []*step, fails func([]*step) bool) []*step {
	for size := max(1, len(steps)/2); size > 0; size /= 2 {
		for i := 0; i < len(steps); {
			part := slices.Clone(steps[:i])
			for j, s := range steps[i:] {
				if j >= size || s.changes() {
					part = append(part, s)
				}
			}
			if len(part) < len(steps) && fails(part) {
				steps = part
				continue
			}
			i += size
		}
	}
	return steps
}

// reportFailure reports a violation that no two requests show on their own.
func (f *findings) reportFailure(o *object, steps []*step) {
	last := lastObservation(steps)
	text := "no order of them explains why " + o.showStep(last, last.need != 0)
	showsBoth := last.need != 0 && last.read != nil && last.read.value != ""
	if showsBoth { // either the key state or the description may be the wrong one
		text += " and " + o.showRead(last.read)
	}
	if write := lastWriteBefore(steps, last); write != nil {
		text += " after " + o.showStep(write, last.need != 0)
	}
	wrong := last
	if slices.ContainsFunc(steps, func(s *step) bool { return s.req != last.req && !s.changes() }) {
		wrong = nil // the violation needs that other read too, so either may be wrong
	}
	if len(steps) > maxExample {
		text += fmt.Sprintf(" (the last %d of %d calls are shown)", maxExample, len(steps))
		steps = steps[len(steps)-maxExample:]
	}
	f.reportSteps(o.checker(), notLinearizable(o, text), append(slices.Clone(steps), last, wrong)...)
}

// lastObservation returns the last step whose response shows something. Scheduled work and gaps, which can follow
// it, have no response to explain.
func lastObservation(steps []*step) *step {
	for _, s := range slices.Backward(steps) {
		if s.need != 0 || s.read != nil {
			return s
		}
	}
	return steps[len(steps)-1]
}

// lastWriteBefore returns the last acknowledged write that ended before read began, and changed what it
// reads: the key state or the register. It returns nil if there is none.
func lastWriteBefore(steps []*step, read *step) *step {
	for _, s := range slices.Backward(steps) {
		writes := s.write != nil
		if read.need != 0 {
			writes = s.effect != noEffect
		}
		if writes && !s.optional && !s.gap && s.end < read.start {
			return s
		}
	}
	return nil
}
