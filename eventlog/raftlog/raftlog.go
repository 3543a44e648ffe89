package raftlog

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/meridian-kms/meridian/eventlog"
)

var _ eventlog.Log = (*Log)(nil)

// ErrLostDisk is what Open returns where a log should be and is not. The node cannot go on under
// its id; it has to be replaced.
var ErrLostDisk = errors.New("raft log is lost")

// MaxEntry bounds an entry in bytes.
const MaxEntry = 8 << 20

const (
	maxInFlight = 256 // appends; a thousand at once have been seen to cost a leader its lease
	// maxVerifying is below half of the room in Raft's verifyCh (api.go), through which each question goes twice. If that is full, heartbeats wait.
	maxVerifying   = 24
	enqueueTimeout = time.Second
	drainTimeout   = 2 * time.Second
	barrierPause   = 50 * time.Millisecond
)

// Log is eventlog.Log on Raft. Its methods may be called from any goroutine.
type Log struct {
	cfg      Config
	raft     *raft.Raft
	stores   *stores
	leader   eventlog.Announcer
	observer *raft.Observer
	nudge    chan raft.Observation // one waits at most: each look sees everything
	slots    chan struct{}         // of appends in flight
	asking   chan struct{}         // likewise of questions whether this node leads
	tallies  *tallies
	applied  atomic.Pointer[[]Member] // the membership, as of the newest entry that changed it and was applied since Open

	ctx      context.Context // ends when Close begins
	cancel   context.CancelFunc
	followed chan struct{} // closed when follow has returned
	ended    chan struct{} // closed when Raft has
	once     sync.Once

	calls gate // of this Log
	beats gate // of the leader, which the transport's goroutines answer
}

// gate lets calls in until it is closed.
type gate struct {
	mu     sync.Mutex
	closed bool
	inside sync.WaitGroup
}

func (g *gate) enter() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.closed {
		return false
	}
	g.inside.Add(1)
	return true
}

func (g *gate) leave() { g.inside.Done() }

// close lets no more calls in, and closes left when the last one has left.
func (g *gate) close() (left <-chan struct{}) {
	g.mu.Lock()
	g.closed = true
	g.mu.Unlock()
	out := make(chan struct{})
	go func() {
		g.inside.Wait()
		close(out)
	}()
	return out
}

// Open starts this node's part of the log. The state machine comes back with at least the newest
// snapshot in it, and is fed from there on.
func Open(cfg Config) (*Log, error) {
	if err := cfg.fill(); err != nil {
		return nil, fmt.Errorf("open log: %w", err)
	}
	st, err := openStores(&cfg)
	if err != nil {
		return nil, fmt.Errorf("open log: %w", err)
	}
	l := &Log{
		cfg: cfg, stores: st, nudge: make(chan raft.Observation, 1), slots: make(chan struct{}, maxInFlight),
		asking: make(chan struct{}, maxVerifying), followed: make(chan struct{}), ended: make(chan struct{}), tallies: new(tallies),
	}
	l.ctx, l.cancel = context.WithCancel(context.Background())
	if err := l.start(&cfg); err != nil {
		l.cancel()
		return nil, fmt.Errorf("open log: %w", errors.Join(err, st.close()))
	}
	return l, nil
}

func (l *Log) start(cfg *Config) error {
	if err := l.stores.prepare(cfg); err != nil {
		return err
	}
	if err := l.stores.restore(cfg.StateMachine); err != nil {
		return err
	}
	if err := l.stores.join(); err != nil { // the node may have been killed when it had just got a snapshot
		return err
	}
	state := machine{cfg.StateMachine, l.stores.guard, l.tallies, &l.applied, l.stores.snapshots.reached, l.stores.join}
	transport := trimmed{quiet{gated{cfg.Transport, &l.beats}, cfg.Timeouts.Commit}, make(chan raft.RPC)}
	r, err := raft.NewRaft(cfg.raft(), state, l.stores.log, l.stores.guard, l.stores.snapshots, transport)
	if err != nil {
		return fmt.Errorf("start raft: %w", err)
	}
	l.raft = r
	go transport.pass(l.stores, l.ended)
	l.observer = raft.NewObserver(l.nudge, false, func(o *raft.Observation) bool {
		l.tallies.observe(o)
		switch o.Data.(type) {
		case raft.LeaderObservation, raft.RaftState:
			return true
		}
		return false
	})
	r.RegisterObserver(l.observer)
	go l.follow()
	if l.calls.enter() {
		go l.shorten(cfg.Logger)
	}
	if l.alone(cfg.ID) {
		go l.Campaign()
	}
	return nil
}

