package shrink

import (
	"math/rand/v2"
	"slices"
	"testing"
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
