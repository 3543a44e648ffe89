package rows_test

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"

	"github.com/google/go-cmp/cmp"
	"pgregory.net/rapid"

	"github.com/meridian-kms/meridian/keyengine/rows"
	"github.com/meridian-kms/meridian/keyengine/rows/rowstest"
)

func TestMemory(t *testing.T) {
	rowstest.Run(t, func() rows.Writer { return &rows.Memory{} })
}

func TestOverlay(t *testing.T) {
	rowstest.Run(t, func() rows.Writer { return rows.NewOverlay(&rows.Memory{}) })
}

// countingReader counts the Get calls for each key.
type countingReader struct {
	rows.Memory
	times map[string]int
}

func (r *countingReader) Get(key []byte) ([]byte, bool) {
	r.times[string(key)]++
	return r.Memory.Get(key)
}

func TestCacheReadsEachRowOnce(t *testing.T) {
	base := &countingReader{times: map[string]int{}}
	base.Put([]byte("full"), []byte("value"))
	base.Put([]byte("empty"), nil)
	once := rows.NewCache(base)
	for range 2 {
		for _, key := range []string{"full", "empty", "absent"} {
			want, exists := base.Memory.Get([]byte(key))
			if got, ok := once.Get([]byte(key)); ok != exists || !bytes.Equal(got, want) {
				t.Errorf("Get(%q) = %q, %t; want %q, %t", key, got, ok, want, exists)
			}
		}
	}
	if base.times["full"] != 1 || base.times["empty"] != 1 {
		t.Errorf("Get calls by key: %v", base.times)
	}
}

// TestOverlayWithDeletedBase runs the conformance suite on an overlay that has deleted every row of
// its base.
func TestOverlayWithDeletedBase(t *testing.T) {
	rowstest.Run(t, func() rows.Writer {
		base := &rows.Memory{}
		for _, k := range []string{"a", "ab", "b", "b/1", "b/2", "c", "\xff"} {
			base.Put([]byte(k), []byte("hidden"))
		}
		o := rows.NewOverlay(base)
		for k := range base.Scan(nil, nil) {
			o.Delete(k)
		}
		return o
	})
}

// TestOverlayMatchesDirectWrites checks that an overlay reads the same as a store that received the
// writes directly, and that its base is unmodified.
func TestOverlayMatchesDirectWrites(t *testing.T) {
	key := rapid.StringMatching(`[a-d]{1,2}`)
	change := func(t *rapid.T, writers ...rows.Writer) {
		for range rapid.IntRange(0, 12).Draw(t, "changes") {
			k, v := []byte(key.Draw(t, "key")), []byte(rapid.String().Draw(t, "value"))
			del := rapid.Bool().Draw(t, "delete")
			for _, w := range writers {
				if del {
					w.Delete(k)
				} else {
					w.Put(k, v)
				}
			}
		}
	}
	rapid.Check(t, func(t *rapid.T) {
		base, changed := &rows.Memory{}, &rows.Memory{}
		change(t, base, changed)
		before := rowstest.All(base, nil, nil)
		lower := rows.NewOverlay(base)
		change(t, lower, changed)
		o := rows.NewOverlay(lower) // overlays may be stacked
		change(t, o, changed)

		prefix, after := []byte(rapid.StringMatching(`[a-d]?`).Draw(t, "prefix")), []byte(key.Draw(t, "after"))
		for _, a := range [][]byte{nil, after} {
			if got, want := rowstest.All(o, prefix, a), rowstest.All(changed, prefix, a); !slices.Equal(got, want) {
				t.Fatalf("%q after %q: %q, want %q", prefix, a, got, want)
			}
		}
		k := []byte(key.Draw(t, "get"))
		got, ok := o.Get(k)
		want, exists := changed.Get(k)
		if ok != exists || !bytes.Equal(got, want) {
			t.Fatalf("%q: %q, %t; want %q, %t", k, got, ok, want, exists)
		}
		if below, exists := base.Get(k); !o.Modified(k) && (ok != exists || !bytes.Equal(got, below)) {
			t.Fatalf("unmodified key %q: got %q, %t; base has %q, %t", k, got, ok, below, exists)
		}
		lower.Merge(o)
		if got, want := rowstest.All(lower, nil, nil), rowstest.All(changed, nil, nil); !slices.Equal(got, want) {
			t.Fatalf("after Merge: %q, want %q", got, want)
		}
		if got := rowstest.All(base, nil, nil); !slices.Equal(got, before) {
			t.Fatalf("the base is now %q, was %q", got, before)
		}
	})
}