// Append implements eventlog.Log.
func (l *Log) Append(ctx context.Context, entry []byte) (eventlog.Position, error) {
	if len(entry) == 0 || len(entry) > MaxEntry {
		return eventlog.Position{}, fmt.Errorf("append: entry of %d bytes", len(entry))
	}
	select {
	case l.slots <- struct{}{}:
		defer func() { <-l.slots }()
	case <-ctx.Done(): // nothing was sent yet, which is what ErrNotLeader stands for
		return eventlog.Position{}, fmt.Errorf("append: %w: %w", eventlog.ErrNotLeader, context.Cause(ctx))
	case <-l.ctx.Done():
		return eventlog.Position{}, fmt.Errorf("append: %w", eventlog.ErrClosed)
	}
	var f raft.ApplyFuture
	err := l.await(ctx, func() raft.Future {
		f = l.raft.Apply(entry, enqueueTimeout)
		return f
	})
	if err != nil {
		return eventlog.Position{}, fmt.Errorf("append: %w", appendError(err))
	}
	a := f.Response().(applied)
	if a.err != nil {
		return a.position, fmt.Errorf("append: %w", a.err)
	}
	return a.position, nil
}

// appendError sorts Raft's errors by what they say about the entry. What is not known to be safe is
// unknown.
func appendError(err error) error {
	switch {
	case errors.Is(err, eventlog.ErrClosed):
		return err
	case errors.Is(err, raft.ErrNotLeader), errors.Is(err, raft.ErrEnqueueTimeout),
		errors.Is(err, raft.ErrLeadershipTransferInProgress):
		return fmt.Errorf("%w: %w", eventlog.ErrNotLeader, err)
	default:
		return fmt.Errorf("%w: %w", eventlog.ErrUnknown, err)
	}
}

// VerifyLeader implements eventlog.Log.
func (l *Log) VerifyLeader(ctx context.Context) error {
	select {
	case l.asking <- struct{}{}:
	case <-ctx.Done():
		return fmt.Errorf("verify leader: %w", context.Cause(ctx))
	case <-l.ctx.Done():
		return fmt.Errorf("verify leader: %w", eventlog.ErrClosed)
	}
	err := l.await(ctx, func() raft.Future {
		defer func() { <-l.asking }() // when Raft has answered, which may be after the caller has left
		answer := l.raft.VerifyLeader()
		_ = answer.Error() // await reads it again
		return answer
	})
	if err != nil {
		return fmt.Errorf("verify leader: %w", leaderError(err))
	}
	return nil
}

// Transfer implements eventlog.Log.
func (l *Log) Transfer(ctx context.Context) error {
	if l.raft.State() != raft.Leader {
		return fmt.Errorf("transfer leadership: %w", eventlog.ErrNotLeader)
	}
	if err := l.await(ctx, func() raft.Future { return l.raft.LeadershipTransfer() }); err != nil {
		return fmt.Errorf("transfer leadership: %w", err)
	}
	return nil
}

func leaderError(err error) error {
	if errors.Is(err, raft.ErrNotLeader) || errors.Is(err, raft.ErrLeadershipLost) {
		return fmt.Errorf("%w: %w", eventlog.ErrNotLeader, err)
	}
	return err
}

// await makes a call of Raft and waits for its end, or for the context's.
func (l *Log) await(ctx context.Context, call func() raft.Future) error {
	if !l.calls.enter() {
		return eventlog.ErrClosed
	}
	done := make(chan error, 1)
	go func() {
		defer l.calls.leave()
		done <- call().Error()
	}()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// Close implements eventlog.Log. Calls that wait are given a short time to end by themselves: Raft
// forgets to answer some of those that it holds when it is shut down.
func (l *Log) Close() error {
	var err error
	l.once.Do(func() {
		drained := l.calls.close()
		l.cancel()
		select {
		case <-drained:
		case <-time.After(drainTimeout):
		}
		<-l.followed
		l.raft.DeregisterObserver(l.observer)
		ended := l.raft.Shutdown()
		err = errors.Join(l.cfg.Transport.Close(), ended.Error()) // Raft waits for what it sends
		close(l.ended)
		<-l.beats.close()
		err = errors.Join(err, l.stores.close())
		l.leader.Close()
	})
	if err != nil {
		return fmt.Errorf("close log: %w", err)
	}
	return nil
}
