package raftlog_test

import (
	"errors"
	"io"
	"log/slog"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/hashicorp/raft"

	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/eventlog/logtest"
	"github.com/meridian-kms/meridian/eventlog/raftlog"
	"github.com/meridian-kms/meridian/region/peer/network/memnet"
	"github.com/meridian-kms/meridian/region/storage/statedb"
)

// TestAppendAfterSnapshot checks that a follower accepts the entries after its snapshot, regardless
// of its previous log and of retransmissions. Otherwise a Region that needs this follower for a
// quorum could never commit again.
func TestAppendAfterSnapshot(t *testing.T) {
	for name, before := range map[string]func(*fakeLeader){
		"duplicate entries": func(l *fakeLeader) {
			l.snapshot()
			l.entries(appendArgs{term: 3, prev: 5, prevTerm: 3, last: 8, commit: 5})
		},
		"duplicate snapshot": func(l *fakeLeader) {
			l.snapshot()
			l.entries(appendArgs{term: 3, prev: 5, prevTerm: 3, last: 8, commit: 5})
			l.snapshot()
		},
		"stale log longer than snapshot": func(l *fakeLeader) { l.entries(appendArgs{term: 2, last: 12}); l.snapshot() },
		"stale log as long as snapshot":  func(l *fakeLeader) { l.entries(appendArgs{term: 2, last: 5}); l.snapshot() },
		"stale entries are not committed": func(l *fakeLeader) {
			l.entries(appendArgs{term: 2, last: 12})
			l.snapshot()
			l.entries(appendArgs{term: 3, prev: 5, prevTerm: 3, last: 5, commit: 8})
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := newFakeLeader(t)
				before(l)
				l.entries(appendArgs{term: 3, prev: 5, prevTerm: 3, last: 8, commit: 8})
				synctest.Wait()
				if at := l.state.Applied(); at.Index != 8 || at.Term != 3 || at.Seq != 3 {
					t.Errorf("the follower is at %+v", at)
				}
				// As leader, it would replicate any stale entries left before index 6.
				if first, err := l.disk.FirstIndex(); err != nil || first != 6 {
					t.Errorf("follower's first index = %d, want 6: %v", first, err)
				}
			})
		})
	}
}

// TestDelayedSnapshotIsIgnored checks that a snapshot that a newer one has overtaken does not set the follower
// back, which would make Raft look for the entries between the two, and panic.
func TestDelayedSnapshotIsIgnored(t *testing.T) {
	for name, send := range map[string]func(*fakeLeader){
		"after the newer one": func(l *fakeLeader) {
			l.snapshot()
			l.snapshotAt(3)
		},
		"while the newer one is restored": func(l *fakeLeader) {
			l.restoreTime = time.Second
			var newer sync.WaitGroup
			newer.Go(l.snapshot)
			time.Sleep(time.Second / 2)
			l.snapshotAt(3)
			newer.Wait()
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := newFakeLeader(t)
				send(l)
				l.entries(appendArgs{term: 3, prev: 3, prevTerm: 3, last: 8, commit: 8}) // the sender of the older snapshot continues from there
				synctest.Wait()
				if at := l.state.Applied(); at.Index != 8 || at.Seq != 3 {
					t.Errorf("the follower is at %+v", at)
				}
			})
		})
	}
}

// TestAppendAfterIgnoredSnapshot checks that a follower accepts the entries after a snapshot that it did not
// need, even if it has compacted its log beyond that snapshot.
func TestAppendAfterIgnoredSnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newFakeLeader(t)
		l.entries(appendArgs{term: 3, last: 20, commit: 20})
		synctest.Wait()
		if err := l.log.Snapshot(t.Context()); err != nil {
			t.Fatal(err)
		}
		if first, err := l.disk.FirstIndex(); err != nil || first <= 5 {
			t.Fatalf("the log was not compacted: it begins at %d: %v", first, err)
		}
		l.snapshot()
		l.entries(appendArgs{term: 3, prev: 5, prevTerm: 3, last: 21, commit: 21})
		synctest.Wait()
		if at := l.state.Applied(); at.Index != 21 || at.Seq != 21 {
			t.Errorf("the follower is at %+v", at)
		}
	})
}

