package raftlog_test

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/hashicorp/raft"

	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/eventlog/logtest"
	"github.com/meridian-kms/meridian/eventlog/raftlog"
	"github.com/meridian-kms/meridian/region/storage/statedb"
)

// waitLeader waits until s is the Raft leader.
func waitLeader(t *testing.T, s *server) {
	t.Helper()
	for range 1000 {
		if s.log.Leadership().Leader {
			return
		}
		time.Sleep(10 * time.Millisecond)
	}
	t.Fatal("no leader")
}

func appendTo(t *testing.T, s *server, n int) {
	t.Helper()
	for range n {
		if _, err := s.log.Append(t.Context(), logtest.AddTo(s.log.Leadership().Term, "a")); err != nil {
			t.Fatal(err)
		}
	}
}

func mustStop(t *testing.T, s *server) {
	t.Helper()
	if err := s.stop(); err != nil {
		t.Fatal(err)
	}
}

// TestStart checks which on-disk states a node can start from, and the error for each of the
// others.
func TestStart(t *testing.T) {
	alone := options{bootstrap: members(1)}
	corrupt := func(path string) func(fs *vfs.MemFS) {
		return func(fs *vfs.MemFS) {
			if err := fs.RemoveAll(path); err != nil {
				t.Fatal(err)
			}
		}
	}
	disk := func(fs *vfs.MemFS, f func(d logtest.Disk) error) {
		d, err := logtest.OpenDisk(fs, "raft", true)
		if err == nil {
			err = errors.Join(f(d), d.Close())
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	for _, c := range []struct {
		name     string
		first    bool // the node has run before: 20 records, with a snapshot after 10
		corrupt  func(fs *vfs.MemFS)
		again    options
		as       string // server ID on restart; default n1
		count    uint64 // expected counter value after the restart
		err      error
		wantText string
	}{
		{name: "new region", again: alone},
		{name: "empty log, nothing to bootstrap", err: raftlog.ErrLostDisk, wantText: "it is empty"},
		{name: "restart", first: true, count: 20},
		{name: "restart with Bootstrap set", first: true, again: alone, count: 20},
		{name: "state is lost", first: true, corrupt: corrupt("state"), wantText: "local state no longer contains record 10"},
		{name: "log is lost", first: true, corrupt: corrupt("raft"), err: raftlog.ErrLostDisk, wantText: "format version is missing"},
		{
			name: "log and snapshots are lost", first: true, again: alone, err: raftlog.ErrLostDisk, wantText: "the state is at entry",
			corrupt: func(fs *vfs.MemFS) { corrupt("raft")(fs); corrupt("snapshots")(fs) },
		},
		{name: "snapshots are lost", first: true, corrupt: corrupt("snapshots"), err: raftlog.ErrLostDisk, wantText: "it begins at"},
		{
			name: "log tail is lost", first: true, err: raftlog.ErrLostDisk, wantText: "the state is at",
			corrupt: func(fs *vfs.MemFS) {
				disk(fs, func(d logtest.Disk) error { return d.DeleteRange(18, 1000) })
			},
		},
		{
			name: "newer format", first: true, wantText: "the log has format 3, this program reads up to 2: written by a newer version",
			corrupt: func(fs *vfs.MemFS) {
				disk(fs, func(d logtest.Disk) error { return d.SetUint64([]byte("meridian/format"), 3) })
			},
		},
		{name: "another server's log", first: true, as: "n2", wantText: "log belongs to server n1, not to n2"},
		{name: "a log of format 1", first: true, corrupt: func(fs *vfs.MemFS) { disk(fs, downgradeToFormat1) }, count: 20},
		{
			name: "interrupted migration from format 1", first: true, count: 20,
			corrupt: func(fs *vfs.MemFS) {
				disk(fs, func(d logtest.Disk) error {
					whole := new(raft.Log)
					if err := errors.Join(d.GetLog(16, whole), downgradeToFormat1(d)); err != nil {
						return err
					}
					return d.StoreLog(whole)
				})
			},
		},
		{
			name: "a bit of an entry flipped", first: true, wantText: "read entry 16: checksum mismatch",
			corrupt: func(fs *vfs.MemFS) {
				disk(fs, func(d logtest.Disk) error {
					l := new(raft.Log)
					err := d.GetLog(16, l)
					l.Data[len(l.Data)/2] ^= 4
					return errors.Join(err, d.StoreLog(l))
				})
			},
		},
		{
			name: "entry stored at the wrong index", first: true, wantText: "read entry 16: checksum mismatch",
			corrupt: func(fs *vfs.MemFS) {
				disk(fs, func(d logtest.Disk) error {
					l := new(raft.Log)
					err := d.GetLog(15, l)
					l.Index = 16
					return errors.Join(err, d.StoreLog(l))
				})
			},
		},
		{
			name: "a bit of the vote flipped", first: true, wantText: "read LastVoteTerm: checksum mismatch",
			corrupt: func(fs *vfs.MemFS) {
				disk(fs, func(d logtest.Disk) error {
					v, err := d.Get([]byte("LastVoteTerm"))
					v[7] ^= 1
					return errors.Join(err, d.Set([]byte("LastVoteTerm"), v))
				})
			},
		},
		{
			name: "snapshot is damaged, state is lost", first: true, wantText: "read snapshot frame",
			corrupt: func(fs *vfs.MemFS) {
				corrupt("state")(fs)
				truncateSnapshot(t, fs)
			},
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			fs := vfs.NewMem()
			if c.first {
				s, err := start(logtest.NewNetwork(nil), "n1", fs, options{bootstrap: members(1), snapshots: raftlog.Snapshots{Trailing: 2}})
				if err != nil {
					t.Fatal(err)
				}
				waitLeader(t, s)
				appendTo(t, s, 10)
				if err := s.log.Snapshot(t.Context()); err != nil {
					t.Fatal(err)
				}
				appendTo(t, s, 10)
				mustStop(t, s)
			}
			if c.corrupt != nil {
				c.corrupt(fs)
			}
			s, err := start(logtest.NewNetwork(nil), cmp.Or(c.as, "n1"), fs, c.again)
			if c.err != nil || c.wantText != "" {
				if err == nil {
					mustStop(t, s)
				}
				if err == nil {
					t.Fatalf("%s: the log started, want an error", c.name)
				}
				if c.err != nil && !errors.Is(err, c.err) {
					t.Errorf("%s: start returned %v, want %v", c.name, err, c.err)
				}
				if !strings.Contains(err.Error(), c.wantText) {
					t.Errorf("%s: error %q lacks %q", c.name, err.Error(), c.wantText)
				}
				return
			}
			if err != nil {
				t.Fatalf("%s: %v", c.name, err)
			}
			waitLeader(t, s)
			if got := logtest.Count(s.state, "a"); got != c.count {
				t.Errorf("%s: counter = %d, want %d", c.name, got, c.count)
			}
			mustStop(t, s)
		})
	}
}

// downgradeToFormat1 converts a log to format 1 by removing the 4-byte checksum from each entry and
// value.
func downgradeToFormat1(d logtest.Disk) error {
	first, err1 := d.FirstIndex()
	last, err2 := d.LastIndex()
	err := errors.Join(err1, err2)
	for i := first; i <= last && err == nil; i++ {
		l := new(raft.Log)
		if err = d.GetLog(i, l); err == nil {
			l.Data = l.Data[:len(l.Data)-4]
			err = d.StoreLog(l)
		}
	}
	for _, key := range []string{"meridian/server", "CurrentTerm", "LastVoteTerm", "LastVoteCand"} {
		v, e := d.Get([]byte(key))
		if e == nil {
			e = d.Set([]byte(key), v[:len(v)-4])
		}
		err = errors.Join(err, e)
	}
	return errors.Join(err, d.SetUint64([]byte("meridian/format"), 1))
}

// truncateSnapshot removes the last bytes of the node's only snapshot.
func truncateSnapshot(t *testing.T, fs *vfs.MemFS) {
	t.Helper()
	store, err := logtest.OpenSnapshots(fs, "snapshots")
	if err != nil {
		t.Fatal(err)
	}
	list, err := store.List()
	if err != nil || len(list) != 1 {
		t.Fatalf("%d snapshots, %v", len(list), err)
	}
	_, r, err := store.Open(list[0].ID)
	if err != nil {
		t.Fatal(err)
	}
	b, err := io.ReadAll(r)
	if err != nil {
		t.Fatal(err)
	}
	f, err := fs.Create("snapshots/"+list[0].ID, vfs.WriteCategoryUnspecified)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := f.Write(b[:len(b)-10]); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(r.Close(), f.Close()); err != nil {
		t.Fatal(err)
	}
}

// catchUpBySnapshot returns a cluster whose third node was partitioned for long enough to need an
// InstallSnapshot. It also returns a copy of that node's disk from before the partition healed.
func catchUpBySnapshot(t *testing.T) (c *cluster, leader, lagging *server, before vfs.FS) {
	t.Helper()
	c = newCluster(t, options{
		snapshots: raftlog.Snapshots{Threshold: 10, Trailing: 2, Interval: time.Second},
		change: func(c *raftlog.Config) {
			if c.ID == "n3" { // a snapshot of its own would replace the one that it receives
				c.Snapshots.Interval = time.Hour
			}
		},
	})
	c.Isolate(2)
	l := c.servers[0]
	for range 1000 {
		if c.servers[1].log.Leadership().Leader {
			l = c.servers[1]
		}
		if l.log.Leadership().Leader {
			break
		}
		time.Sleep(10 * time.Millisecond)
	}
	appendTo(t, l, 100)
	time.Sleep(5 * time.Second)
	appendTo(t, l, 5) // the leader must send its live state, which is newer than its last snapshot
	lagging = c.servers[2]
	before = lagging.fs.CrashClone(vfs.CrashCloneCfg{})
	c.Heal()
	waitConverged(lagging, l)
	if got := snapshotsOf(t, lagging.fs); got == 0 {
		t.Fatal("test setup failed: the follower caught up without a snapshot")
	}
	return c, l, lagging, before
}

// waitConverged waits up to ten seconds for a and b to reach the same state.
func waitConverged(a, b *server) {
	for range 1000 {
		if a.state.Meta() == b.state.Meta() {
			break
		}
		time.Sleep(10 * time.Millisecond)
	}
}

// TestReceivedButNotRestored simulates a power loss after a snapshot was stored but before the
// state machine restored it. Startup must finish the restore.
func TestReceivedButNotRestored(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _, lagging, before := catchUpBySnapshot(t)
		want := lagging.state.Meta()
		if want.Seq != 105 {
			t.Fatalf("lagging node is at %+v, want seq 105", want)
		}
		c.Close()
		// Combine the current log and snapshots with the state from before the restore.
		state := vfs.NewMem()
		copyTree(t, before, state, "state")
		copyTree(t, lagging.fs, state, "raft")
		copyTree(t, lagging.fs, state, "snapshots")
		s, err := start(logtest.NewNetwork(nil), lagging.addr, state, options{})
		if err != nil {
			t.Fatal(err)
		}
		if got := s.state.Meta(); got.Seq != want.Seq || got.Digest != want.Digest {
			t.Errorf("started at %+v, want %+v", got, want)
		}
		mustStop(t, s)
	})
}

