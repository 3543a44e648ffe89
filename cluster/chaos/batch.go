package chaos

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"
)

// This file begins the faults that are due.

// faultPollInterval is the delay between two checks of whether a fault is over.
const faultPollInterval = 50 * time.Millisecond

// A Missed is a fault that was due, but never began.
type Missed struct {
	Fault  Fault  `json:"fault"`
	Text   string `json:"text"`
	Reason string `json:"reason"`
}

// A dueFault is a fault from its start time until it has been undone.
type dueFault struct {
	Fault
	over chan struct{}
}

// A faultBatch is a group of faults that begin together. They all get their roles first, and then take effect in order.
// Otherwise the kill of a leader could come first, and a fault of a follower would wait for the election.
type faultBatch struct {
	faults []*dueFault
	// overruns holds the earlier faults that are still active, and that the rule does not let these overlap. A
	// schedule cannot rule them out, because it does not say how long a restart or a replacement takes.
	overruns []*dueFault
}

// groupBatches divides the faults of one moment into those that hit the nodes of a Region together.
func groupBatches(faults Schedule) (groups []Schedule) {
	for _, f := range faults {
		conflicts := func(other Fault) bool { return ClusterOverlaps(other, f) != "" }
		i := slices.IndexFunc(groups, func(group Schedule) bool {
			return slices.ContainsFunc(group, f.sharesRegion) && !slices.ContainsFunc(group, conflicts)
		})
		if i < 0 {
			groups = append(groups, Schedule{f})
		} else {
			groups[i] = append(groups[i], f)
		}
	}
	return groups
}

// admit registers faults that are due together. The caller must pass the result to injectBatch.
func (n *nemesis) admit(rule OverlapRule, faults ...Fault) (s faultBatch) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, earlier := range n.due {
		if slices.ContainsFunc(faults, func(f Fault) bool { return rule(earlier.Fault, f) != "" }) {
			s.overruns = append(s.overruns, earlier)
		}
	}
	for _, f := range faults {
		s.faults = append(s.faults, &dueFault{f, make(chan struct{})})
	}
	n.due = append(n.due, s.faults...)
	return s
}

// injectBatch injects the faults of a batch, and returns their results once all have been undone. The results are empty
// if ctx ends before they begin.
func (n *nemesis) injectBatch(ctx context.Context, b faultBatch) []Applied {
	results := make([]Applied, len(b.faults))
	reason, displaced := "the load had ended", ""
	for _, earlier := range b.overruns {
		if ctx.Err() == nil {
			reason = "it was still waiting for the end of " + earlier.String()
			n.progress.print(n.rec.Now(), fmt.Sprintf("delayed: %s, until the end of %s", b.faults[0], earlier))
		}
		if earlier.For == 0 || earlier.scheduledEnd() > b.faults[0].At { // it is not scheduled to end first
			const text = "it cannot overlap %s %s, which was not over yet: start it later"
			displaced = fmt.Sprintf(text, earlier.At, earlier)
		}
		<-earlier.over
	}
	if ctx.Err() != nil {
		for _, f := range b.faults {
			n.retire(f, Missed{Fault: f.Fault, Text: f.String(), Reason: reason})
		}
		return results
	}

	var injectors []*injector
	for _, f := range b.faults {
		injectors = append(injectors, n.newInjector(ctx, f.Fault))
	}
	var wg sync.WaitGroup
	for i, inj := range injectors {
		inj.result.TimingNote = displaced
		wg.Go(func() {
			results[i] = inj.run()
			n.retire(b.faults[i])
		})
		if inj.result.Fault.takesEffectAtOnce() {
			<-inj.inEffect
		}
	}
	wg.Wait()
	return results
}

// takesEffectAtOnce reports whether the fault takes effect in one quick step.
func (f Fault) takesEffectAtOnce() bool {
	return f.stopsProcess() || f.Kind == Isolate || f.spec().Network != ""
}

func (n *nemesis) retire(f *dueFault, missed ...Missed) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.due = slices.DeleteFunc(n.due, func(other *dueFault) bool { return other == f })
	n.missed = append(n.missed, missed...)
	close(f.over)
}

// isDue reports whether a matching fault is active or delayed.
func (n *nemesis) isDue(match func(Fault) bool) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.ContainsFunc(n.due, func(f *dueFault) bool { return match(f.Fault) })
}

// hasNodeFault reports whether a fault of the Region's nodes is active or delayed.
func (n *nemesis) hasNodeFault(region string) bool {
	return n.isDue(func(f Fault) bool { return slices.Contains(f.regions(), region) })
}

// isAdvancing reports whether a clock advance is in progress.
func (n *nemesis) isAdvancing() bool { return n.isDue(func(f Fault) bool { return f.Kind == Clock }) }
