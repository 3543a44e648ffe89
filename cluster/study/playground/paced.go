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
func (b *pacedBackend) RunInterval(ctx context.Context) error {
	lessons := b.playground.page.Lessons
	l := lessons.State()
	if b.ticks++; l.Waiting || b.steps != len(l.Steps) {
		b.steps, b.ticks = len(l.Steps), 0
	}
	if !lessons.ViewerAhead() && b.ticks%min(1+b.ticks/realTimeTicks, maxSpeedup) == 0 {
		b.playground.mu.Unlock()
		time.Sleep(tick)
		b.playground.mu.Lock()
	}
	return errors.Join(ctx.Err(), b.playground.step(ctx, b.Backend))
}
