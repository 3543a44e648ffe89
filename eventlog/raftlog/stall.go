package raftlog

import (
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// How long the leader's disk may stall before the leader makes way for another. Applying entries gets
// longer, because it also takes processor time and does not hold up the followers' reads.
const (
	writeStallTimeout = 2 * time.Second
	applyStallTimeout = 5 * time.Second
	stallPollInterval = 10 * time.Millisecond
)

// A stallDetector tracks whether a disk operation is overdue.
type stallDetector struct {
	log     *slog.Logger // may be nil
	overdue atomic.Int32
	closed  atomic.Bool // Raft is shutting down
}

// watch counts the disk as stalled from timeout until done is called.
func (d *stallDetector) watch(op string, timeout time.Duration) (done func()) {
	timer := time.AfterFunc(timeout, func() {
		first := d.overdue.Add(1) == 1
		if first && d.log != nil {
			d.log.Warn("disk is stalled; this node will not lead until it responds", "op", op, "after", timeout)
		}
	})
	return func() {
		if !timer.Stop() {
			d.overdue.Add(-1)
		}
	}
}

func (d *stallDetector) stalled() bool { return d.overdue.Load() > 0 }

// wait blocks while the disk is stalled, unless Raft is shutting down.
func (d *stallDetector) wait() {
	for d.stalled() && !d.closed.Load() {
		time.Sleep(stallPollInterval)
	}
}

// stallTransport delays a leader's AppendEntries RPCs, heartbeats included, while its disk is stalled.
//
// A stalled write blocks Raft's main loop, so the leader can neither commit, nor renew read leases, nor
// step down. Other goroutines send its heartbeats, which would keep the healthy majority from electing
// a successor. To the followers, the delay looks like a slow network, so it cannot affect safety.
type stallTransport struct {
	Transport
	wait func()
}

// AppendEntries implements raft.Transport.
func (t stallTransport) AppendEntries(
	id raft.ServerID, to raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse,
) error {
	t.wait()
	return t.Transport.AppendEntries(id, to, args, resp)
}

// AppendEntriesPipeline implements raft.Transport.
func (t stallTransport) AppendEntriesPipeline(id raft.ServerID, to raft.ServerAddress) (raft.AppendPipeline, error) {
	p, err := t.Transport.AppendEntriesPipeline(id, to)
	if err != nil {
		return nil, err
	}
	return stallPipeline{p, t.wait}, nil
}

type stallPipeline struct {
	raft.AppendPipeline
	wait func()
}

// AppendEntries implements raft.AppendPipeline.
func (p stallPipeline) AppendEntries(
	args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse,
) (raft.AppendFuture, error) {
	p.wait()
	return p.AppendPipeline.AppendEntries(args, resp)
}
