package playground

import (
	"context"
	"errors"
	"time"

	"github.com/meridian-kms/meridian/cluster/study/scenario/virtual"
)

// The simulation runs in real time while the viewer reads, and for the first realTimeTicks ticks of
// each scenario step. It then accelerates, up to a factor of maxSpeedup.
const (
	realTimeTicks = 60
	maxSpeedup    = 100
)

// pacedBackend slows the simulation down so that a viewer can follow a scenario.
type pacedBackend struct {
	*virtual.Backend
	playground *Playground
	steps      int // number of completed steps when ticks was last reset
	ticks      int // ticks spent in the current step
}

// RunInterval lets the backend run for one polling interval. It implements world.Backend.
func (w *pacedBackend) RunInterval(ctx context.Context) error {
	lessons := w.playground.page.Lessons
	l := lessons.State()
	if w.ticks++; l.Waiting || w.steps != len(l.Steps) {
		w.steps, w.ticks = len(l.Steps), 0
	}
	if !lessons.ViewerAhead() && w.ticks%min(1+w.ticks/realTimeTicks, maxSpeedup) == 0 {
		w.playground.mu.Unlock()
		time.Sleep(tick)
		w.playground.mu.Lock()
	}
	return errors.Join(ctx.Err(), w.playground.step(ctx, w.Backend))
}
