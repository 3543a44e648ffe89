package raftlog

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/meridian-kms/meridian/eventlog"
)

// How long the leader's disk may stall, at DefaultElectionTimeout, before the leader looks for a successor.
// Applying entries gets longer, because it also takes processor time and does not hold up the followers'
// reads.
const (
	writeStallTimeout = 2 * time.Second
	applyStallTimeout = 5 * time.Second
	stallPollInterval = 10 * time.Millisecond
)

// A stallDetector tracks whether a disk operation is overdue, and whether the leader makes way for
// another node because of it.
type stallDetector struct {
	log      *slog.Logger // may be nil
	timeouts Timeouts
	// replaceable reports whether this node leads, and the others could elect a successor. It may block.
	// If it is nil, the node never makes way.
	replaceable func() bool

	overdue    atomic.Int32              // operations that have exceeded their timeout
	yielding   atomic.Int32              // those of them for which the leader makes way
	applyStart atomic.Pointer[time.Time] // of the batch being applied, if any
	closed     atomic.Bool               // Raft is shutting down
}

// watch counts the disk as stalled from timeout until done is called.
func (d *stallDetector) watch(op string, timeout time.Duration) (done func()) {
	timeout = d.timeouts.scale(timeout)
	finished := make(chan struct{})
	timer := time.AfterFunc(timeout, func() {
		first := d.overdue.Add(1) == 1
		defer d.overdue.Add(-1)
		if first && d.log != nil {
			d.log.Warn("disk is stalled", "op", op, "after", timeout)
		}
		d.yieldUntil(finished)
	})
	return func() {
		timer.Stop()
		close(finished)
	}
}

// watchApply is watch for a batch of entries that the state machine applies.
func (d *stallDetector) watchApply() (done func()) {
	d.applyStart.Store(new(time.Now()))
	stop := d.watch("apply", applyStallTimeout)
	return func() {
		stop()
		d.applyStart.Store(nil)
	}
}

// yieldUntil makes way for another leader as soon as the other nodes could elect one, until the stalled
// operation has finished.
//
// If their disks are slow too, they cannot store their votes before an election times out. A leader that
// made way would then leave the Region without any, and even reads would stop.
func (d *stallDetector) yieldUntil(finished <-chan struct{}) {
	for d.replaceable == nil || !d.replaceable() {
		select {
		case <-finished:
			return
		case <-time.After(DefaultElectionTimeout):
		}
		if d.closed.Load() {
			return
		}
	}
	if d.log != nil {
		d.log.Warn("making way for a leader whose disk responds")
	}
	d.yielding.Add(1)
	defer d.yielding.Add(-1)
	<-finished
}

func (d *stallDetector) stalled() bool { return d.overdue.Load() > 0 }

// wait blocks while the leader makes way for another, unless Raft is shutting down.
func (d *stallDetector) wait() {
	for d.yielding.Load() > 0 && !d.closed.Load() {
		time.Sleep(stallPollInterval)
	}
}

// CheckDisk returns an error unless this node's disks are fast enough for it to take part in an election,
// and to lead. It makes an empty write to the Raft log.
func (l *Log) CheckDisk(ctx context.Context) error {
	g := l.stores.failStop
	if g.stalls.stalled() {
		return errors.New("the disk is stalled")
	}
	// A follower starts to apply an entry shortly after its leader, so an equally slow one is not yet overdue.
	start := g.stalls.applyStart.Load()
	if start != nil && time.Since(*start) > l.cfg.Timeouts.scale(applyStallTimeout)/2 {
		return errors.New("the state store is slow")
	}
	// An election takes four writes in a row, and times out after one to two election timeouts.
	limit := l.cfg.Timeouts.Election / 3
	ctx, cancel := context.WithTimeoutCause(ctx, limit, fmt.Errorf("a write takes more than %v", limit))
	defer cancel()
	if !l.checkingDisk.CompareAndSwap(false, true) {
		return errors.New("the write of the previous check has not finished")
	}
	if !l.calls.enter() {
		return eventlog.ErrClosed
	}
	written := make(chan error, 1)
	go func() {
		defer l.calls.leave()
		err := g.writeWithWatchdog("write entries", func() error { return g.logs.StoreLogs(nil) })
		l.checkingDisk.Store(false)
		written <- err
	}()
	select {
	case err := <-written:
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// replaceable reports whether this node leads, and the other voters with a fast disk form a majority.
func (l *Log) replaceable() bool {
	select {
	case <-l.started: // l.raft is set
	default:
		return false
	}
	if l.raft.State() != raft.Leader {
		return false
	}
	if l.cfg.CheckPeerDisk == nil {
		return true
	}
	ctx, cancel := context.WithTimeout(l.ctx, l.cfg.Timeouts.scale(rpcTimeout))
	defer cancel()
	members := l.resolveAddrs(l.voters())
	quorum := int32(len(members)/2 + 1)
	var fast atomic.Int32
	var checks sync.WaitGroup
	for _, m := range members {
		if m.ID == l.cfg.ID {
			continue
		}
		checks.Go(func() {
			if err := l.cfg.CheckPeerDisk(ctx, m.Addr); err != nil {
				return
			}
			if n := fast.Add(1); n == quorum {
				cancel() // the remaining voters cannot change the result
			}
		})
	}
	checks.Wait()
	return fast.Load() >= quorum
}

// stallTransport delays a leader's AppendEntries RPCs, heartbeats included, while it makes way for
// another leader because its disk is stalled.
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
