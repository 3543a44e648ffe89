package raftlog_test

import (
	"cmp"
	"errors"
	"io"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/meridian-kms/meridian/eventlog/logtest"
	"github.com/meridian-kms/meridian/eventlog/raftlog"
	"github.com/meridian-kms/meridian/region/peer/network/memnet"
)

// awaitNotification waits for a commit notification. No virtual time passes, so Raft's timer cannot stand in for it.
func awaitNotification() { synctest.Wait() }

// appendArgs describes an AppendEntries request for the entries from prev+1 to last, all of the given term.
type appendArgs struct{ term, prev, prevTerm, last, commit uint64 }

// request builds the request. prevTerm defaults to term.
func (l *fakeLeader) request(a appendArgs) *raft.AppendEntriesRequest {
	req := &raft.AppendEntriesRequest{RPCHeader: l.header, Term: a.term, PrevLogEntry: a.prev}
	req.PrevLogTerm, req.LeaderCommitIndex = cmp.Or(a.prevTerm, a.term), a.commit
	for i := a.prev + 1; i <= a.last; i++ {
		req.Entries = append(req.Entries, &raft.Log{Index: i, Term: a.term, Data: logtest.AddTo(a.term, "a")})
	}
	return req
}

func openPipeline(t *testing.T, from raft.Transport, to raft.ServerAddress) raft.AppendPipeline {
	t.Helper()
	p, err := from.AppendEntriesPipeline("n2", to)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { p.Close() })
	return p
}

func sendPipelined(t *testing.T, p raft.AppendPipeline, req *raft.AppendEntriesRequest) {
	t.Helper()
	if _, err := p.AppendEntries(req, new(raft.AppendEntriesResponse)); err != nil {
		t.Fatal(err)
	}
	synctest.Wait()
}

// notifyFixture has two real nodes. The test sets the sender's term and commit index by sending it entries, and
// acts as its replication goroutine. A pipeline thus stays open in states that Raft leaves within microseconds.
type notifyFixture struct {
	t         *testing.T
	sender    *fakeLeader
	follower  *fakeLeader
	transport raft.Transport
}

func withNotifyFixture(t *testing.T, test func(*testing.T, notifyFixture)) {
	synctest.Test(t, func(t *testing.T) {
		f := notifyFixture{t: t, sender: newFakeLeader(t), follower: newFakeLeader(t)}
		f.transport = f.sender.log.Notifying(f.follower.from.(raftlog.Transport))
		test(t, f)
	})
}

// replicate sends the follower the entries through a new pipeline.
func (f notifyFixture) replicate(a appendArgs) {
	f.t.Helper()
	p := openPipeline(f.t, f.transport, f.follower.to)
	synctest.Wait()
	sendPipelined(f.t, p, f.follower.request(a))
}

// commit makes the sender commit a log whose entries, up to a.last, are all of a.term.
func (f notifyFixture) commit(a appendArgs) {
	f.t.Helper()
	a.commit = a.last
	f.sender.entries(a)
	awaitNotification()
}

func (f notifyFixture) wantApplied(want uint64) {
	f.t.Helper()
	if got := f.follower.state.Applied().Index; got != want {
		f.t.Errorf("the follower has applied index %d, want %d", got, want)
	}
}

func TestNotifyOnlyOfCommittedEntries(t *testing.T) {
	withNotifyFixture(t, func(_ *testing.T, f notifyFixture) {
		f.replicate(appendArgs{term: 2, last: 5})
		f.commit(appendArgs{term: 2, last: 3})
		f.wantApplied(3)
	})
}

func TestNotifyOfCommitThatOvertookRequest(t *testing.T) {
	withNotifyFixture(t, func(_ *testing.T, f notifyFixture) {
		f.commit(appendArgs{term: 2, last: 5})
		f.replicate(appendArgs{term: 2, last: 5})
		awaitNotification()
		f.wantApplied(5)
	})
}

func TestNotifyOfEntriesSentBeforePipeline(t *testing.T) {
	withNotifyFixture(t, func(t *testing.T, f notifyFixture) {
		heartbeat := &raft.AppendEntriesRequest{RPCHeader: f.follower.header, Term: 2}
		for _, req := range []*raft.AppendEntriesRequest{f.follower.request(appendArgs{term: 2, last: 5}), heartbeat} {
			if err := f.transport.AppendEntries("n2", f.follower.to, req, new(raft.AppendEntriesResponse)); err != nil {
				t.Fatal(err)
			}
		}
		f.commit(appendArgs{term: 2, last: 5})
		openPipeline(t, f.transport, f.follower.to)
		awaitNotification()
		f.wantApplied(5)
	})
}

// The successor commits other entries at the same indexes, and the follower has not heard of it.
func TestNotifyFromDeposedLeader(t *testing.T) {
	withNotifyFixture(t, func(_ *testing.T, f notifyFixture) {
		f.sender.entries(appendArgs{term: 2, last: 5})
		f.replicate(appendArgs{term: 2, last: 5})
		f.commit(appendArgs{term: 3, last: 5})
		f.wantApplied(0)
	})
}