// TestScanObservesWritesAhead checks that Memory and Overlay scans see writes ahead of the cursor,
// which Reader does not require.
func TestScanObservesWritesAhead(t *testing.T) {
	base := &rows.Memory{}
	for _, k := range []string{"b", "d", "f"} {
		base.Put([]byte(k), nil)
	}
	memory := &rows.Memory{}
	for k := range base.Scan(nil, nil) {
		memory.Put(k, nil)
	}
	mixed := rows.NewOverlay(base)
	mixed.Put([]byte("d"), nil)
	for name, w := range map[string]rows.Writer{"memory": memory, "overlay": mixed} {
		var seen []string
		for k := range w.Scan(nil, nil) {
			seen = append(seen, string(k))
			if string(k) == "b" {
				w.Put([]byte("a"), nil) // behind the cursor, so the scan skips it
				w.Put([]byte("c"), nil)
				w.Delete([]byte("d"))
				w.Put([]byte("g"), nil)
			}
		}
		if diff := cmp.Diff([]string{"b", "c", "f", "g"}, seen); diff != "" {
			t.Errorf("%s: scanned keys (-want +got):\n%s", name, diff)
		}
	}
}

// TestChanged checks that Changed yields keys from every stacked overlay but none from the base.
func TestChanged(t *testing.T) {
	base := &rows.Memory{}
	base.Put([]byte("a/base"), nil)
	lower := rows.NewOverlay(base)
	lower.Put([]byte("a/lower"), nil)
	lower.Put([]byte("b"), nil)
	upper := rows.NewOverlay(lower)
	upper.Put([]byte("a/upper"), nil)
	upper.Delete([]byte("a/base"))
	var keys []string
	for k := range upper.Changed([]byte("a/")) {
		keys = append(keys, string(k))
	}
	if slices.Sort(keys); fmt.Sprint(keys) != "[a/lower a/upper]" {
		t.Errorf("changed: %v", keys)
	}
}

// TestManyRows checks that scans stay sorted after enough random writes and deletes to split
// chunks.
func TestManyRows(t *testing.T) {
	var m rows.Memory
	r, want := rand.New(rand.NewPCG(1, 2)), map[string]bool{}
	for range 20_000 {
		key := strconv.Itoa(r.IntN(4000))
		if want[key] = r.IntN(3) > 0; want[key] {
			m.Put([]byte(key), nil)
		} else {
			m.Delete([]byte(key))
			delete(want, key)
		}
	}
	var got []string
	for key := range m.Scan(nil, nil) {
		got = append(got, string(key))
	}
	if !slices.Equal(got, slices.Sorted(maps.Keys(want))) || m.Len() != len(want) {
		t.Errorf("%d rows, %d in a scan; want %d", m.Len(), len(got), len(want))
	}
}

func ExampleNewOverlay() {
	var m rows.Memory
	m.Put([]byte("k/1"), []byte("old"))
	trial := rows.NewOverlay(&m)
	trial.Put([]byte("k/1"), []byte("new"))
	trial.Put([]byte("k/2"), []byte("more"))
	for key, value := range trial.Scan([]byte("k/"), nil) {
		fmt.Printf("%s=%s ", key, value)
	}
	value, _ := m.Get([]byte("k/1"))
	fmt.Printf("and below: %s\n", value)
	// Output: k/1=new k/2=more and below: old
}

func BenchmarkScan(b *testing.B) {
	base := &rows.Memory{}
	for i := range 1000 {
		base.Put(fmt.Appendf(nil, "k/%04d", i), nil)
	}
	o := rows.NewOverlay(base)
	o.Put([]byte("k/0500"), nil)
	for name, r := range map[string]rows.Reader{"memory": base, "overlay": o} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				for range r.Scan(nil, nil) {
				}
			}
		})
	}
}
