package watermark

import (
	"os"
	"testing"

	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/storage/statedb"
)

func TestOnlyIntactOwnFileCounts(t *testing.T) {
	d, n := layout.Dir(t.TempDir()), layout.Node{Name: "us-east-1/1", ID: "a"}
	want := Mark{Index: 7, Term: 2, Seq: 3, Chain: [32]byte{1}}
	for _, m := range []statedb.Meta{{Index: 7, Term: 2, Seq: 3, Chain: want.Chain}, {Index: 6}} { // as after a crash
		w, err := Open(d, n)
		if err != nil {
			t.Fatal(err)
		}
		if err := w.Raise(&m); err != nil {
			t.Fatal(err)
		}
		w.Close()
		if got := Read(d, n); got != want {
			t.Errorf("the watermark is %v, want %v", got, want)
		}
	}
	if got := Read(d, layout.Node{Name: n.Name, ID: "b"}); got != (Mark{}) {
		t.Errorf("a replacement has the watermark %v", got)
	}

	intact, err := os.ReadFile(path(d, n))
	if err != nil {
		t.Fatal(err)
	}
	for i := range intact {
		flipped := append([]byte{}, intact...)
		flipped[i] ^= 1
		for _, damaged := range [][]byte{flipped, intact[:i]} {
			if err := os.WriteFile(path(d, n), damaged, 0o600); err != nil {
				t.Fatal(err)
			}
			if got := Read(d, n); got != (Mark{}) {
				t.Errorf("damage at byte %d gives the watermark %v", i, got)
			}
		}
	}
}

func TestAfter(t *testing.T) {
	for last, want := range map[eventlog.Position]bool{
		{Term: 2, Index: 7}: false,
		{Term: 3, Index: 5}: false,
		{Term: 2, Index: 6}: true,
		{Term: 1, Index: 9}: true,
	} {
		if got := (Mark{Term: 2, Index: 7}).After(last); got != want {
			t.Errorf("After(%+v) = %t, want %t", last, got, want)
		}
	}
}

// textLog has a record for each letter, at consecutive Raft indexes. A dot is an entry without a record.
type textLog string

func (l textLog) records() (list []statedb.Stored) {
	var chain [32]byte
	for i, letter := range []byte(l) {
		if letter != '.' {
			chain = statedb.ChainNext(chain, []byte{letter})
			list = append(list, statedb.Stored{Seq: uint64(len(list) + 1), Index: uint64(i + 1), Chain: chain})
		}
	}
	return list
}

func (l textLog) Meta() statedb.Meta {
	m := statedb.Meta{Index: uint64(len(l))}
	for _, e := range l.records() {
		m.Seq, m.Chain = e.Seq, e.Chain
	}
	return m
}

func (l textLog) Event(seq uint64) (statedb.Stored, bool) {
	if seq == 0 {
		return statedb.Stored{}, false
	}
	return l.records()[seq-1], true
}

func TestContradicts(t *testing.T) {
	for marked, want := range map[textLog]bool{
		"": false, "a": false, "a.": false, "a.b": false, "a.bc": false, "a.bc.d": false,
		"x": true, "a.bx": true, "a..": true, ".": true, "axbc": true,
	} {
		if got := markOf(new(marked.Meta())).Contradicts(textLog("a.bc")); got != want {
			t.Errorf("the watermark of %q contradicts a.bc: %t, want %t", marked, got, want)
		}
	}
}
