package relay

import (
	"slices"
	"testing"
)

// An emptied Region knows of no key and no peer, so only its life shows that its links are needed.
func TestRecoveredRegionComparesBeforeLinkSleeps(t *testing.T) {
	for life, wantPending := range map[uint64]bool{1: false, 2: true} {
		r := New("east", []string{"west"}, &fakeRegion{name: "east", life: life}, 1)
		r.Lazy = true
		uncompared := func() bool {
			var b Backlog
			r.FinishBacklog(&b)
			return slices.Contains(b.Uncompared, "west")
		}
		work := r.Step(0)
		if got := uncompared(); got != wantPending {
			t.Fatalf("in life %d, a comparison is pending: %v, want %v", life, got, wantPending)
		}

		for len(work.Messages) > 0 { // the probe, and then the comparison
			work = r.Step(0, &Response{From: "west", ID: work.Messages[0].ID, Life: 1, Empty: true})
		}
		if uncompared() {
			t.Errorf("in life %d, a comparison is still pending", life)
		}
		if sent := r.Step(compareInterval).Messages; len(sent) > 0 {
			t.Errorf("in life %d, a link without keys sends %d messages, want none", life, len(sent))
		}
	}
}
