package simulator

import (
	"slices"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/cluster/chaos"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/internal/sizetest"
)

func TestSeedsAimAtEverySituation(t *testing.T) {
	sizetest.Slow(t)
	aimed := map[string]int{}
	for seed := range uint64(200) {
		trial := Settings{Regions: operate.DefaultRegions(), Nodes: 3}.Trial(4*seed + 1) // these have no focus
		aimed[trial.Aim]++
		if trial.Aim == CrashInVote && trial.Tuning.PowerLossAt != "write LastVote" {
			t.Errorf("seed %d aims at a vote, but cuts the power at %q", seed, trial.Tuning.PowerLossAt)
		}
	}
	for _, s := range situations {
		if aimed[s.name] == 0 {
			t.Errorf("no seed aims at the %s", s.name)
		}
	}
}

func TestSchedulesRespectTheSettings(t *testing.T) {
	settings := Settings{For: 12 * time.Second, Kinds: []chaos.Kind{powerLoss, chaos.Rotate}}
	for seed := range uint64(50) {
		schedule, err := settings.Trial(seed).Schedule()
		if err != nil || len(schedule) == 0 {
			t.Errorf("seed %d has no faults: %v", seed, err)
		}
		for _, f := range schedule {
			if !slices.Contains(settings.Kinds, f.Kind) || f.At+f.For > settings.For {
				t.Errorf("seed %d has the fault %s at %s", seed, f, f.At)
			}
		}
	}
}

// TestAimedSeedsReachTheirSituations uses the smallest cluster that each situation needs. It allows as many seeds as
// a search does before it calls itself too weak.
func TestAimedSeedsReachTheirSituations(t *testing.T) {
	t.Parallel()
	runner := builtWorker(t)
	for _, s := range situations {
		t.Run(s.name, func(t *testing.T) {
			t.Parallel()
			settings := Settings{Regions: operate.DefaultRegions()[:s.regions], Nodes: s.nodes, Clients: 2, For: 20 * time.Second}
			for seed, tries := uint64(0), 0; tries < minAimedSeeds; seed++ {
				trial := settings.Trial(seed)
				if trial.Aim != s.name {
					continue
				}
				tries++
				// A node saves its key ring when those clients delete material. Otherwise they only cost time here.
				trial.ExtraClients = trial.ExtraClients && s.name == PowerLossInRing
				result, err := runner.Run(t.Context(), Job{Trial: trial})
				if err != nil {
					t.Fatal(err)
				}
				t.Logf("seed %d: %v in %v %s", seed, result.Situations, result.CPU, result.problem())
				if result.Situations[s.name] > 0 {
					return
				}
			}
			t.Error("no seed reached it")
		})
	}
}
