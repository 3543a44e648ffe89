package memlog

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"

	"github.com/meridian-kms/meridian/eventlog"
)

var _ eventlog.Log = (*Log)(nil)

// Group is a fake Raft group. It is safe for concurrent use.
type Group struct {
	// Sem is the group's lock. It is a channel so that waiters block durably under synctest while a
	// state machine runs with the lock held.
	sem         chan struct{}
	nodes       []*Log
	log         []eventlog.Entry // committed entries; log[i] has index i+1
	lateCommits []eventlog.Entry // ambiguous appends that the next election commits
	term        uint64
	leader      int // index into nodes, or -1 if there is no leader
	next        []Outcome
	chaos       *rand.Rand
	rate        float64
}

// Log is one node of a Group. It implements eventlog.Log.
type Log struct {
	group       *Group
	index       int
	id          string
	machine     eventlog.StateMachine
	leader      eventlog.Announcer
	partitioned bool
	applyPaused bool // receives entries but does not apply them
	closed      bool
}

// New returns a leaderless group with one node per state machine. The nodes' IDs and addresses are
// n1, n2, and so on.
func New(machines ...eventlog.StateMachine) *Group {
	g := &Group{sem: make(chan struct{}, 1), leader: -1}
	for i, m := range machines {
		g.nodes = append(g.nodes, &Log{group: g, index: i, id: fmt.Sprintf("n%d", i+1), machine: m})
	}
	return g
}

// Node returns the log of node i, counting from 0.
func (g *Group) Node(i int) *Log { return g.nodes[i] }

func (g *Group) lock() (unlock func()) {
	g.sem <- struct{}{}
	return func() { <-g.sem }
}

// Leader returns the index of the true leader, or -1 if there is none. A partitioned node may still
// believe that it is the leader.
func (g *Group) Leader() int {
	defer g.lock()()
	return g.leader
}

// Committed returns a copy of the committed entries in log order.
func (g *Group) Committed() []eventlog.Entry {
	defer g.lock()()
	return slices.Clone(g.log)
}

// Elect starts a new term with node i as leader. It first commits any entries whose Append was told
// to commit late (see LateCommit). It panics if the node is closed, partitioned or paused by PauseApply.
func (g *Group) Elect(i int) {
	defer g.lock()()
	g.elect(i)
}

func (g *Group) elect(i int) {
	n := g.nodes[i]
	if n.closed || n.partitioned || n.applyPaused {
		panic(fmt.Sprintf("memlog: cannot elect %s: node is closed, partitioned or held", n.id))
	}
	g.depose()
	for _, e := range g.lateCommits {
		g.commit(e.Term, e.Data)
	}
	g.lateCommits = nil
	g.term++
	g.leader = i
	g.commit(g.term, nil)
	g.announceLeader()
}

// Depose leaves the group without a leader until the next Elect.
func (g *Group) Depose() {
	defer g.lock()()
	g.depose()
	g.announceLeader()
}

func (g *Group) depose() { g.leader = -1 }

// announceLeader publishes the current leader to every reachable node.
func (g *Group) announceLeader() {
	for i, n := range g.nodes {
		if n.partitioned || n.closed {
			continue
		}
		var l eventlog.Leadership
		if g.leader >= 0 {
			id := g.nodes[g.leader].id
			l = eventlog.Leadership{ID: id, Addr: id}
			if i == g.leader {
				l.Leader, l.Term = true, g.term
			}
		}
		n.leader.Announce(l)
	}
}

// Partition isolates node i from the others. A partitioned leader keeps reporting itself as leader
// until it is healed or tries to append. No successor is chosen until Elect is called.
func (g *Group) Partition(i int) {
	defer g.lock()()
	g.nodes[i].partitioned = true
	if g.leader == i {
		g.depose()
		g.announceLeader()
	}
}

// Heal reconnects node i, which learns the current leader and applies the entries it missed.
func (g *Group) Heal(i int) {
	defer g.lock()()
	g.nodes[i].partitioned = false
	g.catchUp(g.nodes[i])
	g.announceLeader()
}

// PauseApply stops node i from applying entries, simulating a lagging follower. It panics if i is the
// leader, which must apply an entry before Append returns.
func (g *Group) PauseApply(i int) {
	defer g.lock()()
	if g.leader == i {
		panic("memlog: Hold called on the leader")
	}
	g.nodes[i].applyPaused = true
}

// ResumeApply undoes PauseApply: node i applies its backlog of entries.
func (g *Group) ResumeApply(i int) {
	defer g.lock()()
	g.nodes[i].applyPaused = false
	g.catchUp(g.nodes[i])
}

