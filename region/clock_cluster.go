package region

import (
	"context"

	"github.com/meridian-kms/meridian/keyengine"
)

// An advance of the clock is first stored for the whole cluster, and then logged in each Region. A Region that is
// stopped, paused or leaderless misses the second step. If it went on at its old time, the advance would later cut
// short every waiting period that had begun meanwhile.
//
// No message is sure to reach such a Region before a request does, so each request and each command reads the
// cluster's offset. A read uses the higher of the two offsets, and a command is dated only after the advance is logged.

// refreshClusterOffset reads the cluster's clock offset, and returns the highest one seen, in milliseconds.
func (st *state) refreshClusterOffset() int64 {
	if st.ClusterOffset == nil {
		return 0
	}
	offset := min(st.ClusterOffset(), keyengine.MaxClockOffset)
	for {
		seen := st.clusterOffset.Load()
		if offset <= seen || st.clusterOffset.CompareAndSwap(seen, offset) {
			return max(offset, seen)
		}
	}
}

// clockOffset returns how far Region time is ahead of the nodes' clocks, in milliseconds. It includes an advance that
// the Region has yet to log.
func (st *state) clockOffset() int64 { return max(st.view().ClockOffset(), st.clusterOffset.Load()) }

// Now returns the Region time in Unix milliseconds.
func (st *state) Now() int64 { return st.clock.nowWith(st.clockOffset(), st.Store.Time()) }

// missedAdvance returns the command that raises the Region's logged offset to the cluster's, or nil if it is not lower.
func (st *state) missedAdvance() *proposal {
	offset := st.refreshClusterOffset()
	if offset == 0 || offset <= st.view().ClockOffset() {
		return nil
	}
	command := keyengine.AdvanceClock{Offset: offset}
	return &proposal{command: command, facts: st.systemFacts(), done: make(chan outcome, 1)}
}

// logMissedAdvances makes the leader of an idle Region catch up with the cluster's clock, until ctx is done. It leaves
// a new offset alone for one interval, in which `clock advance` normally logs the step together with its target.
func (r *Region) logMissedAdvances(ctx context.Context) {
	offset := r.refreshClusterOffset()
	for ctx.Err() == nil {
		if offset > r.view().ClockOffset() {
			_ = r.AdvanceClock(ctx, offset) // repeated in the next round
		}
		offset = r.refreshClusterOffset()
		sleepUntilTick(ctx, schedulerInterval)
	}
}
