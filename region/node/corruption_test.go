package node_test

import (
	"errors"
	"fmt"
	"log/slog"
	"maps"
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
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/rows"
	"github.com/meridian-kms/meridian/region"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/node"
	"github.com/meridian-kms/meridian/region/node/nodetest"
	"github.com/meridian-kms/meridian/region/peer/network/memnet"
	"github.com/meridian-kms/meridian/region/storage/statedb"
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
		c.Stop(eastNode)
		c.File.Regions[0].Bootstrapped = true
		ok(t, layout.WriteCluster(c.Dir, &c.File))
		place := string(c.Dir.Node(eastNode)) // a symlink to the simulated machine's directory
		machine := must(filepath.EvalSymlinks(place))(t)
		ok(t, errors.Join(os.Remove(place), os.Rename(machine, place)))
		copyDir(t, dir, c.Dir)
	})
	return dir
}

// TestFileCorruption corrupts, truncates or deletes each kind of file in a node directory, and starts the
// node three times. Either every start fails with a one-line error and changes no file, or every start
// ends with all writes and with a key ring that unwraps all keys.
func TestFileCorruption(t *testing.T) {
	sizetest.Slow(t)
	seeds := sizetest.Budget(t, 48)
	dir := populatedDir(t)
	want, err := statedb.Verify(nil, dir.Node(eastNode).State(), domain(), nil)
	if err != nil || len(want.Problems) > 0 {
		t.Fatal(want, err)
	}

	files := slices.DeleteFunc(pathsUnder(t, dir), func(path string) bool { return !corruptible.MatchString(path) })
	rejected, harmless := map[string]int{}, map[string]int{}
	for seed := range seeds {
		r := rand.New(rand.NewPCG(uint64(seed), 17))
		path := files[seed%len(files)]
		kind, _ := kindOf(path)
		copied := copyOf(t, dir)
		how := corrupt(t, filepath.Join(string(copied), path), r)
		before := imageOf(t, copied)
		failures := 0
		const starts = 3
		for start := range starts {
			what := fmt.Sprintf("seed %d: %s, %s: start %d", seed, path, how, start+1)
			err := runOnce(copied)
			if err == nil {
				wantComplete(t, what, copied.Node(eastNode), want.Meta)
				continue
			}
			failures++
			if text := err.Error(); strings.Contains(text, "\n") || !strings.Contains(text, eastNode) {
				t.Errorf("%s: unexpected error text: %s", what, text)
			}
			if !maps.Equal(imageOf(t, copied), before) {
				t.Errorf("%s: files have changed: %v", what, err)
			}
		}
		switch failures {
		case 0:
			harmless[kind.path]++
		case starts:
			rejected[kind.path]++
		default:
			t.Errorf("seed %d: %s, %s: only %d starts failed", seed, path, how, failures)
		}
	}
	t.Logf("%d files corrupted; rejected at startup %v, harmless %v", seeds, rejected, harmless)
}

// imageOf returns the contents of the files in dir, by path.
func imageOf(t *testing.T, dir layout.Dir) map[string]string {
	image := map[string]string{}
	for _, path := range pathsUnder(t, dir) {
		image[path] = string(must(os.ReadFile(filepath.Join(string(dir), path)))(t))
	}
	return image
}

// wantComplete checks that a stopped node has the history up to want, and can unwrap all of its keys.
func wantComplete(t *testing.T, what string, d layout.NodeDir, want statedb.Meta) {
	t.Helper()
	witness := statedb.ChainWitness{Life: want.Life, Seq: want.Seq, Chain: want.Chain}
	got, err := statedb.Verify(nil, d.State(), domain(), nil, witness)
	if err != nil || len(got.Problems) > 0 || got.Meta.Seq < want.Seq {
		t.Errorf("%s: the node had %+v (%v), want %+v", what, got, err, want)
	}
	ring := must(d.Ring().Open())(t)
	ok(t, statedb.Read(d.State(), func(state rows.Reader) {
		if check := region.CheckRing(state, ring); check.Unwrapped == 0 || check.Unwrapped != check.Total() {
			t.Errorf("%s: keys were shredded: %+v", what, check)
		}
	}))
}

// corruptible matches the files from which a node reads its identity and state.
var corruptible = regexp.MustCompile(`/(node.json|root.key|keystore|CURRENT|.*\.sst|.*\.log|MANIFEST.*|marker.*|raft.db|state.bin|meta.json)$`)

func domain() statedb.Domain {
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
	config, err := node.Load(dir, eastNode, node.Machine{Network: memnet.New().Host()}, slog.New(slog.DiscardHandler))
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