// commit appends an entry, applies it on every available node and returns the leader's result.
func (g *Group) commit(term uint64, data []byte) (eventlog.Position, error) {
	e := eventlog.Entry{Index: uint64(len(g.log)) + 1, Term: term, Data: slices.Clone(data)}
	g.log = append(g.log, e)
	at := eventlog.Position{Term: term, Index: e.Index}
	var err error
	for i, n := range g.nodes {
		results := g.catchUp(n)
		if i == g.leader && len(results) > 0 {
			last := results[len(results)-1]
			at.Seq, err = last.Seq, last.Err
		}
	}
	return at, err
}

// catchUp applies log's backlog of committed entries, unless log is partitioned, closed or paused by PauseApply.
func (g *Group) catchUp(log *Log) []eventlog.Result {
	at := log.machine.Applied().Index
	if log.partitioned || log.applyPaused || log.closed || at >= uint64(len(g.log)) {
		return nil
	}
	return log.machine.Apply(slices.Clone(g.log[at:]))
}

// Append implements eventlog.Log.
func (log *Log) Append(ctx context.Context, entry []byte) (eventlog.Position, error) {
	if len(entry) == 0 {
		return eventlog.Position{}, fmt.Errorf("append: empty entry")
	}
	select {
	case log.group.sem <- struct{}{}:
		defer func() { <-log.group.sem }()
	case <-ctx.Done():
		return eventlog.Position{}, fmt.Errorf("append: %w: %w", eventlog.ErrNotLeader, context.Cause(ctx))
	}
	at, err := log.group.append(log, entry)
	if err != nil {
		return at, fmt.Errorf("append: %w", err)
	}
	return at, nil
}

func (g *Group) append(log *Log, entry []byte) (eventlog.Position, error) {
	switch {
	case log.closed:
		return eventlog.Position{}, eventlog.ErrClosed
	case log.partitioned && log.leader.Current().Leader: // a partitioned leader steps down; its entry never commits
		log.leader.Announce(eventlog.Leadership{})
		return eventlog.Position{}, eventlog.ErrUnknown
	case g.leader != log.index:
		return eventlog.Position{}, eventlog.ErrNotLeader
	}
	return g.applyOutcome(g.outcome(), entry)
}

// Leadership returns this node's current view of who leads. It implements eventlog.Log.
func (log *Log) Leadership() eventlog.Leadership { return log.leader.Current() }

// Watch returns a channel that reports leadership changes. It implements eventlog.Log.
func (log *Log) Watch() <-chan eventlog.Leadership { return log.leader.Watch() }

// VerifyLeader confirms that this node is still the leader. It implements eventlog.Log.
func (log *Log) VerifyLeader(ctx context.Context) error {
	if err := ctx.Err(); err != nil {
		return fmt.Errorf("verify leader: %w", err)
	}
	defer log.group.lock()()
	switch {
	case log.closed:
		return fmt.Errorf("verify leader: %w", eventlog.ErrClosed)
	case log.partitioned || log.group.leader != log.index:
		return fmt.Errorf("verify leader: %w", eventlog.ErrNotLeader)
	}
	return nil
}

// Term implements eventlog.Log. A partitioned leader keeps reporting the term in which it led,
// unaware of later elections.
func (log *Log) Term() uint64 {
	defer log.group.lock()()
	if l := log.leader.Current(); log.partitioned && l.Leader {
		return l.Term
	}
	return log.group.term
}

// Transfer implements eventlog.Log by electing the next available node.
func (log *Log) Transfer(ctx context.Context) error {
	if err := ctx.Err(); err != nil {
		return fmt.Errorf("transfer leadership: %w", err)
	}
	g := log.group
	defer g.lock()()
	switch {
	case log.closed:
		return fmt.Errorf("transfer leadership: %w", eventlog.ErrClosed)
	case g.leader != log.index:
		return fmt.Errorf("transfer leadership: %w", eventlog.ErrNotLeader)
	}
	for i := 1; i < len(g.nodes); i++ {
		to := (log.index + i) % len(g.nodes)
		if t := g.nodes[to]; !t.closed && !t.partitioned && !t.applyPaused {
			g.elect(to)
			return nil
		}
	}
	return fmt.Errorf("transfer leadership: no other node is available")
}

// Close implements eventlog.Log. Closing the leader leaves the group leaderless.
func (log *Log) Close() error {
	g := log.group
	defer g.lock()()
	if log.closed {
		return nil
	}
	log.closed = true
	log.leader.Close()
	if g.leader == log.index {
		g.depose()
		g.announceLeader()
	}
	return nil
}