// TestNoLogGapAfterSnapshot checks that a follower's log is contiguous after it installs a
// snapshot. Startup would treat a gap as corruption.
func TestNoLogGapAfterSnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, l, lagging, _ := catchUpBySnapshot(t)
		defer c.Close()
		appendTo(t, l, 1)
		waitConverged(lagging, l)
		first, err1 := lagging.disk.FirstIndex()
		last, err2 := lagging.disk.LastIndex()
		if err := errors.Join(err1, err2); err != nil || last < 105 {
			t.Fatalf("follower's last index = %d, want at least 105: %v", last, err)
		}
		for i := first; i <= last; i++ {
			if err := lagging.disk.GetLog(i, new(raft.Log)); err != nil {
				t.Fatalf("entry %d of %d to %d: %v", i, first, last, err)
			}
		}
	})
}

// TestLogSizeTriggersSnapshot checks that a few large entries are enough to trigger a snapshot.
func TestLogSizeTriggersSnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, err := start(logtest.NewNetwork(nil), "n1", vfs.NewMem(), options{bootstrap: members(1)})
		if err != nil {
			t.Fatal(err)
		}
		waitLeader(t, s)
		long := slices.Repeat([]string{strings.Repeat("x", 4000)}, 600)
		for n := range 5 {
			if _, err := s.log.Append(t.Context(), logtest.AddTo(s.log.Leadership().Term, long...)); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
			if got, want := snapshotsOf(t, s.fs), n/3; got != want {
				t.Errorf("after %d entries of 2.4 MB there are %d snapshots, want %d", n+1, got, want)
			}
		}
		mustStop(t, s)
	})
}

