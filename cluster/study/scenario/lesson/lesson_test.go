package lesson_test

import (
	"context"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/cluster/study/scenario"
	"github.com/meridian-kms/meridian/cluster/study/scenario/lesson"
	"github.com/meridian-kms/meridian/cluster/study/scenario/virtual"
	"github.com/meridian-kms/meridian/cluster/study/scenario/world"
	"github.com/meridian-kms/meridian/internal/sizetest"
)

// TestViewerAheadOfScenario checks that a lesson runs to completion when the viewer requests pages
// before the earlier ones have finished.
func TestViewerAheadOfScenario(t *testing.T) {
	sizetest.Slow(t)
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
				err = p.Play(t.Context(), s, func() (world.Backend, error) {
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
				if now := p.State(); now.Verdict != scenario.Passed || now.PartIndex != len(s.Parts())-1 {
					t.Errorf("%s at part %d of %d: %s", now.Verdict, now.PartIndex+1, len(s.Parts()), now.Reason)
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
		err = p.Play(t.Context(), s, func() (world.Backend, error) {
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

// heldBackend responds to a request only once release is closed.
type heldBackend struct {
	world.Backend
	release chan struct{}
}

func (b heldBackend) Call(ctx context.Context, c world.Call) (world.Response, error) {
	<-b.release
	return b.Backend.Call(ctx, c)
}

func TestStateNamesTheWaitingRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, err := scenario.Parse("test", "title t\n# a comment\nrepeat 1\n  in us-east-1 CreateKey\nend")
		if err != nil {
			t.Fatal(err)
		}
		release := make(chan struct{})
		p := lesson.NewPlayer(new(sync.Mutex))
		err = p.Play(t.Context(), s, func() (world.Backend, error) {
			w, err := virtual.New(virtual.Options{Regions: s.Regions})
			return heldBackend{w, release}, err
		})
		if err != nil {
			t.Fatal(err)
		}

		synctest.Wait()
		if got, want := p.State().Running, "in us-east-1 CreateKey"; got != want {
			t.Errorf("running step = %q, want %q", got, want)
		}
		close(release)
		synctest.Wait()
		if got := p.State().Running; got != "" {
			t.Errorf("running step after the response = %q, want none", got)
		}
	})
}
