package chaos_test

import (
	"testing"

	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/replication"
	"github.com/meridian-kms/meridian/replication/lagprofile"
)

// setInitialLag does what `meridian up --lag` does.
func (fx *fixture) setInitialLag() {
	if fx.mode.lag == "" {
		return
	}
	profile, err := lagprofile.Preset(fx.mode.lag)
	kmstest.OK(fx.t, err)
	kmstest.OK(fx.t, fx.server.UpdateReplicationSettings(fx.ctx, func(s *replication.Settings) { s.Lag = profile }))
}

// TestProductRecordingsAreAccepted runs one plan of the product search under each combination of a lag
// profile and a consistency level. TestProductSearch samples those combinations.
func TestProductRecordingsAreAccepted(t *testing.T) {
	sizetest.OnRequest(t, "soak PART=recordings")
	s := &productSearch{routes: loadRoutes(t), stats: &counters{n: map[string]int{}}}
	seed := uint64(sizetest.Seed(t, 1))
	for n := range len(lagprofile.Presets()) * len(levels) {
		p := newPlan(seed, s.routes)
		for p.compareModes || p.mode.nodes == 1 {
			seed++
			p = newPlan(seed, s.routes)
		}
		seed++
		p.mode = p.mode.relaxed(n)
		t.Run(p.mode.lag+" "+p.mode.level, func(t *testing.T) {
			if found := s.run(t, p); found != nil {
				t.Errorf("seed %d VIOLATED %q: %s\n%v", p.seed, found.property, found.text, p.mode)
			}
		})
	}
	t.Log(s.stats)
}
