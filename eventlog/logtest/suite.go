package logtest

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/keyengine/rows"
)

// Cluster is a three-node Raft group under test. Its state machines must use the Counters domain.
type Cluster interface {
	Nodes() []Node
	// Isolate partitions node i from the others. If it was the leader, they elect a new one.
	Isolate(i int)
	// Heal removes all network partitions.
	Heal()
	// Close closes every log and state machine. It must tolerate logs that are already closed.
	Close()
}

// Node is one server of a Cluster.
type Node struct {
	Log   eventlog.Log
	State State
}

// State is a state machine whose rows a test can read.
type State interface {
	eventlog.StateMachine
	rows.Reader
}

// Run runs the eventlog.Log conformance suite. It calls open inside a testing/synctest bubble for
// each test; the returned cluster must have a leader or elect one unaided.
func Run(t *testing.T, open func(t *testing.T) Cluster) {
	for _, c := range []struct {
		name string
		run  func(t *testing.T, c Cluster)
	}{
		{"append applies locally and replicates", appendApplies},
		{"concurrent appends get gapless sequence numbers", denseSeqs},
		{"follower rejects appends", followerRejects},
		{"record from another term is rejected on all nodes", staleRejected},
		{"empty entry is rejected", emptyRejected},
		{"all nodes agree on the leader", leaderKnown},
		{"leadership transfer starts a new term", transfer},
		{"a new leader has every acknowledged record", takeover},
		{"an isolated leader acknowledges nothing", isolatedLeader},
		{"partitioned node catches up", catchUp},
		{"watch reports changes and closes", watch},
		{"closed log returns ErrClosed", closedLog},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cluster := open(t)
				defer cluster.Close()
				c.run(t, cluster)
			})
		})
	}
}

// waitTimeout limits how long the suite waits for a condition, in virtual time.
const waitTimeout = 30 * time.Second

// eventually polls ok until it returns true, and fails the test after waitTimeout.
func eventually(t *testing.T, what string, ok func() bool) {
	t.Helper()
	for end := time.Now().Add(waitTimeout); !ok(); time.Sleep(5 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("waiting for %s: timed out after %v", what, waitTimeout)
		}
	}
}

// leader waits until a node that is not excluded becomes leader, and returns its index.
func leader(t *testing.T, c Cluster, excluded ...int) int {
	t.Helper()
	found := -1
	eventually(t, "a leader", func() bool {
		for i, n := range c.Nodes() {
			out := false
			for _, w := range excluded {
				out = out || w == i
			}
			if !out && n.Log.Leadership().Leader {
				found = i
				return true
			}
		}
		return false
	})
	return found
}

// add increments a counter through node i and fails the test on error.
func add(t *testing.T, c Cluster, i int, name string) eventlog.Position {
	t.Helper()
	n := c.Nodes()[i]
	at, err := n.Log.Append(t.Context(), AddTo(n.Log.Leadership().Term, name))
	if err != nil {
		t.Fatalf("append on node %d: %v", i, err)
	}
	return at
}

func countOn(c Cluster, i int, name string) uint64 { return Count(c.Nodes()[i].State, name) }

func appendApplies(t *testing.T, c Cluster) {
	l := leader(t, c)
	for want := uint64(1); want <= 20; want++ {
		at := add(t, c, l, "a")
		if at.Seq != want || countOn(c, l, "a") != want {
			t.Fatalf("append %d: position %+v, leader's counter %d", want, at, countOn(c, l, "a"))
		}
		if got := c.Nodes()[l].State.Applied(); got.Seq != at.Seq || got.Index < at.Index {
			t.Fatalf("applied %+v after an append at %+v", got, at)
		}
	}
	for i := range c.Nodes() {
		eventually(t, fmt.Sprintf("counter on node %d", i), func() bool { return countOn(c, i, "a") == 20 })
	}
}