// Entries that were delayed on another connection arrive while the follower restores a snapshot that covers them.
func TestEntriesThatArriveDuringRestore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newFakeLeader(t)
		l.restoreTime = time.Second
		x := l.startSnapshot(eventlog.Position{Term: 3, Index: 5})
		x.last <- x.data[len(x.data)-1:]
		time.Sleep(time.Second / 2)

		delayed := l.request(appendArgs{term: 3, last: 2})
		founders := raft.Configuration{Servers: []raft.Server{{ID: "a", Address: "a"}, {ID: "b", Address: "b"}}}
		delayed.Entries[0].Type = raft.LogConfiguration
		delayed.Entries[0].Data = raft.EncodeConfiguration(founders)
		if err := l.from.AppendEntries("n2", l.to, delayed, new(raft.AppendEntriesResponse)); err != nil {
			t.Fatal(err)
		}
		if err := <-x.done; err != nil {
			t.Fatal(err)
		}
		l.entries(appendArgs{term: 3, prev: 5, prevTerm: 3, last: 6, commit: 6})

		if members, _ := l.log.Members(t.Context()); len(members) != 1 {
			t.Errorf("the follower has the members %v, want the snapshot's", members)
		}
		if first, _ := l.disk.FirstIndex(); first != 6 {
			t.Errorf("the log begins at %d, so it has a gap before entry 6", first)
		}
	})
}

// fakeLeader sends hand-built Raft RPCs to one real follower.
type fakeLeader struct {
	t      *testing.T
	from   raft.Transport
	to     raft.ServerAddress
	header raft.RPCHeader
	state  statedb.Store // the follower's state machine
	disk   logtest.Disk  // the follower's log store
	files  vfs.FS        // holds the follower's directory "snapshots"

	log         *raftlog.Log  // the follower
	restoreTime time.Duration // how long the follower takes to restore a snapshot
}

// slowRestore is a state machine whose Restore takes a given time.
type slowRestore struct {
	statedb.Store
	time *time.Duration
}

func (s slowRestore) Restore(r io.Reader) error {
	time.Sleep(*s.time)
	return s.Store.Restore(r)
}

func newFakeLeader(t *testing.T, changes ...func(*raftlog.Config)) *fakeLeader {
	return newLoggingFakeLeader(t, nil, changes...)
}

// newLoggingFakeLeader returns a leader whose follower logs to logger.
func newLoggingFakeLeader(t *testing.T, logger *slog.Logger, changes ...func(*raftlog.Config)) *fakeLeader {
	network := memnet.New()
	leader, _ := transport(t, network)
	follower, _ := loggingTransport(t, network, logger)
	l := &fakeLeader{t: t, from: leader, to: follower.LocalAddr(), state: memoryState(t)}
	l.header = raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte("n1"), Addr: []byte(leader.LocalAddr())}
	files := vfs.NewMem()
	disk, err1 := logtest.OpenDisk(files, "raft", true)
	snapshots, err2 := logtest.OpenSnapshots(files, "snapshots")
	if err := errors.Join(err1, err2); err != nil {
		t.Fatal(err)
	}
	l.disk, l.files = disk, files
	t.Cleanup(func() { disk.Close() })
	config := raftlog.Config{
		Stores: &raftlog.Stores{Log: disk, Stable: disk, Snapshots: snapshots},
		ID:     "n2", Addr: string(l.to), Transport: follower, Join: true, Fatal: func(err error) { t.Error(err) },
		StateMachine: slowRestore{l.state, &l.restoreTime},
		Snapshots:    raftlog.Snapshots{Trailing: 10},
		Logger:       logger,
	}
	for _, change := range changes {
		change(&config)
	}
	log, err := raftlog.Open(config)
	if err != nil {
		t.Fatal(err)
	}
	l.log = log
	t.Cleanup(func() { log.Close() })
	return l
}

// entries sends an AppendEntries RPC and expects success.
func (l *fakeLeader) entries(a appendArgs) {
	l.t.Helper()
	req := l.request(a)
	req.PrevLogTerm = a.prevTerm // even if zero, as in a heartbeat
	var resp raft.AppendEntriesResponse
	if err := l.from.AppendEntries("n2", l.to, req, &resp); err != nil || !resp.Success {
		l.t.Errorf("follower rejected the entries after index %d: %v", a.prev, err)
	}
}

// snapshot installs an empty snapshot at index 5, term 3 on the follower.
func (l *fakeLeader) snapshot() {
	l.t.Helper()
	l.snapshotAt(5)
}

// snapshotAt sends the follower an empty snapshot at the given index, of term 3, and expects success.
func (l *fakeLeader) snapshotAt(index uint64) {
	l.t.Helper()
	if err := l.startSnapshot(eventlog.Position{Term: 3, Index: index}).finish(); err != nil {
		l.t.Errorf("follower rejected the snapshot: %v", err)
	}
}
