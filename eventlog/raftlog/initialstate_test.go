package raftlog_test

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/eventlog/logtest"
	"github.com/meridian-kms/meridian/eventlog/raftlog"
	"github.com/meridian-kms/meridian/region/storage/statedb"
)

// memoryState returns an empty in-memory store with the Counters domain.
func memoryState(t *testing.T) statedb.Store {
	t.Helper()
	s, err := statedb.Open(statedb.Config{
		Dir: "state", FS: vfs.NewMem(), ClusterID: "c", Region: "r", Domain: logtest.Counters{},
		Fatal: func(err error) { panic(err) }, MemTableBytes: 64 << 10, CacheBytes: 1 << 20,
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
	return s
}

// openLeader opens a single-node Raft group and waits until the node is leader.
func openLeader(t *testing.T, dir, id string, state eventlog.StateMachine) *raftlog.Log {
	t.Helper()
	log, err := raftlog.Open(raftlog.Config{
		Dir: dir, ID: id, Addr: "n1", Transport: logtest.NewNetwork(nil).Transport("n1"), StateMachine: state,
		Timeouts: raftlog.Timeouts{Heartbeat: 20 * time.Millisecond, Election: 20 * time.Millisecond, Lease: 20 * time.Millisecond},
		Fatal:    func(err error) { panic(err) },
	})
	if err != nil {
		t.Fatal(err)
	}
	for l := range log.Watch() {
		if l.Leader {
			break
		}
	}
	return log
}

// TestCreateFromAndReplay seeds a Raft group from a snapshot, appends more records, and then
// replays the directory into an empty state machine.
func TestCreateFromAndReplay(t *testing.T) {
	old := memoryState(t)
	for i := range uint64(7) {
		old.Apply([]eventlog.Entry{{Index: 40 + i, Term: 5, Data: logtest.AddTo(5, "a")}})
	}
	snapshot, err := old.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	var b bytes.Buffer
	_, err = snapshot.WriteTo(&b)
	snapshot.Release()
	if err != nil {
		t.Fatal(err)
	}

	dir := t.TempDir()
	f := raftlog.InitialState{
		Members: []raftlog.Member{{ID: "n1-new", Addr: "n1", Voter: true}}, At: old.Applied(), Snapshot: bytes.NewReader(b.Bytes()),
	}
	if err := raftlog.CreateFrom(dir, "n1-new", f); err != nil {
		t.Fatal(err)
	}
	if err := raftlog.CreateFrom(dir, "n1-new", f); err == nil || !strings.Contains(err.Error(), "already exists") {
		t.Errorf("second CreateFrom: got %v, want an already-exists error", err)
	}
	state := memoryState(t)
	log := openLeader(t, dir, "n1-new", state)
	if at := state.Applied(); at.Seq != 7 || logtest.Count(state, "a") != 7 {
		t.Errorf("initial position %+v and counter %d, want seq 7 and counter 7", at, logtest.Count(state, "a"))
	}
	if term := log.Leadership().Term; term <= 5 {
		t.Errorf("leader's term = %d, want more than the snapshot's term 5", term)
	}
	for range 5 {
		at, err := log.Append(t.Context(), logtest.AddTo(log.Leadership().Term, "a"))
		if err != nil || at.Index <= 46 {
			t.Fatalf("appended at %+v, %v", at, err)
		}
	}
	if err := log.Close(); err != nil {
		t.Fatal(err)
	}

	again := memoryState(t)
	if err := raftlog.Replay(dir, again); err != nil {
		t.Fatal(err)
	}
	if again.Meta().Digest != state.Meta().Digest || logtest.Count(again, "a") != 12 {
		t.Errorf("replayed to %+v, the node had %+v", again.Meta(), state.Meta())
	}
	if err := raftlog.Replay(t.TempDir(), memoryState(t)); err == nil {
		t.Error("Replay of an empty directory succeeded")
	}
}