// denseSeqs checks that n concurrent appends get the sequence numbers 1 to n, without gaps or
// duplicates.
func denseSeqs(t *testing.T, c Cluster) {
	l := leader(t, c)
	node := c.Nodes()[l]
	term := node.Log.Leadership().Term
	const n = 64
	seqs := make(chan uint64, n)
	var group sync.WaitGroup
	for range n {
		group.Go(func() {
			at, err := node.Log.Append(context.Background(), AddTo(term, "a"))
			if err != nil {
				t.Errorf("append: %v", err)
			}
			seqs <- at.Seq
		})
	}
	group.Wait()
	seen := map[uint64]bool{}
	for range n {
		seen[<-seqs] = true
	}
	for seq := uint64(1); seq <= n; seq++ {
		if !seen[seq] {
			t.Errorf("no append got seq %d", seq)
		}
	}
}

func followerRejects(t *testing.T, c Cluster) {
	l := leader(t, c)
	term := c.Nodes()[l].Log.Leadership().Term
	for i, n := range c.Nodes() {
		if i == l {
			continue
		}
		if _, err := n.Log.Append(t.Context(), AddTo(term, "a")); !errors.Is(err, eventlog.ErrNotLeader) {
			t.Errorf("append on follower %d: %v", i, err)
		}
		if err := n.Log.VerifyLeader(t.Context()); !errors.Is(err, eventlog.ErrNotLeader) {
			t.Errorf("verify leader on follower %d: %v", i, err)
		}
		if err := n.Log.Transfer(t.Context()); !errors.Is(err, eventlog.ErrNotLeader) {
			t.Errorf("transfer on follower %d: %v", i, err)
		}
	}
	if at := add(t, c, l, "b"); at.Seq != 1 || countOn(c, l, "a") != 0 {
		t.Errorf("after rejected appends: seq %d, counter %d; want 1, 0", at.Seq, countOn(c, l, "a"))
	}
}

func staleRejected(t *testing.T, c Cluster) {
	l := leader(t, c)
	n := c.Nodes()[l]
	term := n.Log.Leadership().Term
	add(t, c, l, "a")
	for _, wrong := range []uint64{term - 1, term + 1} {
		at, err := n.Log.Append(t.Context(), AddTo(wrong, "a"))
		if !errors.Is(err, eventlog.ErrStale) || at.Seq != 1 {
			t.Errorf("append of a term %d record in term %d: %+v, %v; want ErrStale", wrong, term, at, err)
		}
	}
	if at := add(t, c, l, "a"); at.Seq != 2 {
		t.Errorf("next record has seq %d", at.Seq)
	}
	for i := range c.Nodes() {
		eventually(t, "the second record", func() bool { return c.Nodes()[i].State.Applied().Seq == 2 })
		if got := countOn(c, i, "a"); got != 2 {
			t.Errorf("node %d: counter = %d, want 2", i, got)
		}
	}
}

func emptyRejected(t *testing.T, c Cluster) {
	l := leader(t, c)
	if _, err := c.Nodes()[l].Log.Append(t.Context(), nil); err == nil {
		t.Error("Append accepted an empty entry")
	}
	if at := add(t, c, l, "a"); at.Seq != 1 {
		t.Errorf("next record has seq %d", at.Seq)
	}
}

func leaderKnown(t *testing.T, c Cluster) {
	l := leader(t, c)
	want := c.Nodes()[l].Log.Leadership()
	if want.ID == "" || want.Addr == "" || want.Term == 0 {
		t.Fatalf("leader reports incomplete leadership %+v", want)
	}
	for i, n := range c.Nodes() {
		eventually(t, fmt.Sprintf("node %d to know the leader", i), func() bool {
			got := n.Log.Leadership()
			return got.ID == want.ID && got.Addr == want.Addr && got.Leader == (i == l)
		})
	}
	if err := c.Nodes()[l].Log.VerifyLeader(t.Context()); err != nil {
		t.Errorf("verify leader: %v", err)
	}
}

