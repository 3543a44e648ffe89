package simulator

import (
	"slices"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/cluster"
	"github.com/meridian-kms/meridian/cluster/chaos"
)

func TestSeedsAimAtEverySituation(t *testing.T) {
	aimed := map[string]int{}
	for seed := range uint64(200) {
		aimed[Settings{}.Trial(seed).Aim]++
	}
	for _, name := range Situations() {
		if aimed[name] == 0 {
			t.Errorf("no seed aims at the %s", name)
		}
	}
}

func TestAimRespectsTheSettings(t *testing.T) {
	settings := Settings{For: 12 * time.Second, Kinds: []chaos.Kind{"power-loss", chaos.Rotate}}
	aimed := 0
	for seed := range uint64(50) {
		trial := settings.Trial(seed)
		schedule, _ := trial.Schedule()
		for _, f := range schedule {
			if !slices.Contains(settings.Kinds, f.Kind) || f.At+f.For > settings.For {
				t.Errorf("seed %d has the fault %s at %s", seed, f, f.At)
			}
		}
		if trial.Aim != "" {
			aimed++
		}
	}
	if aimed == 0 {
		t.Error("no seed aims at a situation")
	}
}

// TestRecipesReachTheirSituations gives each recipe three seeds, on the smallest cluster that it suits.
func TestRecipesReachTheirSituations(t *testing.T) {
	runner := builtWorker(t)
	for _, c := range recipes() {
		t.Run(c.situation, func(t *testing.T) {
			t.Parallel()
			faults, _ := chaos.ParseSchedule(c.faults)
			settings := Settings{
				Regions: cluster.DefaultRegions()[:c.regions],
				Nodes:   c.nodes,
				For:     endOf(faults) + 2*aimMargin + time.Second,
				Clients: 2,
			}
			for seed, tries := uint64(0), 0; tries < 3; seed++ {
				trial := settings.Trial(seed)
				if trial.Aim != c.situation || trial.Tuning.PowerLossAt != c.tuning.PowerLossAt {
					continue
				}
				tries++
				result, err := runner.Run(t.Context(), Job{Trial: trial})
				if err != nil {
					t.Fatal(err)
				}
				t.Logf("seed %d: %v in %v %s", seed, result.Situations, result.CPU, result.problem())
				if result.Situations[c.situation] > 0 {
					return
				}
			}
			t.Error("no seed reached it")
		})
	}
}
