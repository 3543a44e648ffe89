package raftlog_test

import (
	"bytes"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/bbolt"

	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/eventlog/logtest"
	"github.com/meridian-kms/meridian/eventlog/raftlog"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/region/storage/statedb"
)

// diskNode is a single-node Raft group whose log is stored in real files.
type diskNode struct {
	state statedb.Store
	log   *raftlog.Log
}

func openDiskNode(t *testing.T, dir string, state vfs.FS) (n diskNode, err error) {
	t.Helper()
	defer func() {
		if p := recover(); p != nil { // Config.Fatal panics in tests instead of exiting
			err = fmt.Errorf("fatal: %v", p)
		}
		if err != nil && n.state != nil {
			n.state.Close()
		}
	}()
	n.state, err = statedb.Open(statedb.Config{
		Dir: "state", FS: state, ClusterID: "c", Region: "r", Domain: logtest.Counters{},
		Fatal: func(err error) { panic(err) }, MemTableBytes: 64 << 10, CacheBytes: 1 << 20,
		Precheck: func(sm eventlog.StateMachine) error {
			return raftlog.Inspect(raftlog.Config{Dir: dir, ID: "n1", Bootstrap: members(1), StateMachine: sm})
		},
	})
	if err != nil {
		return n, err
	}
	n.log, err = raftlog.Open(raftlog.Config{
		Dir: dir, ID: "n1", Addr: "n1", Transport: logtest.NewNetwork(nil).Transport("n1"), StateMachine: n.state, Bootstrap: members(1),
		Timeouts:  raftlog.Timeouts{Heartbeat: 20 * time.Millisecond, Election: 20 * time.Millisecond, Lease: 20 * time.Millisecond},
		Snapshots: raftlog.Snapshots{Trailing: 20},
		Fatal:     func(err error) { panic(err) },
	})
	return n, err
}

func (n diskNode) waitLeader(t *testing.T) {
	t.Helper()
	watch, late := n.log.Watch(), time.After(20*time.Second)
	for {
		select {
		case l := <-watch:
			if l.Leader {
				return
			}
		case <-late:
			t.Fatal("no leader")
		}
	}
}

func (n diskNode) close(t *testing.T) {
	t.Helper()
	if err := n.log.Close(); err != nil {
		t.Error(err)
	}
	if err := n.state.Close(); err != nil {
		t.Error(err)
	}
}

