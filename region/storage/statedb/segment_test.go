package statedb

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/eventlog/logtest"
	"github.com/meridian-kms/meridian/keyengine/canonical"
)

// memArchive is an in-memory archive of event log segments.
type memArchive struct {
	parts []part
}

type part struct {
	Segment
	bytes []byte
}

// fill archives the given number of 1 KiB segments and truncates them from s's event log.
func (a *memArchive) fill(t testing.TB, s *pebbleStore, parts int) {
	t.Helper()
	for range parts {
		v := s.view()
		g, ok := v.OldestSegment(1 << 10)
		if !ok {
			t.Fatal("no segment is ready to archive")
		}
		var b bytes.Buffer
		if _, err := g.WriteTo(&b); err != nil {
			t.Fatal(err)
		}
		v.Close()
		a.parts = append(a.parts, part{g, b.Bytes()})
		applyTruncation(s, g.Last)
	}
}

// applyTruncation applies a record that truncates the event log up to and including last.
func applyTruncation(s *pebbleStore, last eventlog.Link) {
	at := s.Applied()
	s.Apply([]eventlog.Entry{{Index: at.Index + 1, Term: at.Term, Data: logtest.Framed(canonical.Marshal(eventlog.Record{
		Version: eventlog.RecordVersion, Term: at.Term, Archived: &last,
	}))}})
}

func (a *memArchive) past(Archived, uint64) iter.Seq2[Stored, error] {
	return func(yield func(Stored, error) bool) {
		for _, p := range a.parts {
			for e, err := range ReadSegment(bytes.NewReader(p.bytes)) {
				if !yield(e, err) || err != nil {
					return
				}
			}
		}
	}
}

// TestArchiveTruncation checks that truncating archived records preserves the state, and that
// snapshots, restarts and Verify still work afterwards.
func TestArchiveTruncation(t *testing.T) {
	entries := history(randSeed(21), 500)
	disk := vfs.NewMem()
	s, err := openStore(config(disk))
	if err != nil {
		t.Fatal(err)
	}
	s.Apply(entries[:400])
	early, rows, digest := stream(t, s), len(dump(s)), s.Meta().Digest
	var a memArchive
	a.fill(t, s, 3)
	archived := s.Meta().Archived
	if left := rows - len(dump(s)); left != int(archived.Seq)-3 || s.Meta().Digest != digest || archived.Seq < 20 {
		t.Fatalf("%d fewer rows after archiving %+v, digest %s", left, archived, s.Meta().Digest)
	}
	if _, exists := s.Event(archived.Seq); exists {
		t.Error("the last archived record is still in the event log")
	}
	applyTruncation(s, a.parts[0].Last) // a leader repeats an old truncation after an ambiguous append
	if s.Meta().Archived != archived {
		t.Errorf("archived position regressed to %+v", s.Meta().Archived)
	}
	if err := s.Restore(bytes.NewReader(early)); err != nil || s.Meta().Archived != archived {
		t.Errorf("restoring an older snapshot changed the archived position or failed: %v", err)
	}

	other := open(t, vfs.NewMem())
	if err := other.Restore(bytes.NewReader(stream(t, s))); err != nil || other.Meta() != s.Meta() {
		t.Fatalf("restored %+v, want %+v: %v", other.Meta(), s.Meta(), err)
	}
	more := logtest.AddTo(99, "more")
	for _, s := range []*pebbleStore{s, other} {
		s.Apply([]eventlog.Entry{{Index: 5000, Term: 99, Data: more}})
	}
	if other.Meta() != s.Meta() {
		t.Error("restored store diverged from its source")
	}
	if err := errors.Join(s.Checkpoint("copy"), s.Close()); err != nil {
		t.Fatal(err)
	}
	again := open(t, disk)
	if again.Meta() != other.Meta() {
		t.Errorf("opened at %+v", again.Meta())
	}

	r, err := Verify(disk, "copy", logtest.Counters{}, a.past)
	if err != nil {
		t.Fatalf("Verify with the archive: %v", err)
	}
	if !r.OK() {
		t.Errorf("with the archive, Verify found problems: %q", r.Problems)
	}
	if r.ArchiveErr != nil {
		t.Errorf("with the archive, Unread = %v, want nil", r.ArchiveErr)
	}
	if r.Digest != r.Stored {
		t.Errorf("with the archive, the computed digest = %v, want %v", r.Digest, r.Stored)
	}
	r, err = Verify(disk, "copy", logtest.Counters{}, nil)
	if err != nil {
		t.Fatalf("Verify without the archive: %v", err)
	}
	if !r.OK() {
		t.Errorf("without the archive, Verify found problems: %q", r.Problems)
	}
	if !errors.Is(r.ArchiveErr, fs.ErrNotExist) {
		t.Errorf("without the archive, Unread = %v, want ErrNotExist", r.ArchiveErr)
	}
	if r.Digest != r.Stored {
		t.Errorf("without the archive, the computed digest = %v, want %v", r.Digest, r.Stored)
	}
	a.parts[1].bytes[700] ^= 1
	r, err = Verify(disk, "copy", logtest.Counters{}, a.past)
	if err != nil || r.OK() || !strings.Contains(fmt.Sprint(r.Problems), "archive: ") {
		t.Errorf("with a damaged archive: %+v, %v", r, err)
	}
}