func TestNotifyFollowerWithConflictingTail(t *testing.T) {
	withNotifyFixture(t, func(_ *testing.T, f notifyFixture) {
		f.follower.entries(appendArgs{term: 2, last: 8})
		f.replicate(appendArgs{term: 3, prev: 4, last: 6}) // rejected, because the follower's entry 4 is of term 2
		f.commit(appendArgs{term: 3, last: 6})
		f.wantApplied(0)
	})
}

// The follower keeps its conflicting entries after the snapshot, and must not apply them.
func TestNotifyDuringSnapshot(t *testing.T) {
	for name, lastSent := range map[string]uint64{"within the snapshot": 4, "at its end": 5, "beyond it": 7} {
		t.Run(name, func(t *testing.T) {
			withNotifyFixture(t, func(_ *testing.T, f notifyFixture) {
				f.follower.entries(appendArgs{term: 2, last: 12})
				f.follower.restoreTime = time.Second
				var installing sync.WaitGroup
				installing.Go(f.follower.snapshot)
				synctest.Wait()

				f.replicate(appendArgs{term: 3, prev: lastSent, last: lastSent})
				f.commit(appendArgs{term: 3, last: 8})
				installing.Wait()
				synctest.Wait()
				f.wantApplied(5)
			})
		})
	}
}

// A follower of an earlier release knows nothing of notifications. This one is the bare library, which would
// commit its own conflicting entries if a commit index exceeded the entries sent.
func TestNotifyUnmodifiedFollower(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := memnet.New()
		from, _ := transport(t, network)
		to, _ := transport(t, network)
		config := raft.DefaultConfig()
		config.LocalID = "n2"
		config.LogOutput = io.Discard
		store := raft.NewInmemStore()
		follower, err := raft.NewRaft(config, new(raft.MockFSM), store, store, raft.NewInmemSnapshotStore(), to)
		if err != nil {
			t.Fatal(err)
		}
		defer follower.Shutdown()

		// The follower has eight entries of term 2, of which the leader of term 3 shares four.
		sender := newFakeLeader(t)
		sendPipelined(t, openPipeline(t, from, to.LocalAddr()), sender.request(appendArgs{term: 2, last: 8}))
		sender.entries(appendArgs{term: 2, last: 4})
		shared := sender.request(appendArgs{term: 2, last: 4})
		shared.Term = 3
		sendPipelined(t, openPipeline(t, sender.log.Notifying(from), to.LocalAddr()), shared)

		sender.entries(appendArgs{term: 3, prev: 4, prevTerm: 2, last: 8, commit: 8})
		awaitNotification()
		if got := follower.CommitIndex(); got != 4 {
			t.Errorf("the follower's commit index is %d, want 4", got)
		}
	})
}

func TestBacklogPostponesPipelineOnce(t *testing.T) {
	withNotifyFixture(t, func(t *testing.T, f notifyFixture) {
		f.commit(appendArgs{term: 2, last: raftlog.MaxAppendEntries + 1})
		_, err := f.transport.AppendEntriesPipeline("n2", f.follower.to)
		if want := raft.ErrPipelineReplicationNotSupported; !errors.Is(err, want) {
			t.Fatalf("opening the first pipeline returned %v, want %v", err, want)
		}
		openPipeline(t, f.transport, f.follower.to)
	})
}

func TestBacklogPostponesPipelineAgainAfterAbsence(t *testing.T) {
	withNotifyFixture(t, func(t *testing.T, f notifyFixture) {
		f.commit(appendArgs{term: 2, last: raftlog.MaxAppendEntries + 1})
		for range 2 {
			_, err := f.transport.AppendEntriesPipeline("n2", f.follower.to)
			if want := raft.ErrPipelineReplicationNotSupported; !errors.Is(err, want) {
				t.Fatalf("opening a pipeline returned %v, want %v", err, want)
			}
			err = f.transport.AppendEntries("n2", "nowhere", f.follower.request(appendArgs{term: 2, last: 1}), new(raft.AppendEntriesResponse))
			if err == nil {
				t.Fatal("a request to an unknown address succeeded")
			}
		}
	})
}

// Each successor commits entries of its own, and must notify the followers through its new pipelines.
func TestNotifyAcrossLeadershipTransfer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		servers, _ := startPipelined(t)
		for want := uint64(1); want <= 5; want++ {
			leader := leaderOf(t, servers)
			appendTo(t, leader, 1)
			synctest.Wait()
			if err := leader.log.Transfer(t.Context()); err != nil {
				t.Fatal(err)
			}
			awaitNotification()

			commit := leaderOf(t, servers).log.Stats().Commit
			for i, s := range servers {
				if got := logtest.Count(s.state, "a"); got != want {
					t.Errorf("node %d has applied %d writes, want %d", i, got, want)
				}
				if got := s.log.Stats().Commit; got != commit {
					t.Errorf("node %d has the commit index %d, want the leader's, %d", i, got, commit)
				}
			}
		}
	})
}

func leaderOf(t *testing.T, servers []*server) *server {
	t.Helper()
	i := slices.IndexFunc(servers, func(s *server) bool { return s.log.Leadership().Leader })
	if i < 0 {
		t.Fatal("no node is the leader")
	}
	return servers[i]
}
