package chaos_test

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/cluster/check/clients"
	"github.com/meridian-kms/meridian/cluster/check/history"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/internal/sizetest"
)

// TestLinearizable checks that one Region stays linearizable under node, network and membership
// faults. As controls, the checker must reject both a history whose weak reads are relabeled as
// strong and one with a fake lost write.
//
// MERIDIAN_TEST_SIZE sets the minimum number of requests to check.
func TestLinearizable(t *testing.T) {
	sizetest.Slow(t)
	most := sizetest.Budget(t, 1000)
	const stale = "histories with stale reads"
	s := search{more: func(_ int, all *counters) bool {
		return all.get(linearizableCalls) < most || all.get(stale) == 0
	}}
	s.play = func(t *testing.T, a attempt, stats *counters) *violation {
		x := oneRegion(t, a.Seed)
		found := x.check(t, stats)
		file, err := os.Open(x.run.History)
		kmstest.OK(t, err)
		defer file.Close()
		h, err := history.Read(file)
		kmstest.OK(t, err)
		for i := range h.Entries {
			h.Entries[i].Level = "strong"
		}
		if clients.CheckAll(h, clients.Options{})[0].Violation != "" {
			stats.count(stale)
		}
		return found
	}
	s.run(t)
	x := oneRegion(t, 1)
	x.run.For, x.run.FakeLostWrite = time.Second, true
	if v := x.play(t).Verdicts[0]; v.Violation == "" || !strings.Contains(v.String(), "a write that is lost") {
		t.Errorf("the checker missed the lost write: %v", v)
	}
}
