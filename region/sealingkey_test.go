package region_test

import (
	"context"
	"crypto/rand"
	"errors"
	"log/slog"
	"path/filepath"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/keyengine/keyring"
	"github.com/meridian-kms/meridian/region"
)

// disks holds each node's key ring, both in memory and as saved on a fake disk.
type disks struct {
	t     *testing.T
	root  *keyring.Root
	rings [3]*keyring.Ring

	mu     sync.Mutex
	saved  [3][]byte
	broken [3]bool // makes save fail
}

func newDisks(t *testing.T) *disks {
	root, err := keyring.CreateRoot(filepath.Join(t.TempDir(), "root.key"), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	first, err := keyring.New("cluster", place.Region, rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	d := &disks{t: t, root: root}
	bytes, err := first.Encode(root, rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	for i := range d.rings {
		d.saved[i] = bytes
		d.rings[i] = d.load(i)
	}
	return d
}

// load decodes node i's saved key ring.
func (d *disks) load(i int) *keyring.Ring {
	d.mu.Lock()
	defer d.mu.Unlock()
	r, err := keyring.Decode(d.saved[i], d.root)
	if err != nil {
		d.t.Fatal(err)
	}
	return r
}

func (d *disks) save(i int) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.broken[i] {
		return errors.New("injected disk failure")
	}
	bytes, err := d.rings[i].Encode(d.root, rand.Reader)
	if err == nil {
		d.saved[i] = bytes
	}
	return err
}

// setBroken controls whether saving node i's key ring fails.
func (d *disks) setBroken(i int, broken bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.broken[i] = broken
}

func (d *disks) fixture() *fixture {
	return newFixtureWith(d.t, fixtureConfig{
		place: place, regions: []string{place.Region}, logger: slog.New(slog.DiscardHandler),
		ring: func(i int) *keyring.Ring { return d.rings[i] }, save: d.save,
	})
}

// later advances all wall clocks and elects node i, which then samples them. Node i must not be the
// current leader, because a leader interrupted mid-commit could step down during its next term.
func (fx *fixture) later(by time.Duration, i int) {
	fx.t.Helper()
	before := fx.nodes[i].Now()
	for j := range fx.skew {
		fx.skew[j].Add(int64(by))
	}
	fx.lead(i)
	until(fx.t.Context(), func() bool { return fx.nodes[i].Now() >= before+by.Milliseconds() })
}

// soon returns a context with a generous timeout for polling in tests.
func soon(t testing.TB) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	t.Cleanup(cancel)
	return ctx
}

// awaitSealingStep repeatedly triggers the leader's sealing key check until ring reaches step want.
func (fx *fixture) awaitSealingStep(leader int, ring *keyring.Ring, want uint64) {
	until(soon(fx.t), func() bool {
		fx.nodes[leader].StepSealingKey(fx.t.Context())
		return ring.SealingStep() >= want
	})
}

// The sealing key ratchets once a day on every node, in memory and on disk, and keys more than two
// steps old are erased from both.
func TestSealingKeysAdvance(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDisks(t)
		fx := d.fixture()
		fx.lead(0)
		fx.nodes[0].StepSealingKey(t.Context()) // a no-op while the log is empty
		fx.key("SYMMETRIC_DEFAULT", "ENCRYPT_DECRYPT")
		wantStep := func(leader int, want uint64) {
			t.Helper()
			fx.awaitSealingStep(leader, d.rings[leader], want)
			for i, ring := range d.rings {
				until(soon(t), func() bool { return ring.SealingStep() >= want })
				until(soon(t), func() bool { return d.load(i).SealingStep() >= want })
				if memory, disk := ring.SealingStep(), d.load(i).SealingStep(); memory != want || disk != want {
					t.Errorf("node %d is at step %d, its disk at %d, want %d", i+1, memory, disk, want)
				}
			}
		}
		wantStep(node1, 0)
		if err := fx.nodes[0].AdvanceClock(t.Context(), 90*24*time.Hour.Milliseconds()); err != nil {
			t.Fatal(err)
		}
		wantStep(node1, 0) // AdvanceClock must not ratchet the sealing key
		fx.later(25*time.Hour, 1)
		wantStep(node2, 1)
		seq := fx.nodes[1].Store.Seq()
		wantStep(node2, 1)
		if fx.nodes[1].Store.Seq() != seq {
			t.Error("a step was logged twice")
		}
		fx.later(96*time.Hour, 2)
		wantStep(node3, 5)
		for i, memory := range d.rings {
			for _, ring := range []*keyring.Ring{memory, d.load(i)} {
				if _, err := ring.SealingKey(2); !errors.Is(err, keyring.ErrErased) {
					t.Errorf("node %d still has the key of step 2: %v", i+1, err)
				}
				if _, err := ring.SealingKey(3); err != nil {
					t.Errorf("node %d lacks the key of step 3: %v", i+1, err)
				}
			}
		}
	})
}

// A node that crashes before saving its ratcheted key ring derives the same sealing key on restart,
// and saves it.
func TestSealingKeyAfterCrash(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDisks(t)
		fx := d.fixture()
		fx.lead(0)
		fx.key("SYMMETRIC_DEFAULT", "ENCRYPT_DECRYPT")
		d.setBroken(2, true)
		fx.later(121*time.Hour, 1)
		fx.awaitSealingStep(node2, d.rings[node3], 5)
		want, err := d.rings[2].SealingKey(5)
		if err != nil {
			t.Fatal(err)
		}
		fx.nodes[2].Close()
		if step := d.load(2).SealingStep(); step != 0 {
			t.Fatalf("step %d was saved: nothing is tested", step)
		}

		d.rings[2] = d.load(2)
		d.setBroken(2, false)
		c := fx.nodes[2].Config
		c.Ring = d.rings[2]
		again := region.New(c)
		defer again.Close()
		got, err := d.rings[2].SealingKey(5)
		if err != nil || string(got) != string(want) {
			t.Errorf("sealing key of step 5 differs after restart: %v", err)
		}
		until(soon(t), func() bool { return d.load(2).SealingStep() == 5 })
		if _, err := d.load(2).SealingKey(2); !errors.Is(err, keyring.ErrErased) {
			t.Errorf("the key of step 2 is on the disk: %v", err)
		}
	})
}

// A restore can leave the key ring many steps ahead of the log. It still takes one a day.
func TestSealingKeyAheadOfLogKeepsRotating(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDisks(t)
		for _, ring := range d.rings {
			if err := ring.AdvanceTo(30); err != nil {
				t.Fatal(err)
			}
		}
		fx := d.fixture()
		fx.lead(0)
		fx.key("SYMMETRIC_DEFAULT", "ENCRYPT_DECRYPT")

		for day := 1; day <= 10; day++ {
			leader, before := day%3, d.rings[day%3].SealingStep()
			fx.later(24*time.Hour, leader)
			fx.awaitSealingStep(leader, d.rings[leader], before+1)
			fx.nodes[leader].StepSealingKey(t.Context())
			synctest.Wait()
			if steps := d.rings[leader].SealingStep() - before; steps == 0 || (day > 1 && steps > 1) {
				t.Fatalf("day %d: the key ring took %d steps, want 1", day, steps)
			}
		}
	})
}
