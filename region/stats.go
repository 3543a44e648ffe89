package region

import (
	"math"
	"time"
)

// Round describes one group commit: a batch of commands executed together and appended as one log
// record.
type Round struct {
	Commands int           // commands taken from the queue
	Appended int           // commands in the log record; 0 if nothing was appended
	Took     time.Duration // time to decide, append and apply the batch
	Err      error         // non-nil if the append failed or its outcome is unknown
}

// UnknownStaleness is the staleness of a node that has never caught up with a leader.
const UnknownStaleness time.Duration = math.MaxInt64

// Stats is a snapshot of this node's health and queue sizes.
type Stats struct {
	Ready          bool          // has caught up with a leader since startup
	Staleness      time.Duration // upper bound on the age of the applied state, or Never
	Life           uint64
	Queued         int    // commands in the proposer's queue; 0 on a follower
	Throttled      uint64 // commands rejected because the queue was full
	UnreportedKeys int    // keys with usage not yet reported to the leader
	Materials      int    // unwrapped key materials in the cache
}

// Stats returns this node's current statistics.
func (r *Region) Stats() Stats {
	s := Stats{
		Ready:          r.Ready(),
		Staleness:      r.staleness(),
		Life:           r.life(),
		Throttled:      r.throttled.Load(),
		UnreportedKeys: r.usage.count(),
		Materials:      r.materials.size(),
	}
	if p := r.proposer.Load(); p != nil {
		s.Queued = len(p.queue)
	}
	return s
}

func (b *usageBuffer) count() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.newest)
}

func (c *materialCache) size() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.count
}
