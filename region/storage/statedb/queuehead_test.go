package statedb

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/eventlog/logtest"
	"github.com/meridian-kms/meridian/keyengine/rows"
)

// dequeuing is a Counters domain that periodically deletes its first counters, like a queue
// consumer.
type dequeuing struct{ logtest.Counters }

func (d dequeuing) Evolve(w rows.Writer, seq uint64, r *eventlog.Record) error {
	if err := d.Counters.Evolve(w, seq, r); err != nil || seq%5 < 2 {
		return err
	}
	var first [][]byte
	for key := range w.Scan([]byte("k/"), nil) {
		if first = append(first, bytes.Clone(key)); len(first) > int(seq%3) {
			break
		}
	}
	for _, key := range first {
		if seq%4 > 0 {
			w.Delete(key)
		}
	}
	return nil
}

// queuedDomain is the dequeuing domain with the store's queue head cache enabled.
type queuedDomain struct{ dequeuing }

func (queuedDomain) Queue() []byte { return []byte("k/") }

// TestQueueHeadCache checks that caching the queue head changes neither the state nor scan results,
// across random batches, inserts before the head, snapshot restores and replay.
func TestQueueHeadCache(t *testing.T) {
	moved := 0
	for seed := range uint64(20) {
		r := rand.New(rand.NewPCG(seed, 5))
		entries := history(randSeed(seed+100), 200)
		plain, quick := config(vfs.NewMem()), config(vfs.NewMem())
		plain.Domain, quick.Domain = dequeuing{}, queuedDomain{}
		want, got := openWith(t, plain), openWith(t, quick)
		for len(entries) > 0 {
			n := 1 + r.IntN(min(len(entries), 9))
			want.Apply(entries[:n])
			got.Apply(entries[:n])
			if got.Meta() != want.Meta() {
				t.Fatalf("seed %d: %+v, want %+v", seed, got.Meta(), want.Meta())
			}
			if !slices.Equal(keysOf(got), keysOf(want)) {
				t.Fatalf("seed %d: after record %d: keys = %q, want %q", seed, want.Meta().Seq, keysOf(got), keysOf(want))
			}
			if at := got.current.Load().head.at.Load(); at != nil && !bytes.Equal(*at, []byte("k/")) {
				moved++
			}
			entries = entries[n:]
			if r.IntN(20) == 0 { // continue on a new store restored from a snapshot
				c := config(vfs.NewMem())
				c.Domain = queuedDomain{}
				next := openWith(t, c)
				if err := next.Restore(bytes.NewReader(stream(t, got))); err != nil {
					t.Fatal(err)
				}
				got = next
			}
		}
		if err := got.Checkpoint("copy"); err != nil {
			t.Fatal(err)
		}
		if r, err := Verify(got.cfg.FS, "copy", queuedDomain{}, nil); err != nil || !r.OK() || r.Meta != want.Meta() {
			t.Fatalf("seed %d: Verify returned %v, %+v", seed, err, r)
		}
	}
	if moved == 0 {
		t.Error("the queue head was never cached")
	}
}

func keysOf(r rows.Reader) (keys []string) {
	for key := range r.Scan([]byte("k/"), nil) {
		keys = append(keys, string(key))
	}
	return keys
}
