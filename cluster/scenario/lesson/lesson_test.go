package lesson_test

import (
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/cluster/scenario"
	"github.com/meridian-kms/meridian/cluster/scenario/lesson"
	"github.com/meridian-kms/meridian/cluster/scenario/virtual"
	"github.com/meridian-kms/meridian/cluster/scenario/world"
)

// TestViewerAheadOfScenario checks that a lesson runs to completion when the viewer requests pages
// before the earlier ones have finished.
func TestViewerAheadOfScenario(t *testing.T) {
	for _, name := range scenario.Lessons() {
		s, err := scenario.Find(name)
		if err != nil {
			t.Fatal(err)
		}
		if slices.Contains(s.Needs(), world.RaftLogs) {
			continue // needs real nodes
		}
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var backendMu sync.Mutex
				p := lesson.NewPlayer(&backendMu)
				err = p.Play(t.Context(), s, func() (world.World, error) {
					return virtual.New(virtual.Options{Regions: s.Regions, Nodes: s.Nodes})
				})
				if err != nil {
					t.Fatal(err)
				}
				for part := range s.Parts() {
					p.Next(part + 1)
				}
				for p.State().Playing {
					time.Sleep(time.Second)
				}
				if now := p.State(); now.Verdict != scenario.Passed || now.At != len(s.Parts())-1 {
					t.Errorf("%s at part %d of %d: %s", now.Verdict, now.At+1, len(s.Parts()), now.Reason)
				}
			})
		})
	}
}

// TestScenarioWithoutPages runs a scenario that only checks a condition and so has nothing to show.
func TestScenarioWithoutPages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, err := scenario.Parse("test", "title t\ncheck us-east-1 answers")
		if err != nil {
			t.Fatal(err)
		}
		p := lesson.NewPlayer(new(sync.Mutex))
		err = p.Play(t.Context(), s, func() (world.World, error) {
			return virtual.New(virtual.Options{Regions: s.Regions})
		})
		if err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		if got := p.State(); got.Verdict != scenario.Passed {
			t.Errorf("verdict %q (%s), want passed", got.Verdict, got.Reason)
		}
	})
}
