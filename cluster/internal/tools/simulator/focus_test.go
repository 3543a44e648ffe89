package simulator

import (
	"slices"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/cluster"
	"github.com/meridian-kms/meridian/cluster/chaos"
)

func TestShortSearchHasEveryFocus(t *testing.T) {
	for first := range uint64(50) {
		seeds := map[*focus]int{}
		for i := range uint64(3 * len(focuses)) {
			seeds[Settings{}.focus(first+i)]++
		}
		if len(seeds) != len(focuses)+1 || seeds[nil] != 2*len(focuses) {
			t.Errorf("from seed %d, the focuses have %v seeds", first, seeds)
		}
	}
}

func TestShortSearchHasEveryKindOfRun(t *testing.T) {
	seeds := map[string]int{}
	for seed := range uint64(36) {
		trial := Settings{}.Trial(seed)
		switch {
		case Settings{}.focus(seed) != nil:
		case len(trial.Regions) > 1:
			seeds["several Regions"]++
		case trial.isQuiet():
			seeds["quiet"]++
		default:
			seeds["busy"]++
		}
	}
	if seeds["several Regions"] < 2 || seeds["quiet"] < 6 || seeds["busy"] < 10 {
		t.Errorf("without a focus, the seeds are %v", seeds)
	}
}

func TestFocusRespectsTheSettings(t *testing.T) {
	regions := cluster.DefaultRegions()
	for _, s := range []Settings{
		{Regions: regions[:1], Nodes: 3, For: 20 * time.Second},
		{Regions: regions[1:], Nodes: 3, For: shortestFocus},
		{Regions: regions, Nodes: 1, For: time.Second},
		{Regions: regions, Nodes: 1, For: 5 * time.Minute},
	} {
		for i := range uint64(2 * len(focuses)) {
			trial := s.Trial(3 * i)
			schedule, err := trial.Schedule()
			if err != nil || endOf(schedule) > s.For || trial.Nodes != s.Nodes || !slices.Equal(trial.Regions, s.Regions) {
				t.Errorf("%+v gave %+v, %v", s, trial, err)
			}
		}
	}
}

func TestFocusHasItsClientsAndSlowLinks(t *testing.T) {
	for i := range uint64(5 * len(focuses)) {
		trial := Settings{}.Trial(3 * i)
		for _, operation := range []string{handoffs, deletions, imports} {
			want := operation == Settings{}.focus(trial.Seed).operation
			if slices.Contains(trial.Operations, operation) != want || !trial.NodeClients {
				t.Errorf("seed %d has the workload %v", trial.Seed, trial.Operations)
			}
		}
		schedule, _ := trial.Schedule()
		links := len(trial.Regions) * (len(trial.Regions) - 1) / 2
		firstOther := slices.IndexFunc(schedule, func(f chaos.Fault) bool { return f.Kind != chaos.Delay })
		if links == 0 || firstOther != links || !slices.IsSortedFunc(schedule, byStart) {
			t.Errorf("seed %d has %d links and the faults %q", trial.Seed, links, trial.Faults)
		}
	}
}

func TestSettingsThatLeaveNoFocus(t *testing.T) {
	const seed = 9
	for _, s := range []Settings{{For: 5 * time.Second}, {Clients: 1}, {Kinds: []chaos.Kind{chaos.Kill}}} {
		if s.focus(seed) != nil {
			t.Errorf("%+v has a focus", s)
		}
	}
	for _, s := range []Settings{{For: shortestFocus}, {Clients: 2}, {Regions: []string{}}} {
		if s.focus(seed) == nil || len(s.Trial(seed).Regions) < 2 {
			t.Errorf("%+v has no focus", s)
		}
	}
}