// TestDamage corrupts a random file in the Raft directory by flipping a bit, overwriting a byte,
// zeroing a page or truncating it. The node must either fail to start with a one-line error or
// recover its full state, at each of three starts.
func TestDamage(t *testing.T) {
	sizetest.Slow(t)
	dir, state := t.TempDir(), vfs.NewMem()
	n, err := openDiskNode(t, dir, state)
	if err != nil {
		t.Fatal(err)
	}
	n.waitLeader(t)
	for i := range 120 {
		if i == 60 {
			if err := n.log.Snapshot(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := n.log.Append(t.Context(), logtest.AddTo(n.log.Leadership().Term, strings.Repeat("x", 100), "a")); err != nil {
			t.Fatal(err)
		}
	}
	want := n.state.Meta()
	n.close(t)

	files := filesIn(t, dir)
	rejected, harmless := map[string]int{}, map[string]int{}
	for seed := range sizetest.Budget(t, 150) {
		r := rand.New(rand.NewPCG(uint64(seed), 9))
		copied := filepath.Join(t.TempDir(), "raft")
		if err := os.CopyFS(copied, os.DirFS(dir)); err != nil {
			t.Fatal(err)
		}
		name := files[seed%len(files)]
		what := corruptFile(t, filepath.Join(copied, name), r)
		simulateOpenCrash(t, copied)
		// For odd seeds the state machine is lost too, so recovery depends on the log and the
		// snapshot.
		kept, rest := vfs.NewMem(), seed%2 == 0
		if rest {
			copyTree(t, state, kept, "state")
		}
		n, err := openDiskNode(t, copied, kept)
		for start := 2; start <= 3; start++ {
			firstErr := err
			if err == nil {
				n.close(t)
			}
			n, err = openDiskNode(t, copied, kept)
			if (err == nil) != (firstErr == nil) {
				t.Errorf("seed %d: %s, %s: start %d: %v; before: %v", seed, name, what, start, err, firstErr)
			}
		}
		if err != nil {
			rejected[filepath.Base(name)]++
			if text := err.Error(); strings.Contains(text, "\n") || text == "" {
				t.Errorf("seed %d: %s, %s: more than one line: %s", seed, name, what, text)
			}
			continue
		}
		harmless[filepath.Base(name)]++
		n.waitLeader(t)
		if err := n.log.Snapshot(t.Context()); err != nil {
			t.Errorf("seed %d: %s, %s: snapshot: %v", seed, name, what, err)
		}
		if got := n.state.Meta(); got.Seq != want.Seq || got.Chain != want.Chain || got.Digest != want.Digest {
			t.Errorf("seed %d: %s, %s: started at %d, want %d", seed, name, what, got.Seq, want.Seq)
		}
		n.close(t)
	}
	t.Logf("rejected %v, harmless %v", rejected, harmless)
	for _, name := range files {
		if rejected[filepath.Base(name)] == 0 {
			t.Errorf("corruption of %s was never detected", name)
		}
	}
}

// TestCorruptMetaPageIsRejected checks that Open fails if either bbolt meta page is corrupt. bbolt
// would fall back to the other page, and the node could forget its last acknowledged vote or entry.
func TestCorruptMetaPageIsRejected(t *testing.T) {
	dir := t.TempDir()
	n, err := openDiskNode(t, dir, vfs.NewMem())
	if err != nil {
		t.Fatal(err)
	}
	n.waitLeader(t)
	n.close(t)
	path := filepath.Join(dir, "raft.db")
	whole, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	for i := range 2 {
		corrupted := bytes.Clone(whole)
		corrupted[i*os.Getpagesize()+64] ^= 1
		if err := os.WriteFile(path, corrupted, 0o600); err != nil {
			t.Fatal(err)
		}
		if n, err := openDiskNode(t, dir, vfs.NewMem()); err == nil {
			n.close(t)
			t.Errorf("Open succeeded with corrupt meta page %d", i)
		}
	}
}

// simulateOpenCrash creates the sentinel file that remains when bbolt crashes during open.
func simulateOpenCrash(t *testing.T, dir string) {
	t.Helper()
	if err := os.WriteFile(filepath.Join(dir, "raft.db.opening"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
}

// TestCorruptBranchPage flips bits in a bbolt branch page, which stores the first key of each
// child. Undetected, such corruption makes bbolt crash the process from its own goroutine.
func TestCorruptBranchPage(t *testing.T) {
	dir, state := t.TempDir(), vfs.NewMem()
	n, err := openDiskNode(t, dir, state)
	if err != nil {
		t.Fatal(err)
	}
	n.waitLeader(t)
	for range 120 {
		if _, err := n.log.Append(t.Context(), logtest.AddTo(n.log.Leadership().Term, strings.Repeat("x", 100), "a")); err != nil {
			t.Fatal(err)
		}
	}
	want := n.state.Meta().Seq
	n.close(t)
	path := filepath.Join(dir, "raft.db")
	whole, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	begin := branchPage(t, path) * os.Getpagesize()
	rejected := 0
	for at := begin; at < begin+256; at += 3 {
		corrupted := bytes.Clone(whole)
		corrupted[at] ^= 1
		if err := os.WriteFile(path, corrupted, 0o600); err != nil {
			t.Fatal(err)
		}
		kept := vfs.NewMem()
		copyTree(t, state, kept, "state")
		simulateOpenCrash(t, dir)
		n, err := openDiskNode(t, dir, kept)
		if err != nil {
			rejected++
			continue
		}
		n.waitLeader(t)
		if got := n.state.Meta().Seq; got != want {
			t.Errorf("byte %d of the page is damaged, and the node started at %d, want %d", at-begin, got, want)
		}
		n.close(t)
	}
	if rejected == 0 {
		t.Error("corruption was never detected")
	}
}

// branchPage returns the page number of the first branch page in a bbolt file.
func branchPage(t *testing.T, path string) (number int) {
	t.Helper()
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{ReadOnly: true, PreLoadFreelist: true})
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	err = db.View(func(tx *bbolt.Tx) error {
		for number = 2; ; number++ {
			if p, err := tx.Page(number); err != nil || p == nil || p.Type == "branch" {
				return err
			}
		}
	})
	if err != nil {
		t.Fatal(err)
	}
	return number
}

func filesIn(t *testing.T, dir string) (files []string) {
	t.Helper()
	err := fs.WalkDir(os.DirFS(dir), ".", func(path string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			files = append(files, path)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return files
}

// corruptFile corrupts a file at a random offset and returns a description of the change.
func corruptFile(t *testing.T, path string, r *rand.Rand) string {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil || len(b) == 0 {
		t.Fatalf("%s: %d bytes, %v", path, len(b), err)
	}
	at := r.IntN(len(b))
	what := ""
	switch r.IntN(8) {
	case 0:
		b, what = b[:at], fmt.Sprintf("truncated at %d", at)
	case 1:
		what = fmt.Sprintf("page at %d wiped", at&^4095)
		clear(b[at&^4095 : min(len(b), at&^4095+4096)])
	case 2:
		what = fmt.Sprintf("byte %d overwritten", at)
		b[at] ^= byte(1 + r.IntN(255))
	default:
		bit := r.IntN(8)
		what = fmt.Sprintf("bit %d of byte %d flipped", bit, at)
		b[at] ^= 1 << bit
	}
	if err := os.WriteFile(path, b, 0o600); err != nil {
		t.Fatal(err)
	}
	return what
}
