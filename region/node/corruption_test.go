package node_test

import (
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"

	"github.com/meridian-kms/meridian/eventlog/raftlog"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/sizetest"
	"github.com/meridian-kms/meridian/region"
	"github.com/meridian-kms/meridian/region/keystore"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/network/memnet"
	"github.com/meridian-kms/meridian/region/node"
	"github.com/meridian-kms/meridian/region/node/nodetest"
)

// populatedDir returns the directory of a stopped one-node cluster that has keys and Raft
// snapshots.
func populatedDir(t *testing.T) layout.Dir {
	t.Helper()
	dir := layout.Dir(nodetest.TempDir(t))
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.NewWith(t, func(c *node.Config) { c.Snapshots.Threshold = 16 }, 1, "us-east-1")
		c.Ready()
		for range 3 {
			for i := range 20 {
				create(c, kms.CreateKeyInput{Description: new(fmt.Sprint("key ", i))})
			}
			time.Sleep(2 * time.Minute) // wait for a Raft snapshot
		}
		create(c, kms.CreateKeyInput{})
		c.Stop(east)
		c.File.Regions[0].Bootstrapped = true
		ok(t, layout.WriteCluster(c.Dir, &c.File))
		place := string(c.Dir.Node(east)) // a symlink to the simulated machine's directory
		machine := must(filepath.EvalSymlinks(place))(t)
		ok(t, errors.Join(os.Remove(place), os.Rename(machine, place)))
		copyDir(t, dir, c.Dir)
	})
	return dir
}

// TestFileCorruption corrupts, truncates or deletes each kind of file in a node directory. Three
// outcomes are acceptable: the node fails with a one-line error; its state is intact and matches
// its event log; or the damage is in a block not read yet, and reading it fails a checksum.
func TestFileCorruption(t *testing.T) {
	seeds := sizetest.Budget(t, 48)
	dir := populatedDir(t)
	want, err := keystore.Verify(nil, dir.Node(east).State(), domain(), nil)
	if err != nil || !want.OK() {
		t.Fatal(want, err)
	}

	files := slices.DeleteFunc(pathsUnder(t, dir), func(path string) bool { return !corruptible.MatchString(path) })
	refused, unread, harmless := map[string]int{}, map[string]int{}, map[string]int{}
	for seed := range seeds {
		r := rand.New(rand.NewPCG(uint64(seed), 17))
		path := files[seed%len(files)]
		kind, _ := kindOf(path)
		copied := copyOf(t, dir)
		how := corrupt(t, filepath.Join(string(copied), path), r)
		err := runOnce(copied)
		if err != nil {
			refused[kind.path]++
			if text := err.Error(); strings.Contains(text, "\n") || !strings.Contains(text, east) && !strings.Contains(text, "fatal") {
				t.Errorf("seed %d: %s, %s: unexpected error text: %s", seed, path, how, text)
			}
			continue
		}
		got, err := keystore.Verify(nil, copied.Node(east).State(), domain(), nil)
		if err != nil && strings.Contains(err.Error(), "checksum mismatch") { // the corrupt block is detected on first read
			unread[kind.path]++
			continue
		}
		harmless[kind.path]++
		if err != nil || !got.OK() || got.Meta.Seq < want.Meta.Seq || got.Meta.Seq == want.Meta.Seq && got.Meta.Digest != want.Meta.Digest {
			t.Errorf("seed %d: %s, %s: it started, and had %+v (%v), want %+v", seed, path, how, got, err, want)
		}
	}
	t.Logf("%d files corrupted; rejected at startup %v, detected on read %v, harmless %v", seeds, refused, unread, harmless)
}

// corruptible matches the files from which a node reads its identity and state.
var corruptible = regexp.MustCompile(`/(node.json|root.key|keystore|CURRENT|.*\.sst|.*\.log|MANIFEST.*|marker.*|raft.db|state.bin|meta.json)$`)

func domain() keystore.Domain {
	return region.Domain{Place: keyengine.Place{Partition: "aws", Region: "us-east-1"}}
}

// copyOf copies a cluster directory to a temporary directory.
func copyOf(t *testing.T, dir layout.Dir) layout.Dir {
	t.Helper()
	copied := layout.Dir(nodetest.TempDir(t))
	copyDir(t, copied, dir)
	return copied
}

func copyDir(t *testing.T, to, from layout.Dir) {
	t.Helper()
	ok(t, os.CopyFS(string(to), os.DirFS(string(from))))
	for _, path := range pathsUnder(t, to) { // os.CopyFS makes files world-readable
		ok(t, os.Chmod(filepath.Join(string(to), path), 0o600))
	}
}

// runOnce starts the node in dir, waits until it is ready, and stops it. It returns any startup or
// fatal error.
func runOnce(dir layout.Dir) error {
	config, err := node.Load(dir, east, node.Machine{Network: memnet.New().Host()}, slog.New(slog.DiscardHandler))
	if err != nil {
		return err
	}
	config.Timeouts = raftlog.Timeouts{Heartbeat: 20 * time.Millisecond, Election: 20 * time.Millisecond, Lease: 20 * time.Millisecond} // short timeouts are safe with one voter
	over := make(chan error, 2)
	config.Fatal = func(err error) {
		over <- fmt.Errorf("fatal: %w", err)
		select {} // block forever in place of os.Exit; this leaks the node
	}
	go func() {
		n, err := node.Start(config)
		if err != nil {
			over <- err
			return
		}
		for !n.Status().Ready {
			time.Sleep(time.Millisecond)
		}
		n.Close()
		over <- nil
	}()
	return <-over
}

// corrupt damages the file at a random place and returns a description of the damage.
func corrupt(t *testing.T, path string, r *rand.Rand) (how string) {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	kind := r.IntN(8)
	if kind == 0 || len(b) == 0 {
		if err := os.Remove(path); err != nil {
			t.Fatal(err)
		}
		return "gone"
	}
	at := r.IntN(len(b))
	switch kind {
	case 1:
		b, how = b[:at], fmt.Sprintf("cut off at %d of %d", at, len(b))
	case 2:
		clear(b[at&^4095 : min(len(b), at&^4095+4096)])
		how = fmt.Sprintf("page at %d of %d wiped", at&^4095, len(b))
	case 3:
		b[at] ^= byte(1 + r.IntN(255))
		how = fmt.Sprintf("byte %d of %d overwritten", at, len(b))
	default:
		bit := r.IntN(8)
		b[at] ^= 1 << bit
		how = fmt.Sprintf("bit %d of byte %d of %d flipped", bit, at, len(b))
	}
	if err := os.WriteFile(path, b, 0o600); err != nil {
		t.Fatal(err)
	}
	return how
}