func transfer(t *testing.T, c Cluster) {
	l := leader(t, c)
	oldTerm := c.Nodes()[l].Log.Leadership().Term
	add(t, c, l, "a")
	if err := c.Nodes()[l].Log.Transfer(t.Context()); err != nil {
		t.Fatalf("transfer: %v", err)
	}
	next := leader(t, c, l)
	if newTerm := c.Nodes()[next].Log.Leadership().Term; newTerm <= oldTerm {
		t.Errorf("term after transfer = %d, want more than %d", newTerm, oldTerm)
	}
	if at := add(t, c, next, "a"); at.Seq != 2 || countOn(c, next, "a") != 2 {
		t.Errorf("after the transfer: seq %d, counter %d", at.Seq, countOn(c, next, "a"))
	}
}

func takeover(t *testing.T, c Cluster) {
	l := leader(t, c)
	for range 10 {
		add(t, c, l, "a")
	}
	c.Isolate(l)
	next := leader(t, c, l)
	if got := countOn(c, next, "a"); got != 10 {
		t.Errorf("new leader has applied %d of 10 acknowledged records", got)
	}
}

func isolatedLeader(t *testing.T, c Cluster) {
	l := leader(t, c)
	add(t, c, l, "a")
	old := c.Nodes()[l]
	c.Isolate(l)
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	_, err := old.Log.Append(ctx, AddTo(old.Log.Leadership().Term, "a"))
	if !errors.Is(err, eventlog.ErrUnknown) && !errors.Is(err, eventlog.ErrNotLeader) {
		t.Errorf("append: %v", err)
	}
	if err := old.Log.VerifyLeader(ctx); err == nil {
		t.Error("VerifyLeader succeeded on a partitioned node")
	}
	next := leader(t, c, l)
	add(t, c, next, "b")
	c.Heal()
	eventually(t, "the old leader to follow", func() bool { return countOn(c, l, "b") == 1 })
	if old.Log.Leadership().Leader {
		t.Error("old leader still reports leadership after the partition healed")
	}
}

func catchUp(t *testing.T, c Cluster) {
	l := leader(t, c)
	isolated := (l + 1) % len(c.Nodes())
	c.Isolate(isolated)
	for range 30 {
		add(t, c, leader(t, c, isolated), "a")
	}
	if got := countOn(c, isolated, "a"); got != 0 {
		t.Errorf("partitioned node's counter = %d, want 0", got)
	}
	c.Heal()
	eventually(t, "the partitioned node to catch up", func() bool { return countOn(c, isolated, "a") == 30 })
}

// watch checks that a Watch channel first delivers the current leadership, then reports a transfer,
// and closes when the log does.
func watch(t *testing.T, c Cluster) {
	oldLeader := leader(t, c)
	node := c.Nodes()[oldLeader]
	updates := node.Log.Watch()
	if got := <-updates; got != node.Log.Leadership() {
		t.Errorf("first watched value = %+v, want %+v", got, node.Log.Leadership())
	}
	if err := node.Log.Transfer(t.Context()); err != nil {
		t.Fatalf("transfer: %v", err)
	}
	newLeader := leader(t, c, oldLeader)
	want := c.Nodes()[newLeader].Log.Leadership().ID
	eventually(t, "the watcher to see the new leader", func() bool {
		select {
		case got := <-updates:
			return !got.Leader && got.ID == want
		default:
			return false
		}
	})
	if err := node.Log.Close(); err != nil {
		t.Fatalf("close: %v", err)
	}
	eventually(t, "the watch channel to close", func() bool {
		select {
		case _, more := <-updates:
			return !more
		default:
			return false
		}
	})
}

func closedLog(t *testing.T, c Cluster) {
	l := leader(t, c)
	n := c.Nodes()[l]
	term := n.Log.Leadership().Term
	for range 2 {
		if err := n.Log.Close(); err != nil {
			t.Errorf("close: %v", err)
		}
	}
	if _, err := n.Log.Append(t.Context(), AddTo(term, "a")); !errors.Is(err, eventlog.ErrClosed) {
		t.Errorf("append: %v", err)
	}
	if err := n.Log.VerifyLeader(t.Context()); !errors.Is(err, eventlog.ErrClosed) {
		t.Errorf("verify leader: %v", err)
	}
	if got := n.Log.Leadership(); got.Leader {
		t.Errorf("leadership %+v", got)
	}
	if _, more := <-n.Log.Watch(); more {
		t.Error("watch channel is open after Close")
	}
}
