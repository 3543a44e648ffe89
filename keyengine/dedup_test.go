package keyengine_test

import (
	"bytes"
	"fmt"
	"iter"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/rows"
	"github.com/meridian-kms/meridian/keyengine/rows/rowstest"
)

func dedupKey(n int) []byte { return fmt.Appendf(nil, "%032d", n) }

// evolveCommand calls EvolveCommands for a log record with a single command.
func evolveCommand(w rows.Writer, at int64, dedup []byte, operation string, reply []byte) {
	keyengine.EvolveCommands(w, at, []keyengine.CommandReply{{Dedup: dedup, Operation: operation, Reply: reply}})
}

func TestCachedReplyExpires(t *testing.T) {
	var m rows.Memory
	view := keyengine.NewView(&m, keyengine.Place{Partition: "aws", Region: "us-east-1"})
	evolveCommand(&m, start, dedupKey(1), "CreateKey", []byte("reply"))

	op, reply, ok := view.CachedReply(dedupKey(1))
	if !ok || op != "CreateKey" || !bytes.Equal(reply, []byte("reply")) {
		t.Fatalf("remembered %q %q %v", op, reply, ok)
	}
	if _, _, ok := view.CachedReply(dedupKey(2)); ok {
		t.Fatal("found a reply for an unknown key")
	}
	if _, _, ok := view.CachedReply(nil); ok {
		t.Fatal("found a reply for an empty key")
	}

	evolveCommand(&m, start+keyengine.DedupWindow-1, nil, "RunDue", nil)
	if _, _, ok := view.CachedReply(dedupKey(1)); !ok {
		t.Fatal("reply expired too early")
	}
	evolveCommand(&m, start+keyengine.DedupWindow, nil, "RunDue", nil)
	if _, _, ok := view.CachedReply(dedupKey(1)); ok {
		t.Fatal("reply did not expire")
	}
	if m.Len() != 0 {
		t.Fatalf("%d rows left", m.Len())
	}
}

func TestReplyExpiryIsIncremental(t *testing.T) {
	var m rows.Memory
	for i := range 100 {
		evolveCommand(&m, start, dedupKey(i), "CreateKey", nil)
	}
	late := int64(start + 2*keyengine.DedupWindow)
	before := m.Len()
	evolveCommand(&m, late, nil, "RunDue", nil)
	if removed := before - m.Len(); removed == 0 || removed > 20 {
		t.Fatalf("one command removed %d rows", removed)
	}
	for i := range 60 { // old responses expire faster than new ones are added
		evolveCommand(&m, late, dedupKey(1000+i), "CreateKey", nil)
	}
	if m.Len() != 2*60 {
		t.Fatalf("%d rows left", m.Len())
	}
}

func TestReusedDedupKeyResetsExpiry(t *testing.T) {
	var m rows.Memory
	view := keyengine.NewView(&m, keyengine.Place{Partition: "aws", Region: "us-east-1"})
	evolveCommand(&m, start, dedupKey(1), "CreateKey", []byte("first"))
	evolveCommand(&m, start+1000, dedupKey(1), "CreateKey", []byte("second"))
	evolveCommand(&m, start+keyengine.DedupWindow, nil, "RunDue", nil)
	if _, reply, _ := view.CachedReply(dedupKey(1)); !bytes.Equal(reply, []byte("second")) {
		t.Fatalf("remembered %q", reply)
	}
	if m.Len() != 2 {
		t.Fatalf("%d rows", m.Len())
	}
}

// TestEvolveCommandsBatch checks that one log record with many commands yields the same rows as one
// record per command, and that it scans only once when nothing has expired.
func TestEvolveCommandsBatch(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var together, alone rows.Memory
		at := int64(start)
		for range rapid.IntRange(1, 8).Draw(t, "records") {
			at += rapid.Int64Range(0, keyengine.DedupWindow).Draw(t, "later")
			replies := make([]keyengine.CommandReply, rapid.IntRange(1, 12).Draw(t, "commands"))
			for i := range replies {
				if n := rapid.IntRange(0, 20).Draw(t, "command"); n > 0 {
					replies[i] = keyengine.CommandReply{Dedup: dedupKey(n), Operation: "CreateKey", Reply: fmt.Append(nil, at, i)}
				}
				keyengine.EvolveCommands(&alone, at, replies[i:i+1])
			}
			keyengine.EvolveCommands(&together, at, replies)
			if got, want := rowstest.All(&together, nil, nil), rowstest.All(&alone, nil, nil); !slices.Equal(got, want) {
				t.Fatalf("rows are %q, want %q", got, want)
			}
		}
	})
	w := &scanCounter{Writer: new(rows.Memory)}
	keyengine.EvolveCommands(w, start, make([]keyengine.CommandReply, 100))
	if w.n != 1 {
		t.Errorf("%d scans for a hundred commands", w.n)
	}
}

// scanCounter wraps a rows.Writer and counts calls to Scan.
type scanCounter struct {
	rows.Writer
	n int
}

// Scan implements rows.Reader.
func (s *scanCounter) Scan(prefix, after []byte) iter.Seq2[[]byte, []byte] {
	s.n++
	return s.Writer.Scan(prefix, after)
}
