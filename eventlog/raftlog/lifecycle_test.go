package raftlog_test

import (
	"context"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/hashicorp/raft"

	"github.com/meridian-kms/meridian/eventlog/logtest"
	"github.com/meridian-kms/meridian/eventlog/raftlog"
	"github.com/meridian-kms/meridian/region/peer/network/memnet"
)

// startDiskLeader opens a single-node Raft group in dir and waits until the node is leader.
func startDiskLeader(t *testing.T, dir string, state vfs.FS) diskNode {
	t.Helper()
	n, err := openDiskNode(t, dir, state)
	if err != nil {
		t.Fatal(err)
	}
	n.waitLeader(t)
	return n
}

// TestCrashDuringBootstrap simulates a crash before and after every write of the first startup. The
// node must become leader after each restart.
func TestCrashDuringBootstrap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		open := func(dir string, onWrite func(string)) *raftlog.Log {
			log, err := raftlog.Open(raftlog.Config{
				Dir: dir, ID: "n1", Addr: "n1", Transport: logtest.NewNetwork(nil).Transport("n1"), StateMachine: memoryState(t), Bootstrap: members(1),
				Fatal: func(err error) { t.Error(err) }, OnWrite: onWrite,
			})
			if err != nil {
				t.Fatal(err)
			}
			return log
		}
		dir, left := t.TempDir(), map[string]string{} // maps each crash image directory to the interrupted write
		first := open(dir, func(op string) {
			copied := t.TempDir()
			left[copied] = op
			if err := os.CopyFS(copied, os.DirFS(dir)); err != nil {
				t.Error(err)
			}
		})
		if err := first.Close(); err != nil || len(left) == 0 {
			t.Fatalf("first startup recorded %d crash points: %v", len(left), err)
		}
		for dir, op := range left {
			log := open(dir, nil)
			if time.Sleep(time.Minute); !log.Leadership().Leader {
				t.Errorf("node does not lead after a crash at %q", op)
			}
			if err := log.Close(); err != nil {
				t.Error(err)
			}
		}
	})
}

// TestSnapshotsInOneMillisecond checks that back-to-back snapshots do not collide on Raft's
// timestamp-based names, which would crash the node.
func TestSnapshotsInOneMillisecond(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startDiskLeader(t, t.TempDir(), vfs.NewMem())
		if _, err := n.log.Append(t.Context(), logtest.AddTo(n.log.Leadership().Term, "a")); err != nil {
			t.Fatal(err)
		}
		for range 3 { // synctest's clock does not advance during file I/O
			if err := n.log.Snapshot(t.Context()); err != nil {
				t.Error(err)
			}
		}
		n.close(t)
	})
}

// TestPartialSnapshotCleanup checks that startup deletes an unfinished snapshot, but that read-only
// access does not, because a running node may still be writing it.
func TestPartialSnapshotCleanup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, state := t.TempDir(), vfs.NewMem()
		startDiskLeader(t, dir, state).close(t)
		part := filepath.Join(dir, "snapshots", "1-2-3.tmp")
		if err := os.Mkdir(part, 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(part, "state.bin"), make([]byte, 1000), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := raftlog.Replay(dir, memoryState(t)); err != nil {
			t.Error(err)
		}
		if _, err := os.Stat(part); err != nil {
			t.Errorf("Replay removed the partial snapshot: %v", err)
		}
		startDiskLeader(t, dir, state).close(t)
		if _, err := os.Stat(part); !os.IsNotExist(err) {
			t.Errorf("partial snapshot still exists after restart: %v", err)
		}
	})
}

// TestCloseWaitsForHeartbeat closes the log while a heartbeat handler is persisting a new term.
// Close must wait for that write.
func TestCloseWaitsForHeartbeat(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := memnet.New()
		leader, _ := transport(t, network)
		follower, _ := transport(t, network)
		var beat, wrote atomic.Bool
		writes := make(chan struct{})
		log, err := raftlog.Open(raftlog.Config{
			Dir: t.TempDir(), ID: "n2", Addr: string(follower.LocalAddr()), Transport: follower, StateMachine: memoryState(t), Join: true,
			Fatal: func(err error) { t.Error(err) },
			OnWrite: func(op string) {
				if strings.HasSuffix(op, "CurrentTerm") && beat.Load() && !wrote.Load() {
					close(writes)
					time.Sleep(10 * time.Second)
					wrote.Store(true)
				}
			},
		})
		if err != nil {
			t.Fatal(err)
		}
		beat.Store(true)
		go func() {
			header := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte("n1"), Addr: []byte(leader.LocalAddr())}
			_ = leader.AppendEntries("n2", follower.LocalAddr(), &raft.AppendEntriesRequest{RPCHeader: header, Term: 7}, new(raft.AppendEntriesResponse))
		}()
		<-writes
		if err := log.Close(); err != nil {
			t.Error(err)
		}
		if !wrote.Load() {
			t.Error("Close returned before the new term was persisted")
		}
	})
}

// TestVerifyLeaderWithSlowDisk times out many VerifyLeader calls while the leader is blocked on a
// write. Fewer than 64 may stay queued, or they would fill Raft's verifyCh and stall heartbeats.
func TestVerifyLeaderWithSlowDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		own, _ := transport(t, memnet.New())
		var slow atomic.Bool
		addr := string(own.LocalAddr())
		log, err := raftlog.Open(raftlog.Config{
			Dir: t.TempDir(), ID: "n1", Addr: addr, Transport: own, StateMachine: memoryState(t), Bootstrap: []raftlog.Member{{ID: "n1", Addr: addr, Voter: true}},
			Fatal: func(err error) { t.Error(err) },
			OnWrite: func(string) {
				if slow.Swap(false) {
					time.Sleep(10 * time.Second)
				}
			},
		})
		if err != nil {
			t.Fatal(err)
		}
		defer log.Close()
		time.Sleep(5 * time.Second)
		slow.Store(true)
		go func() { _, _ = log.Append(t.Context(), logtest.AddTo(log.Leadership().Term, "a")) }()
		synctest.Wait()
		before := runtime.NumGoroutine()
		for range 500 {
			ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
			if log.VerifyLeader(ctx) == nil {
				t.Fatal("VerifyLeader succeeded while the leader was blocked on a write")
			}
			cancel()
		}
		if waiting := runtime.NumGoroutine() - before; waiting >= 64 {
			t.Errorf("%d VerifyLeader calls are queued, want fewer than 64", waiting)
		}
		if err := log.VerifyLeader(t.Context()); err != nil {
			t.Errorf("after the write: %v", err)
		}
	})
}
