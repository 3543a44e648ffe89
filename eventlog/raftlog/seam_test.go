package raftlog_test

import (
	"bytes"
	"errors"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/hashicorp/raft"

	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/eventlog/logtest"
	"github.com/meridian-kms/meridian/eventlog/raftlog"
	"github.com/meridian-kms/meridian/region/keystore"
	"github.com/meridian-kms/meridian/region/network/memnet"
)

// TestEntriesBehindASnapshot: a follower takes what comes behind a snapshot, whatever its log held before, and however often the leader
// sends it. Else a Region that needs this follower for its majority never writes again.
func TestEntriesBehindASnapshot(t *testing.T) {
	for name, before := range map[string]func(*leaders){
		"the first entries come twice": func(l *leaders) { l.snapshot(); l.entries(3, 5, 3, 8, 5) },
		"the snapshot comes again":     func(l *leaders) { l.snapshot(); l.entries(3, 5, 3, 8, 5); l.snapshot() },
		"an old log is longer":         func(l *leaders) { l.entries(2, 0, 0, 12, 0); l.snapshot() },
		"an old log is as long":        func(l *leaders) { l.entries(2, 0, 0, 5, 0); l.snapshot() },
		"an old log is not committed":  func(l *leaders) { l.entries(2, 0, 0, 12, 0); l.snapshot(); l.entries(3, 5, 3, 5, 8) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := newLeaders(t)
				before(l)
				l.entries(3, 5, 3, 8, 8)
				synctest.Wait()
				if at := l.state.Applied(); at.Index != 8 || at.Term != 3 || at.Seq != 3 {
					t.Errorf("the follower is at %+v", at)
				}
				if first, err := l.disk.FirstIndex(); err != nil || first != 6 { // as a leader it would send what never counted
					t.Errorf("its log begins at entry %d: %v", first, err)
				}
			})
		})
	}
}

// leaders plays those of one follower.
type leaders struct {
	t      *testing.T
	from   raft.Transport
	to     raft.ServerAddress
	header raft.RPCHeader
	state  *keystore.Store // of the follower
	disk   *logtest.Disk   // likewise
}

func newLeaders(t *testing.T) *leaders {
	network := memnet.New()
	leader, _ := transport(t, network)
	follower, _ := transport(t, network)
	l := &leaders{t: t, from: leader, to: follower.LocalAddr(), state: memoryState(t)}
	l.header = raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte("n1"), Addr: []byte(leader.LocalAddr())}
	files := vfs.NewMem()
	disk, err1 := logtest.OpenDisk(files, "raft", true)
	snapshots, err2 := logtest.OpenSnapshots(files, "snapshots")
	if err := errors.Join(err1, err2); err != nil {
		t.Fatal(err)
	}
	l.disk = disk
	t.Cleanup(func() { disk.Close() })
	log, err := raftlog.Open(raftlog.Config{
		Stores: &raftlog.Stores{Log: disk, Stable: disk, Snapshots: snapshots},
		ID:     "n2", Addr: string(l.to), Transport: follower, StateMachine: l.state, Join: true, Fatal: func(err error) { t.Error(err) },
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { log.Close() })
	return l
}

// entries sends those of a term behind an entry, up to the last one.
func (l *leaders) entries(term, behind, behindTerm, last, committed uint64) {
	l.t.Helper()
	ask := &raft.AppendEntriesRequest{RPCHeader: l.header, Term: term, PrevLogEntry: behind, PrevLogTerm: behindTerm, LeaderCommitIndex: committed}
	for i := behind + 1; i <= last; i++ {
		ask.Entries = append(ask.Entries, &raft.Log{Index: i, Term: term, Data: logtest.AddTo(term, "a")})
	}
	var answer raft.AppendEntriesResponse
	if err := l.from.AppendEntries("n2", l.to, ask, &answer); err != nil || !answer.Success {
		l.t.Errorf("the entries behind %d were refused: %v", behind, err)
	}
}

// snapshot sends a state without records, up to entry 5 of term 3.
func (l *leaders) snapshot() {
	l.t.Helper()
	state := memoryState(l.t)
	state.Apply([]eventlog.Entry{{Index: 5, Term: 3}})
	frozen, err := state.Snapshot()
	if err != nil {
		l.t.Fatal(err)
	}
	defer frozen.Release()
	var body bytes.Buffer
	size, err := frozen.WriteTo(&body)
	var answer raft.InstallSnapshotResponse
	if err == nil {
		err = l.from.InstallSnapshot("n2", l.to, &raft.InstallSnapshotRequest{
			RPCHeader: l.header, SnapshotVersion: 1, Term: 3, LastLogIndex: 5, LastLogTerm: 3, Size: size,
			Configuration: raft.EncodeConfiguration(raft.Configuration{}),
		}, &answer, &body)
	}
	if err != nil || !answer.Success {
		l.t.Errorf("the snapshot was refused: %v", err)
	}
}
