package relay

import (
	"slices"
	"testing"
	"time"
)

func TestRecoveredRegionDoesNotWaitForLaterPeer(t *testing.T) {
	east := newTestCluster(t, 1).regions["east"]
	clear(east.lives)
	east.life = 2
	r := New("east", []string{"west"}, east, 1)
	r.Lazy = true
	r.AddPeer("south")
	wantUncompared := func(want ...string) {
		t.Helper()
		report := r.StartBacklog(0)
		r.FinishBacklog(&report)
		if !slices.Equal(report.Uncompared, want) {
			t.Errorf("in life %d, convergence waits for %v, want %v", r.life, report.Uncompared, want)
		}
	}

	r.Step(0)
	wantUncompared("west")

	east.life = 3 // south joined before this loss
	r.Step(time.Second)
	wantUncompared("south", "west")
}
