package raftlog_test

import (
	"bytes"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"

	"github.com/meridian-kms/meridian/eventlog"
)

// TestReplayAfterSnapshot checks that disaster recovery reads exactly the history of a follower that has received
// a snapshot at index 5 and term 3.
func TestReplayAfterSnapshot(t *testing.T) {
	// The follower got uncommitted entries of term 2 from the leader of term 4, which missed term 3.
	staleTailOfLaterTerm := func(l *fakeLeader) {
		l.entries(appendArgs{term: 2, last: 5})
		l.entries(appendArgs{term: 4, prev: 5, prevTerm: 2, last: 12})
		l.sendSnapshot(snapshotArgs{leaderTerm: 5, stateIndex: 5})
	}
	for name, c := range map[string]struct {
		send func(*fakeLeader)
		want eventlog.Position
	}{
		"the snapshot ends with entries that the state lacks": {
			func(l *fakeLeader) {
				l.sendSnapshot(snapshotArgs{leaderTerm: 3, stateIndex: 3})
				l.entries(appendArgs{term: 3, prev: 5, prevTerm: 3, last: 8, commit: 5})
			},
			eventlog.Position{Index: 8, Term: 3, Seq: 3},
		},
		"and no entries follow": {
			func(l *fakeLeader) { l.sendSnapshot(snapshotArgs{leaderTerm: 3, stateIndex: 3}) },
			eventlog.Position{Index: 5, Term: 3},
		},
		"stale tail of an earlier term": {
			func(l *fakeLeader) { l.entries(appendArgs{term: 2, last: 12}); l.snapshot() },
			eventlog.Position{Index: 5, Term: 3},
		},
		"stale tail of a later term": {
			staleTailOfLaterTerm,
			eventlog.Position{Index: 5, Term: 3},
		},
		"stale tail that the leader has overwritten": {
			func(l *fakeLeader) {
				staleTailOfLaterTerm(l)
				l.entries(appendArgs{term: 5, prev: 5, prevTerm: 3, last: 7, commit: 5})
			},
			eventlog.Position{Index: 7, Term: 5, Seq: 2},
		},
		"stopped before the conflicting entry was deleted": {
			func(l *fakeLeader) { l.snapshot(); l.store(&raft.Log{Index: 5, Term: 2}, &raft.Log{Index: 6, Term: 4}) },
			eventlog.Position{Index: 5, Term: 3},
		},
		"stale tail that an older release kept": {
			func(l *fakeLeader) { l.snapshot(); l.store(&raft.Log{Index: 6, Term: 2}) },
			eventlog.Position{Index: 5, Term: 3},
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := newFakeLeader(t)
				c.send(l)
				synctest.Wait()
				state := memoryState(t)
				if err := l.log.Replay(state); err != nil || state.Applied() != c.want {
					t.Errorf("the replay ended at %+v, want %+v: %v", state.Applied(), c.want, err)
				}
			})
		})
	}
}

// store writes entries to the follower's log without involving Raft.
func (l *fakeLeader) store(entries ...*raft.Log) {
	l.t.Helper()
	if err := l.log.StoreEntries(entries); err != nil {
		l.t.Fatal(err)
	}
}

type snapshotArgs struct{ leaderTerm, stateIndex uint64 }

// sendSnapshot installs a snapshot at index 5 and term 3, whose state is at a.stateIndex.
func (l *fakeLeader) sendSnapshot(a snapshotArgs) {
	l.t.Helper()
	state := memoryState(l.t)
	state.Apply([]eventlog.Entry{{Index: a.stateIndex, Term: 3}})
	frozen, err := state.Snapshot()
	if err != nil {
		l.t.Fatal(err)
	}
	defer frozen.Release()
	var body bytes.Buffer
	size, err := frozen.WriteTo(&body)
	if err != nil {
		l.t.Fatal(err)
	}
	req := &raft.InstallSnapshotRequest{
		RPCHeader: l.header, SnapshotVersion: 1, Term: a.leaderTerm, LastLogIndex: 5, LastLogTerm: 3, Size: size,
		Configuration: raft.EncodeConfiguration(raft.Configuration{}),
	}
	var resp raft.InstallSnapshotResponse
	if err := l.from.InstallSnapshot("n2", l.to, req, &resp, &body); err != nil || !resp.Success {
		l.t.Errorf("follower rejected the snapshot: %v", err)
	}
}
