package shrink

import (
	"errors"
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

func TestListKeepsOnlyNeededItems(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 0))
	for range 200 {
		items := r.Perm(r.IntN(60))
		needed := slices.DeleteFunc(slices.Clone(items), func(item int) bool { return item >= len(items)%4 })
		original := slices.Clone(items)
		runs := 0
		got := List(items, func(kept []int) bool {
			runs++
			return !slices.ContainsFunc(needed, func(item int) bool { return !slices.Contains(kept, item) })
		})
		if !slices.Equal(got, needed) || !slices.Equal(items, original) || runs > 1+14*len(needed) {
			t.Fatalf("%v became %v in %d runs, want %v", original, got, runs, needed)
		}
	}
}

// Item 2 is needed only as long as item 1, which is tried later, is present.
func TestListRepeatsUntilMinimal(t *testing.T) {
	got := List([]int{0, 1, 2, 3}, func(kept []int) bool {
		has := func(item int) bool { return slices.Contains(kept, item) }
		return has(0) && has(3) && (has(2) || !has(1))
	})
	if !slices.Equal(got, []int{0, 3}) {
		t.Errorf("got %v, want [0 3]", got)
	}
}

func TestRerunsTryEachCaseOnceUntilAnError(t *testing.T) {
	var tried []time.Month
	reruns := Reruns[time.Month]{Run: func(m time.Month) (bool, error) {
		tried = append(tried, m)
		if m == time.March {
			return false, errors.ErrUnsupported
		}
		return m != time.February, nil
	}}
	for _, m := range []time.Month{time.January, time.February, time.February, time.March, time.April, time.January} {
		if got, want := reruns.Fails(m), m == time.January; got != want {
			t.Errorf("Fails(%v) = %t, want %t", m, got, want)
		}
	}
	if want := []time.Month{time.January, time.February, time.March}; !slices.Equal(tried, want) {
		t.Errorf("ran %v, want %v", tried, want)
	}
	if !errors.Is(reruns.Err, errors.ErrUnsupported) {
		t.Errorf("Err = %v, want the run's error", reruns.Err)
	}
}
