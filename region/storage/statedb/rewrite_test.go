package statedb

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/eventlog/logtest"
)

// rewrite runs Rewrite on snap and returns the new snapshot.
func rewrite(t *testing.T, snap []byte, o RewriteOptions) (Rewritten, []byte, error) {
	t.Helper()
	o.Domain = logtest.Counters{}
	var out bytes.Buffer
	scratch := filepath.Join(t.TempDir(), "scratch")
	done, err := Rewrite(bytes.NewReader(snap), scratch, o, &out)
	if _, exists := os.Stat(scratch); exists == nil {
		t.Error("scratch directory was not removed")
	}
	return done, out.Bytes(), err
}

// restoreAndVerify restores a snapshot into a new store and runs Verify on it.
func restoreAndVerify(t *testing.T, snap []byte, m Meta) (*pebbleStore, Report) {
	t.Helper()
	c := config(vfs.NewMem())
	c.ClusterID = m.ClusterID
	s := openWith(t, c)
	if err := s.Restore(bytes.NewReader(snap)); err != nil {
		t.Fatal(err)
	}
	if s.Meta() != m {
		t.Errorf("restored %+v, want %+v", s.Meta(), m)
	}
	if err := s.Checkpoint("copy"); err != nil {
		t.Fatal(err)
	}
	r, err := Verify(c.FS, "copy", logtest.Counters{}, nil)
	if err != nil {
		t.Fatal(err)
	}
	return s, r
}

// TestRewrite checks that rewriting preserves the rows, and that the hash chain changes exactly
// when the cluster ID or the life does.
func TestRewrite(t *testing.T) {
	s := filled(t, vfs.NewMem(), randSeed(11), 300)
	snap, was := stream(t, s), s.Meta()
	for _, o := range []RewriteOptions{{}, {Life: 7}, {ClusterID: "another"}} {
		done, out, err := rewrite(t, snap, o)
		if err != nil {
			t.Fatal(err)
		}
		m := done.Meta
		if done.From != was {
			t.Errorf("metadata of the input = %v, want %v", done.From, was)
		}
		if m.Seq != was.Seq {
			t.Errorf("rewritten Seq = %v, want %v", m.Seq, was.Seq)
		}
		if m.Index != was.Index {
			t.Errorf("rewritten Index = %v, want %v", m.Index, was.Index)
		}
		if m.Digest != was.Digest {
			t.Errorf("rewritten Digest = %v, want %v", m.Digest, was.Digest)
		}
		sameIdentity := o.Life == 0 && o.ClusterID == ""
		if kept := m.Chain == was.Chain; kept != sameIdentity {
			t.Errorf("with life %d and cluster %q, the hash chain was kept: %t, want %t",
				o.Life, o.ClusterID, kept, sameIdentity)
		}
		if len(done.Lost) != 0 {
			t.Errorf("lost materials = %+v, want none", done.Lost)
		}
		if m.Life != max(o.Life, was.Life) {
			t.Errorf("life %d", m.Life)
		}
		next, report := restoreAndVerify(t, out, m)
		if !report.OK() {
			t.Errorf("verified: %q", report.Problems)
		}
		if a, b := len(dump(next)), len(dump(s)); a != b {
			t.Errorf("%d rows became %d", b, a)
		}
	}
}

// TestRewriteToSeq checks a point-in-time restore to a sequence number.
func TestRewriteToSeq(t *testing.T) {
	entries := history(randSeed(12), 300)
	s := open(t, vfs.NewMem())
	s.Apply(entries[:150])
	then := s.Meta()
	s.Apply(entries[150:])
	snap := stream(t, s)
	done, out, err := rewrite(t, snap, RewriteOptions{Seq: then.Seq})
	if err != nil {
		t.Fatal(err)
	}
	if done.Meta.Seq != then.Seq || done.Meta.Digest != then.Digest {
		t.Errorf("rewritten to %+v, the state was %+v", done.Meta, then)
	}
	_, report := restoreAndVerify(t, out, done.Meta)
	for _, p := range report.Problems { // the only acceptable problem is key material deleted after the restore point
		if !strings.Contains(p, "is missing") {
			t.Errorf("verified: %s", p)
		}
	}
	if len(report.Problems) != len(done.Lost) || !report.ChainOK {
		t.Errorf("problems %q, but %d materials are lost", report.Problems, len(done.Lost))
	}
	if _, _, err := rewrite(t, snap, RewriteOptions{Seq: s.Meta().Seq + 1}); err == nil || !strings.Contains(err.Error(), "ends with record") {
		t.Errorf("beyond the end: %v", err)
	}
}

// TestRewriteToTime checks a point-in-time restore to a timestamp.
func TestRewriteToTime(t *testing.T) {
	s := open(t, vfs.NewMem())
	s.Apply(timedEntries(10, 20, 20, 35))
	for at, seq := range map[int64]uint64{9: 0, 10: 1, 19: 1, 20: 3, 34: 3, 100: 4} {
		if done, _, err := rewrite(t, stream(t, s), RewriteOptions{At: at}); err != nil || done.Meta.Seq != seq {
			t.Errorf("at %d: record %d, %v; want %d", at, done.Meta.Seq, err, seq)
		}
	}
}

// timedEntries returns one log entry for each timestamp.
func timedEntries(at ...int64) (entries []eventlog.Entry) {
	for i, ms := range at {
		data := logtest.Entry(1, ms, []eventlog.Event{logtest.Event(logtest.Add, "x")})
		entries = append(entries, eventlog.Entry{Index: uint64(i + 2), Term: 1, Data: data})
	}
	return entries
}

// TestInspectDetectsCorruption checks that Inspect rejects a snapshot that is corrupted or
// truncated at any byte, and reports the frame offset.
func TestInspectDetectsCorruption(t *testing.T) {
	s := filled(t, vfs.NewMem(), randSeed(13), 40)
	snap := stream(t, s)
	if m, _, err := Inspect(bytes.NewReader(snap), nil); err != nil || m.Meta != s.Meta() {
		t.Fatalf("a whole snapshot: %v", err)
	}
	for i := range snap {
		corrupted := bytes.Clone(snap)
		corrupted[i] ^= 0x10
		_, _, err := Inspect(bytes.NewReader(corrupted), nil)
		if err == nil {
			t.Errorf("byte %d changed unnoticed", i)
		}
		if i == len(snap)-1 && !strings.Contains(err.Error(), "in the frame at byte ") {
			t.Errorf("byte %d: %v", i, err)
		}
		if _, _, err := Inspect(bytes.NewReader(snap[:i]), nil); err == nil {
			t.Errorf("cut after %d bytes unnoticed", i)
		}
	}
}

// TestRewriteEndsAfterAnyFailedWrite fails each check in turn, which includes every write of a table.
func TestRewriteEndsAfterAnyFailedWrite(t *testing.T) {
	snap := stream(t, filled(t, vfs.NewMem(), randSeed(11), 10))
	for failAt := int64(1); ; failAt++ {
		var calls atomic.Int64
		_, _, err := rewrite(t, snap, RewriteOptions{Check: func() error {
			if calls.Add(1) >= failAt {
				return syscall.ENOSPC
			}
			return nil
		}})
		if calls.Load() < failAt && failAt > 10 && err == nil {
			return
		}
		if !errors.Is(err, syscall.ENOSPC) {
			t.Fatalf("after check %d failed, the error is %v", failAt, err)
		}
	}
}
