package page

import (
	"context"
	"net/url"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/cluster/study/scenario"
	"github.com/meridian-kms/meridian/cluster/study/scenario/virtual"
	"github.com/meridian-kms/meridian/cluster/study/scenario/world"
)

// backendOnly is a cluster that can only play a lesson. Any query panics.
type backendOnly struct{ Cluster }

func (backendOnly) OpenBackend(s *scenario.Scenario) (world.Backend, error) {
	w, err := virtual.New(virtual.Options{Regions: s.Regions})
	return sleepingBackend{w}, err
}

// sleepingBackend lets time pass while a lesson waits, as a real cluster does.
type sleepingBackend struct{ world.Backend }

func (sleepingBackend) RunInterval(ctx context.Context) error {
	time.Sleep(time.Second)
	return ctx.Err()
}

func TestOtherViewsDoNotKeepALessonRunning(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := New(t.Context(), new(sync.RWMutex).RLocker(), func() (Cluster, error) { return backendOnly{}, nil })
		s, err := scenario.Parse("test", "title t\nsay One.\nin us-east-1 ListKeys\nsay Two.\nin us-east-1 ListKeys")
		if err != nil {
			t.Fatal(err)
		}
		if err := h.Play(s); err != nil {
			t.Fatal(err)
		}
		for range 16 {
			if !h.Lessons.State().Playing {
				t.Fatal("the lesson has ended before 15 minutes")
			}
			h.Next(t.Context(), url.Values{"part": {"lesson"}})
			time.Sleep(58 * time.Second)
		}
		if l := h.Lessons.State(); l.Verdict != scenario.Stopped {
			t.Errorf("after 15 minutes, the verdict is %q, want stopped", l.Verdict)
		}
	})
}
