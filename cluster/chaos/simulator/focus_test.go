package simulator

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/cluster/chaos"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/internal/sizetest"
)

func kindOfRun(t Trial) string {
	switch {
	case t.isQuiet():
		return "quiet"
	case len(t.Regions) == 1:
		return "busy"
	case t.Nodes == 1:
		return "single nodes"
	}
	return "full cluster"
}

func TestShortSearchHasEveryKindOfRun(t *testing.T) {
	const search = 40
	var kinds []string
	for seed := range uint64(3 * search) {
		kinds = append(kinds, kindOfRun(Settings{}.Trial(seed)))
	}
	for first := range len(kinds) - search {
		got := map[string]int{}
		for _, kind := range kinds[first : first+search] {
			got[kind]++
		}
		for kind, want := range map[string]int{"full cluster": search / 5, "single nodes": 8, "busy": 10, "quiet": 6} {
			if got[kind] < want {
				t.Errorf("from seed %d, %d of %d seeds are %q, want at least %d", first, got[kind], search, kind, want)
			}
		}
	}
}

// TestChoicesAreIndependent requires every pair of values of two choices, among the seeds with several Regions.
func TestChoicesAreIndependent(t *testing.T) {
	sizetest.Slow(t)
	type choice struct{ name, value string }
	values := map[choice]bool{}
	pairs := map[[2]choice]bool{}
	for seed := range uint64(400) {
		trial := Settings{}.Trial(seed)
		if len(trial.Regions) == 1 {
			continue
		}
		faults := strings.Join(trial.Faults, "\n")
		choices := []choice{
			{"shape", kindOfRun(trial)},
			{"group", roundRobin(seed, groups)},
			{"focus", fmt.Sprint(Settings{}.hasFocus(trial))},
			{"power loss", fmt.Sprint(strings.Contains(faults, string(powerLoss)))},
			{"Region loss", fmt.Sprint(strings.Contains(faults, string(loseRegion)))},
			{"lost responses", fmt.Sprint(trial.Requests.LostResponse > 0)},
			{"ARNs", fmt.Sprint(trial.Requests.ByARN > 0)},
			{"unusual requests", fmt.Sprint(trial.Requests.Unusual > 0)},
		}
		for _, a := range choices {
			values[a] = true
			for _, b := range choices {
				pairs[[2]choice{a, b}] = true
			}
		}
	}

	if want := 3 + 7*2; len(values) != want {
		t.Errorf("the choices have the values %v, want %d", values, want)
	}
	for a := range values {
		for b := range values {
			if a.name < b.name && !pairs[[2]choice{a, b}] {
				t.Errorf("no seed has both %v and %v", a, b)
			}
		}
	}
}

func TestFocusLosesLeadersInEveryWay(t *testing.T) {
	settings := Settings{Regions: operate.DefaultRegions()[:2], Nodes: 3}
	var faults []string
	for i := range uint64(40) {
		faults = append(faults, settings.Trial(2*i).Faults...) // even seeds have a focus
	}
	all := strings.Join(faults, "\n")
	for _, kind := range []string{"kill", "power-loss", "isolate", "clog", "hung-disk"} {
		if want := kind + " us-east-1/leader"; !strings.Contains(all, want) {
			t.Errorf("no seed has the fault %q", want)
		}
	}
}

func TestHandoffsMeetLongPartitionFirst(t *testing.T) {
	settings := Settings{Regions: operate.DefaultRegions()}
	for i := range uint64(10) {
		trial := settings.Trial(2 * i * uint64(len(groups))) // a focus on handoffs
		schedule, _ := trial.Schedule()
		schedule = slices.DeleteFunc(schedule, func(f chaos.Fault) bool { return f.At == 0 }) // these last throughout
		partition, jump, next := schedule[0], schedule[1], schedule[2]
		if partition.Kind != chaos.Isolate || jump.Kind != chaos.Clock {
			t.Errorf("seed %d opens with %q and %q, want a partition and a clock advance", trial.Seed, partition, jump)
		}
		if healed := partition.At + partition.For; next.At < healed {
			t.Errorf("seed %d has %q at %s, want no fault before %s", trial.Seed, next, next.At, healed)
		}
	}
}

func TestFocusRespectsTheSettings(t *testing.T) {
	regions := operate.DefaultRegions()
	for _, s := range []Settings{
		{Regions: regions[:1], Nodes: 3, For: 20 * time.Second},
		{Regions: regions[1:], Nodes: 3, For: shortestFocus},
		{Regions: regions, Nodes: 1, For: time.Second},
		{Regions: regions, Nodes: 1, For: 5 * time.Minute},
	} {
		for seed := range uint64(2 * len(groups)) {
			trial := s.Trial(seed)
			schedule, err := trial.Schedule()
			if err != nil {
				t.Fatal(err)
			}
			if end := schedule.End(); end > s.For {
				t.Errorf("seed %d has faults until %s, want at most %s", seed, end, s.For)
			}
			if trial.Nodes != s.Nodes {
				t.Errorf("seed %d has %d nodes, want %d", seed, trial.Nodes, s.Nodes)
			}
			if !slices.Equal(trial.Regions, s.Regions) {
				t.Errorf("seed %d has the Regions %v, want %v", seed, trial.Regions, s.Regions)
			}
		}
	}
}

func TestFocusHasItsClientsAndSlowLinks(t *testing.T) {
	const links = 3
	for i := range uint64(2 * len(groups)) {
		trial := Settings{Regions: operate.DefaultRegions()}.Trial(2 * i)
		if !trial.ExtraClients {
			t.Errorf("seed %d has no group of clients", trial.Seed)
		}
		for _, operation := range []string{handoffs, deletions, imports} {
			want := operation == roundRobin(trial.Seed, groups)
			if got := slices.Contains(trial.Operations, operation); got != want {
				t.Errorf("seed %d has %s: %v, want %v", trial.Seed, operation, got, want)
			}
		}

		schedule, _ := trial.Schedule()
		if got := slices.IndexFunc(schedule, func(f chaos.Fault) bool { return f.Kind != chaos.Delay }); got != links {
			t.Errorf("seed %d delays %d links, want %d", trial.Seed, got, links)
		}
		if !slices.IsSortedFunc(schedule, byStart) {
			t.Errorf("seed %d has the faults %q, want them sorted", trial.Seed, trial.Faults)
		}
	}
}

func TestSettingsThatLeaveNoFocus(t *testing.T) {
	const seed = 0
	for _, s := range []Settings{{For: 5 * time.Second}, {Clients: 1}, {Kinds: []chaos.Kind{chaos.Kill}}} {
		if s.hasFocus(s.Trial(seed)) {
			t.Errorf("%+v has a focus", s)
		}
	}
	for _, s := range []Settings{{For: shortestFocus}, {Clients: 2}, {Regions: []string{}}} {
		if !s.hasFocus(s.Trial(seed)) {
			t.Errorf("%+v has no focus", s)
		}
	}
}
