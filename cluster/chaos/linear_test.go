package chaos_test

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/cluster/clustertest"
	"github.com/meridian-kms/meridian/cluster/judge/clients"
	"github.com/meridian-kms/meridian/cluster/judge/history"
	"github.com/meridian-kms/meridian/cluster/kmstest"
)

// TestLinearizable checks that one Region stays linearizable under node, network and membership
// faults. As controls, the checker must reject both a history whose weak reads are relabeled as
// strong and one with a fake lost write.
//
// MERIDIAN_LINEAR_CALLS sets the minimum number of requests to check.
func TestLinearizable(t *testing.T) {
	most := clustertest.Setting(t, "MERIDIAN_LINEAR_CALLS", 1000)
	var all totals
	stale := 0
	runSeeds(t, func(int) bool {
		all.mu.Lock()
		defer all.mu.Unlock()
		return all.checked < most || stale == 0
	}, func(t *testing.T, seed uint64) {
		x := oneRegion(t, seed)
		x.mustPass(t, &all)
		file, err := os.Open(x.run.History)
		kmstest.OK(t, err)
		defer file.Close()
		h, err := history.Read(file)
		kmstest.OK(t, err)
		for i := range h.Entries {
			h.Entries[i].Level = "strong"
		}
		if clients.Linearizable(h, clients.Options{}).Violation != "" {
			all.mu.Lock()
			defer all.mu.Unlock()
			stale++
		}
	})
	t.Logf("%v; %d histories with stale reads", &all, stale)
	x := oneRegion(t, 1)
	x.run.For, x.run.Plant = time.Second, true
	if v := x.play(t).Verdicts[0]; v.Violation == "" || !strings.Contains(v.String(), "a write that is lost") {
		t.Errorf("the checker missed the lost write: %v", v)
	}
}