// TestSegmentsAreDeterministic checks that different nodes produce identical segments and that the
// newest record is never archived.
func TestSegmentsAreDeterministic(t *testing.T) {
	entries := history(randSeed(22), 200)
	var segments [][]byte
	for _, n := range []int{150, 200} {
		s := open(t, vfs.NewMem())
		s.Apply(entries[:n])
		v := s.view()
		g, ok := v.OldestSegment(3000)
		var b bytes.Buffer
		if _, err := g.WriteTo(&b); err != nil || !ok {
			t.Fatal(ok, err)
		}
		if _, ok := v.OldestSegment(1 << 20); ok {
			t.Error("segment includes the newest record")
		}
		v.Close()
		segments = append(segments, b.Bytes())
	}
	if !bytes.Equal(segments[0], segments[1]) {
		t.Error("two segments of the same records differ")
	}
}

// TestTruncationMismatchIsFatal checks that a node stops if the record that the leader archived is
// not in its own event log.
func TestTruncationMismatchIsFatal(t *testing.T) {
	for _, last := range []eventlog.Link{{Seq: 5}, {Seq: 1000}} {
		s := filled(t, vfs.NewMem(), randSeed(23), 50)
		if !panics(func() { applyTruncation(s, last) }) {
			t.Errorf("truncation at mismatched record %d was accepted", last.Seq)
		}
	}
}

// TestRewriteTruncatedLog checks that a full rewrite works without the archive, while a
// point-in-time restore requires it.
func TestRewriteTruncatedLog(t *testing.T) {
	s := filled(t, vfs.NewMem(), randSeed(24), 300)
	var a memArchive
	a.fill(t, s, 2)
	snap := stream(t, s)
	done, out, err := rewrite(t, snap, RewriteOptions{ClusterID: "another", Life: 3})
	if err != nil {
		t.Fatalf("rewrite: %v", err)
	}
	if done.Meta.Life != 3 {
		t.Fatalf("rewritten Life = %v, want 3", done.Meta.Life)
	}
	if done.Meta.Digest != s.Meta().Digest {
		t.Fatalf("rewritten Digest = %v, want %v", done.Meta.Digest, s.Meta().Digest)
	}
	if done.Meta.Archived != s.Meta().Archived {
		t.Fatalf("rewritten Archived = %v, want %v", done.Meta.Archived, s.Meta().Archived)
	}
	if _, r := restoreAndVerify(t, out, done.Meta); !r.OK() {
		t.Errorf("verified: %q", r.Problems)
	}
	if _, _, err := rewrite(t, snap, RewriteOptions{Seq: 7}); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("to record 7 without the archive: %v", err)
	}
	done, out, err = rewrite(t, snap, RewriteOptions{Seq: 7, Archive: a.past})
	if err != nil || done.Meta.Seq != 7 || done.Meta.Archived.Seq != 0 {
		t.Fatalf("to record 7: %+v, %v", done.Meta, err)
	}
	if _, r := restoreAndVerify(t, out, done.Meta); !r.ChainOK {
		t.Errorf("verified: %q", r.Problems)
	}
	done, out, err = rewrite(t, snap, RewriteOptions{ClusterID: "another", Seq: s.Meta().Seq, Archive: a.past})
	if err != nil {
		t.Fatal(err)
	}
	if _, r := restoreAndVerify(t, out, done.Meta); !r.OK() {
		t.Errorf("full replay: %q", r.Problems)
	}
}