func snapshotsOf(t *testing.T, fs vfs.FS) int {
	t.Helper()
	s, err := logtest.OpenSnapshots(fs, "snapshots")
	if err != nil {
		t.Fatal(err)
	}
	list, err := s.List()
	if err != nil {
		t.Fatal(err)
	}
	return len(list)
}

func copyTree(t *testing.T, from, to vfs.FS, dir string) {
	t.Helper()
	if ok, err := vfs.Clone(from, to, dir, dir); err != nil || !ok {
		t.Fatalf("copy %s: %v, %v", dir, ok, err)
	}
}

// TestMembership adds a node as a non-voter, promotes it and removes it.
func TestMembership(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, options{})
		var l *server
		for l == nil {
			for _, s := range c.servers {
				if s.log.Leadership().Leader {
					l = s
				}
			}
			time.Sleep(10 * time.Millisecond)
		}
		appendTo(t, l, 10)
		s, err := start(c.net, "n4", vfs.NewCrashableMem(), options{join: true})
		if err != nil {
			t.Fatal(err)
		}
		c.servers = append(c.servers, s)
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		for _, voter := range []bool{false, true} {
			m := raftlog.Member{ID: "n4", Addr: "n4", Voter: voter}
			if err := l.log.Add(ctx, m); err != nil {
				t.Fatal(err)
			}
			list, err := l.log.Members(ctx)
			if err != nil || len(list) != 4 || list[3] != m {
				t.Errorf("members %+v, %v", list, err)
			}
		}
		if err := s.state.WaitApplied(ctx, 10); err != nil {
			t.Error(err)
		}
		if got := s.log.Status(); got.State != "follower" || got.Term != l.log.Leadership().Term {
			t.Errorf("status %+v", got)
		}
		if err := l.log.Remove(ctx, "n4"); err != nil {
			t.Fatal(err)
		}
		if list, err := l.log.Members(ctx); err != nil || len(list) != 3 {
			t.Errorf("members %+v, %v", list, err)
		}
		if err := s.log.Add(ctx, raftlog.Member{ID: "n5", Addr: "n5"}); !errors.Is(err, eventlog.ErrNotLeader) {
			t.Errorf("Add on a non-leader: got %v, want ErrNotLeader", err)
		}
		c.Close()
	})
}

