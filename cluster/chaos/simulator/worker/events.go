package main

import (
	"context"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/view/timeline"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/node"
)

// An event is an entry of a Region's event log, and the simulated time at which it was first applied. The event's
// own time is no substitute, because Region time jumps, and can lag after an election.
type event struct {
	*timeline.Entry
	at time.Time
}

// readEvents reads the event logs of all Regions.
func (sim *simulation) readEvents() error {
	ctx, cancel := context.WithTimeout(sim.t.Context(), time.Minute)
	defer cancel()
	return sim.c.Client().Events(ctx, sim.job.Trial.Regions, adminapi.EventQuery{}, func(e *timeline.Entry) error {
		sim.mu.Lock()
		defer sim.mu.Unlock()
		sim.events = append(sim.events, event{new(*e), sim.applied[e.Region].of(e.Seq)})
		return nil
	})
}

// applyTimes holds the time at which the first node of a Region applied each log record.
type applyTimes struct {
	life  uint64      // the Region's recovery epoch
	times []time.Time // by sequence number, from 1
}

// add notes that a node in the given life of the Region has applied all records up to seq.
func (a *applyTimes) add(life, seq uint64, now time.Time) {
	// A new life uses the numbers of the discarded records again. It begins with the snapshot that ends at seq or,
	// if it is empty, with record seq.
	if life > a.life && seq > 0 {
		a.life = life
		a.times = a.times[:min(seq-1, uint64(len(a.times)))]
	}
	for uint64(len(a.times)) < seq {
		a.times = append(a.times, now)
	}
}

// of returns the time of a log record that a node has served. Its hook may not have run yet.
func (a *applyTimes) of(seq uint64) time.Time {
	a.add(a.life, seq, time.Now())
	return a.times[seq-1]
}

// observeApplies returns the OnApply hook of a node that is about to start. The hook ignores the goroutines that
// outlive a crash, because what they apply is not on the node's disk.
func (sim *simulation) observeApplies(c *node.Config) func(seq uint64) {
	sim.mu.Lock()
	defer sim.mu.Unlock()
	if sim.applied[c.Region.Name] == nil {
		sim.applied[c.Region.Name] = &applyTimes{}
	}
	crashes := sim.crashes[c.Node.Name]
	return func(seq uint64) {
		sim.mu.Lock()
		defer sim.mu.Unlock()
		if sim.crashes[c.Node.Name] == crashes {
			sim.applied[c.Region.Name].add(c.Region.Life, seq, time.Now())
		}
	}
}
