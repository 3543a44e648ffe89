package chaos

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/meridian-kms/meridian/cluster/check/clients"
	"github.com/meridian-kms/meridian/internal/wake"
)

// This file decides when a fault that is due begins, and accounts for those that did not run.

// maxOvertime is how long the load continues after Options.For, at most, for faults that had to wait.
const maxOvertime = 2 * time.Minute

// turnPollInterval is the delay between two checks of the nemesis's queue.
const turnPollInterval = 50 * time.Millisecond

// A turn is the place of a due fault in the nemesis's queue.
type turn struct {
	fault    Fault
	blockers []*turn       // the earlier faults that must end first; nil once the fault has begun
	delayed  bool          // it had blockers
	over     chan struct{} // closed when the turn leaves the queue
}

// A Missed is a fault that was due, but never began.
type Missed struct {
	Fault  Fault  `json:"fault"`
	Text   string `json:"text"`
	Reason string `json:"reason"`
}

// locksOf returns the names of the locks that a fault holds while it is active.
func (n *nemesis) locksOf(f Fault) []string {
	switch {
	case f.Kind == Lag: // each restores the profile that it found
		return []string{string(Lag)}
	case f.spec().Degrades:
		return []string{string(f.Kind) + " " + regionOf(f.Places[0])}
	case n.simulation != nil && !f.spec().Exclusive: // only the network
		return nil
	}
	return f.regions()
}

// conflict reports whether two faults must take turns.
func (n *nemesis) conflict(a, b Fault) bool {
	sharesLocks := func(f Fault) bool { return n.asWritten && !f.spec().Exclusive && f.Kind != Lag }
	if sharesLocks(a) && sharesLocks(b) {
		return false
	}
	held := n.locksOf(a)
	return slices.ContainsFunc(n.locksOf(b), func(name string) bool { return slices.Contains(held, name) })
}

// enqueue adds a fault that is due to the queue. The caller must pass the result to takeTurn.
func (n *nemesis) enqueue(f Fault) *turn {
	n.mu.Lock()
	defer n.mu.Unlock()
	t := &turn{fault: f, over: make(chan struct{})}
	for _, earlier := range n.queue {
		if n.conflict(earlier.fault, f) {
			t.blockers = append(t.blockers, earlier)
			t.delayed = true
		}
	}
	n.queue = append(n.queue, t)
	n.due++
	return t
}

// takeTurn applies a fault once its blockers have ended. If ctx ends first, the result is empty.
func (n *nemesis) takeTurn(ctx context.Context, t *turn) Applied {
	defer n.dequeue(t)
	reason := "the load had ended"
	for _, blocker := range t.blockers {
		if ctx.Err() == nil {
			reason = "it was still waiting for the end of " + blocker.fault.String()
		}
		<-blocker.over
	}

	missed := ctx.Err() != nil
	n.mu.Lock()
	t.blockers = nil
	if missed {
		n.missed = append(n.missed, Missed{Fault: t.fault, Text: t.fault.String(), Reason: reason})
	}
	n.mu.Unlock()
	if missed {
		return Applied{}
	}
	return n.apply(ctx, t.fault)
}

func (n *nemesis) dequeue(t *turn) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.queue = slices.DeleteFunc(n.queue, func(other *turn) bool { return other == t })
	close(t.over)
}

// awaitSchedule returns when a load of the given length, during which s is played, may end. That is later if a fault
// is still waiting then, or would have been over if it had not waited.
func (n *nemesis) awaitSchedule(ctx context.Context, s Schedule, length time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, length+maxOvertime)
	defer cancel()
	wake.Sleep(ctx, length)
	for n.countDue() < len(s) && ctx.Err() == nil { // on a busy machine, play can be behind
		wake.Sleep(ctx, turnPollInterval)
	}

	n.mu.Lock()
	owed := slices.DeleteFunc(slices.Clone(n.queue), func(t *turn) bool {
		wouldBeOver := t.delayed && t.fault.At+t.fault.For <= length
		return t.blockers == nil && !wouldBeOver
	})
	n.mu.Unlock()
	if len(owed) > 0 && ctx.Err() == nil {
		n.progress.print(n.rec.Now(), "the load continues for the faults that had to wait for their turn")
	}
	for _, t := range owed {
		select {
		case <-t.over:
		case <-ctx.Done():
		}
	}
}

func (n *nemesis) countDue() int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.due
}

// hasNodeFault reports whether a fault of the Region's nodes is active or waiting.
func (n *nemesis) hasNodeFault(region string) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.ContainsFunc(n.queue, func(t *turn) bool { return slices.Contains(t.fault.regions(), region) })
}

// isAdvancing reports whether a clock advance is in progress.
func (n *nemesis) isAdvancing() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.ContainsFunc(n.queue, func(t *turn) bool { return t.fault.Kind == Clock })
}

// checkSchedule returns the verdict "schedule", which names each fault that failed or never began. If required is set,
// such a fault makes it undecided. It also names the incomplete clock advances.
func checkSchedule(applied []Applied, missed []Missed, required bool) clients.Verdict {
	v := clients.Verdict{Judge: "schedule", Unit: "faults"}
	for _, a := range applied {
		if a.Error != "" {
			v.Notes = append(v.Notes, fmt.Sprintf("failed: %s %s: %s", a.Fault.At, a.Text, a.Error))
			continue
		}
		v.Checked++
		switch {
		case a.isIncompleteAdvance():
			v.Notes = append(v.Notes, fmt.Sprintf("incomplete: %s %s: %s", a.Fault.At, a.Text, a.Late))
		case required && a.Late != "":
			v.Notes = append(v.Notes, fmt.Sprintf("late or incomplete: %s %s: %s", a.Fault.At, a.Text, a.Late))
		}
	}
	for _, m := range missed {
		v.Notes = append(v.Notes, fmt.Sprintf("never began: %s %s: %s", m.Fault.At, m.Text, m.Reason))
	}

	due := len(applied) + len(missed)
	switch {
	case due == 0:
		v.Notes = []string{"skipped: no fault was due"}
	case required && v.Checked < due:
		v.Undecided = fmt.Sprintf("%d of the schedule's %d faults did not run as written", due-v.Checked, due)
	}
	return v
}