// TestConfig checks that Open rejects an incomplete Config.
func TestConfig(t *testing.T) {
	_, trans := raft.NewInmemTransport("n1")
	sm := memoryState(t)
	fatal := func(error) {}
	for wantText, c := range map[string]raftlog.Config{
		"ID and Addr":             {Dir: "d", Transport: trans, StateMachine: sm, Fatal: fatal},
		"Dir or Stores":           {ID: "1", Addr: "a", Transport: trans, StateMachine: sm, Fatal: fatal},
		"Transport, StateMachine": {ID: "1", Addr: "a", Dir: "d", Transport: trans, StateMachine: sm},
	} {
		if _, err := raftlog.Open(c); err == nil || !strings.Contains(err.Error(), wantText) {
			t.Errorf("Open returned %v, want an error that names %s", err, wantText)
		}
	}
}

// TestFiles checks that a log in real files, including its snapshots, survives restarts.
func TestFiles(t *testing.T) {
	dir := t.TempDir()
	fs := vfs.NewMem()
	open := func() (statedb.Store, *raftlog.Log, error) {
		state, err := statedb.Open(statedb.Config{
			Dir: "state", FS: fs, ClusterID: "c", Region: "r", Domain: logtest.Counters{},
			Fatal: func(err error) { panic(err) }, MemTableBytes: 64 << 10, CacheBytes: 1 << 20,
		})
		if err != nil {
			t.Fatal(err)
		}
		net := logtest.NewNetwork(nil)
		log, err := raftlog.Open(raftlog.Config{
			Dir: dir, ID: "n1", Addr: "n1", Transport: net.Transport("n1"), StateMachine: state, Bootstrap: members(1),
			Timeouts: raftlog.Timeouts{Heartbeat: 20 * time.Millisecond, Election: 20 * time.Millisecond, Lease: 20 * time.Millisecond},
			Fatal:    func(err error) { panic(err) },
		})
		return state, log, err
	}
	for round := range uint64(3) {
		state, log, err := open()
		if err != nil {
			t.Fatal(err)
		}
		for l := range log.Watch() {
			if l.Leader {
				break
			}
		}
		if got := logtest.Count(state, "a"); got != round*5 {
			t.Errorf("round %d: unexpected counter %d", round, got)
		}
		for range 5 {
			if _, err := log.Append(t.Context(), logtest.AddTo(log.Leadership().Term, "a")); err != nil {
				t.Fatal(err)
			}
		}
		if err := log.Snapshot(t.Context()); err != nil {
			t.Error(err)
		}
		if err := errors.Join(log.Close(), state.Close()); err != nil {
			t.Fatal(err)
		}
	}
}

// TestInvalidSnapshotIsNotStored checks that a snapshot that fails validation is discarded, even if
// the leader sent it.
func TestInvalidSnapshotIsNotStored(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, options{})
		defer c.Close()
		s := c.servers[0]
		term := uint64(50)
		for _, body := range [][]byte{nil, []byte("nonsense"), bytes.Repeat([]byte{'M'}, 1<<16)} {
			term++
			err := c.net.InstallSnapshot(s.addr, &raft.InstallSnapshotRequest{
				RPCHeader: raft.RPCHeader{ProtocolVersion: 3}, SnapshotVersion: 1, Term: term,
				LastLogIndex: 1000, LastLogTerm: term, Size: int64(len(body)),
				Configuration: raft.EncodeConfiguration(raft.Configuration{}),
			}, bytes.NewReader(body))
			if err == nil {
				t.Errorf("invalid snapshot of %d bytes was installed", len(body))
			}
		}
		if n := snapshotsOf(t, s.fs); n != 0 {
			t.Errorf("%d snapshots", n)
		}
		if at := s.state.Applied(); at.Seq != 0 || at.Index >= 1000 {
			t.Errorf("applied %+v", at)
		}
	})
}
