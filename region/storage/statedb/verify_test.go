package statedb

import (
	"bytes"
	"encoding/hex"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/eventlog/logtest"
	"github.com/meridian-kms/meridian/keyengine/canonical"
)

// TestVerify checks that an intact store has no problems and that Verify identifies each kind of
// corrupt row.
func TestVerify(t *testing.T) {
	set := func(key, value []byte) func(db *pebble.DB) error {
		return func(db *pebble.DB) error { return db.Set(key, value, pebble.Sync) }
	}
	del := func(key []byte) func(db *pebble.DB) error {
		return func(db *pebble.DB) error { return db.Delete(key, pebble.Sync) }
	}
	change := func(key []byte, how func(value []byte) []byte) func(db *pebble.DB) error {
		return func(db *pebble.DB) error {
			v, closer, err := db.Get(key)
			if err != nil {
				return err
			}
			v = how(bytes.Clone(v))
			return errors.Join(closer.Close(), db.Set(key, v, pebble.Sync))
		}
	}
	stored := func(how func(*Stored)) func([]byte) []byte {
		return func(v []byte) []byte {
			e, err := decodeStored(eventKey(2), v)
			if err != nil {
				t.Fatal(err)
			}
			how(&e)
			return canonical.Marshal(e)
		}
	}
	meta := func(how func(*Meta)) func([]byte) []byte {
		return func(v []byte) []byte {
			m, err := decodeMeta(v)
			if err != nil {
				t.Fatal(err)
			}
			how(&m)
			return m.encode()
		}
	}
	otherRecord, _, _ := logtest.Counters{}.Split(logtest.AddTo(1, "z"))
	for _, c := range []struct {
		name        string
		corrupt     func(db *pebble.DB) error
		chain       bool
		wantProblem string // expected substring of a problem; empty if none is expected
	}{
		{"nothing", func(*pebble.DB) error { return nil }, true, ""},
		{"counter changed", set([]byte("k/b"), []byte{0, 0, 0, 0, 0, 0, 0, 9}), true, `row "k/b" differs`},
		{"counter removed", del([]byte("k/b")), true, `row "k/b" is missing`},
		{"extra counter", set([]byte("k/z"), []byte{1}), true, `row "k/z" was not produced by the event log`},
		{"index row removed", del([]byte("o/b")), true, `row "o/b" is missing`},
		{"extra index row", set([]byte("o/z"), nil), true, `row "o/z" was not produced by the event log`},
		{"secret removed", del(secretKey(logtest.SecretID("s"))), true, "is missing"},
		{"extra secret", set(secretKey(logtest.SecretID("z")), nil), true, "is not used by any key"},
		{"record removed", del(eventKey(2)), false, "record 3 follows record 1"},
		{"last record removed", del(eventKey(5)), false, "the event log ends at record 4, but the state is at record 5"},
		{"record changed", change(eventKey(2), stored(func(s *Stored) { s.Record = otherRecord })), false, "the hash chain breaks at record 2"},
		{"record unreadable", change(eventKey(2), stored(func(s *Stored) { s.Record = []byte{0xff} })), false, "record 2: "},
		{"intermediate digest changed", change(eventKey(2), stored(func(s *Stored) { s.Digest[0]++ })), true, "replaying record 2 produces digest"},
		{"digest changed", change(metaKey(), meta(func(m *Meta) { m.Digest[0]++ })), true, "but the metadata has"},
		{"head changed", change(metaKey(), meta(func(m *Meta) { m.Chain[0]++ })), false, "hash chain head does not match the metadata"},
		{"position changed", change(metaKey(), meta(func(m *Meta) { m.Seq++ })), true, "the event log ends at record 5, but the state is at record 6"},
	} {
		fs := vfs.NewMem()
		s, err := openStore(config(fs))
		if err != nil {
			t.Fatal(err)
		}
		for i, e := range [][]eventlog.Event{
			{logtest.Event(logtest.Add, "a")},
			{logtest.Event(logtest.Add, "b"), logtest.Event(logtest.Add, "a")},
			{logtest.Event(logtest.Drop, "a")},
			{logtest.Event(logtest.RequireSecret, "s")},
			{logtest.Event(logtest.Add, "c")},
		} {
			s.Apply([]eventlog.Entry{{
				Index: uint64(i + 1), Term: 1,
				Data: logtest.Entry(1, 0, e, secretsOf(e)...),
			}})
		}
		if err := errors.Join(s.Checkpoint("copy"), s.Close()); err != nil {
			t.Fatal(err)
		}
		db, err := pebble.Open("copy/gen-000001", &pebble.Options{FS: fs, Logger: quietLogger{}})
		if err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(c.corrupt(db), db.Close()); err != nil {
			t.Fatal(err)
		}
		r, err := Verify(fs, "copy", logtest.Counters{}, nil)
		if err != nil {
			t.Errorf("%s: %v", c.name, err)
			continue
		}
		found := strings.Join(r.Problems, "; ")
		if r.ChainOK != c.chain || r.OK() != (c.wantProblem == "") || !strings.Contains(found, c.wantProblem) {
			t.Errorf("%s: chain %v, problems %q, want %v, %q", c.name, r.ChainOK, found, c.chain, c.wantProblem)
		}
		for _, p := range r.Findings {
			if strings.Contains(p.Text, "record ") && !strings.Contains(p.Text, fmt.Sprint("record ", p.Record)) {
				t.Errorf("%s: %q has Record %d", c.name, p, p.Record)
			}
		}
		original, err := Verify(fs, "state", logtest.Counters{}, nil)
		if err != nil {
			t.Fatalf("%s: verify the original: %v", c.name, err)
		}
		if !original.OK() {
			t.Errorf("%s: the original has problems: %q", c.name, original.Problems)
		}
		if original.Digest != original.Stored {
			t.Errorf("%s: the original's computed digest = %v, want %v", c.name, original.Digest, original.Stored)
		}
		if original.Meta.Seq != 5 {
			t.Errorf("%s: the original's Seq = %v, want 5", c.name, original.Meta.Seq)
		}
	}
}

func secretsOf(events []eventlog.Event) (list []eventlog.Secret) {
	for _, e := range events {
		if e.Type == logtest.RequireSecret {
			list = append(list, eventlog.Secret{ID: logtest.SecretID("s"), Leaf: 1, Wrapped: []byte("w")})
		}
	}
	return list
}

// TestVerifyMissingStore checks that a directory without a store yields an error, not a clean
// report.
func TestVerifyMissingStore(t *testing.T) {
	fs := vfs.NewMem()
	if _, err := Verify(fs, "state", logtest.Counters{}, nil); err == nil {
		t.Error("Verify succeeded without a store")
	}
}

// TestGoldenEncodings pins the encodings of the hash chain, the digest and the stored rows.
// Changing them requires a new Format.
func TestGoldenEncodings(t *testing.T) {
	chain := ChainNext(chainStart("cluster", "us-east-1", 1), []byte("record"))
	var d Digest
	d.Add([]byte("k/a"), []byte("1"))
	one := d
	d.Add([]byte("k/b"), []byte("2"))
	d.Sub([]byte("k/a"), []byte("1"))
	d.Add([]byte("k/a"), []byte("1"))
	d.Sub([]byte("k/b"), []byte("2"))
	if d != one {
		t.Errorf("digest %s, want %s", d, one)
	}
	m := Meta{ClusterID: "c", Region: "r", Life: 1, Index: 2, Term: 3, Seq: 4, At: 5, Chain: chain, Digest: one}
	e := Stored{Seq: 4, Index: 2, Term: 3, Chain: chain, Digest: one, Record: []byte("record")}
	for what, got := range map[string][]byte{ // the expected chain and digest were confirmed with an independent program
		"chain": chain[:], "digest": one[:], "meta": m.encode(), "event": canonical.Marshal(e), "key": eventKey(4),
	} {
		if got, want := hex.EncodeToString(got), golden(what); got != want {
			t.Errorf("%s is %s, want %s", what, got, want)
		}
	}
}

func golden(what string) string {
	const (
		chain  = "45cec2d854b1f35a2daf7565f3438303c449a2b2684971eace01b19469536687"
		digest = "becdfc412922f652f40ae88c62e06d94a87050d705e6006ac3700baee7bfa75b"
	)
	return map[string]string{
		"chain":  chain,
		"digest": digest,
		"key":    "652f0000000000000004",
		"meta":   "01a901616302617203010402050306040705085820" + chain + "095820" + digest,
		"event":  "a501020203035820" + chain + "045820" + digest + "05467265636f7264",
	}[what]
}

// TestVerifyDetectsRewrittenHistory checks that a forged log with a self-consistent hash chain
// fails verification against a chain value witnessed earlier.
func TestVerifyDetectsRewrittenHistory(t *testing.T) {
	write := func(second string) (vfs.FS, ChainWitness) {
		fs := vfs.NewMem()
		s, err := openStore(config(fs))
		if err != nil {
			t.Fatal(err)
		}
		for i, key := range []string{"a", second, "c"} {
			s.Apply([]eventlog.Entry{{Index: uint64(i + 1), Term: 1, Data: logtest.AddTo(1, key)}})
		}
		m := s.Meta()
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
		return fs, ChainWitness{Life: m.Life, Seq: m.Seq, Chain: m.Chain}
	}
	fs, witness := write("b")
	other, _ := write("thief")
	another := witness
	another.Life++
	for _, tt := range []struct {
		name    string
		fs      vfs.FS
		witness ChainWitness
		ok      bool
	}{{"original history", fs, witness, true}, {"another", other, witness, false}, {"witness from another life", other, another, true}} {
		r, err := Verify(tt.fs, "state", logtest.Counters{}, nil, tt.witness)
		if err != nil {
			t.Fatalf("%s: Verify: %v", tt.name, err)
		}
		problems := strings.Join(r.Problems, "; ")
		if r.OK() != tt.ok {
			t.Errorf("%s: OK = %t, want %t; problems: %q", tt.name, r.OK(), tt.ok, problems)
		}
		if want := "history up to record 3 differs"; !tt.ok && !strings.Contains(problems, want) {
			t.Errorf("%s: problems %q lack %q", tt.name, problems, want)
		}
	}
}
