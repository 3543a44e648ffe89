package survival

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/meridian-kms/meridian/cluster/chaos"
)

// A player injects the faults of a schedule, and collects their results.
type player struct {
	firstRequestAt time.Time
	// inject blocks until its fault is undone. The result is zero if ctx ends before the fault begins.
	inject func(context.Context, chaos.Fault) injection

	all         sync.WaitGroup
	phaseFaults sync.WaitGroup // the faults for which the next Region's phase waits

	mu           sync.Mutex
	done         []injection
	healthySince time.Time // when the latest of those faults ended
}

func (p *player) now() time.Duration { return time.Since(p.firstRequestAt) }

// launch runs inject in the background, and returns a channel that is closed when it has returned. If inPhase is
// set, the next Region's phase waits for it.
func (p *player) launch(inPhase bool, inject func() injection) <-chan struct{} {
	ended := make(chan struct{})
	if inPhase {
		p.phaseFaults.Add(1)
	}
	p.all.Go(func() {
		defer close(ended)
		result := inject()
		p.mu.Lock()
		defer p.mu.Unlock()
		if result.Kind != "" {
			p.done = append(p.done, result)
		}
		if !inPhase {
			return
		}
		if !result.absorbed {
			p.healthySince = time.Now()
		}
		p.phaseFaults.Done()
	})
	return ended
}

// playOnTime injects each fault at its time plus shift. Canceling ctx ends the active faults and skips the rest.
func (p *player) playOnTime(ctx context.Context, s chaos.Schedule, shift time.Duration) {
	for _, f := range s {
		sleepUntil(ctx, p.firstRequestAt.Add(f.At+shift))
		if ctx.Err() != nil {
			return
		}
		const inPhase = false
		p.launch(inPhase, func() injection { return p.inject(ctx, f) })
	}
}

// playPhases injects the faults of the Regions' phases, starting now. current is the Region that was impaired last.
// The first required faults always run, and the others only if they begin within length.
//
// A fault can deviate from its schedule: a busy machine is slow to restart a node, and a held outage depends on the
// program. Later faults move accordingly, so that outages never overlap, and so that a Region has really been
// healthy for the recovery time before another one is impaired.
func (p *player) playPhases(ctx context.Context, s chaos.Schedule, current string, required int, length time.Duration) {
	shift := p.now()
	deadline := shift + length
	for i, f := range s {
		if i >= required && f.At+shift >= deadline {
			return
		}
		region := impaired(f)
		if region != "" && region != current {
			p.phaseFaults.Wait()
			sleepUntil(ctx, p.healthySince.Add(recoveryTime))
			current = region
			shift = max(shift, p.now()-f.At)
		}
		sleepUntil(ctx, p.firstRequestAt.Add(f.At+shift))
		if ctx.Err() != nil {
			return
		}
		ended := p.launch(region != "", func() injection { return p.inject(ctx, f) })
		if isOutage(f) {
			<-ended
			shift = p.now() - plannedEnd(f)
		}
	}
}

// wait returns the results of all faults once they are undone, in order of their beginning.
func (p *player) wait() []injection {
	p.all.Wait()
	slices.SortStableFunc(p.done, func(a, b injection) int { return cmp.Compare(a.begin, b.begin) })
	return p.done
}

func sleepUntil(ctx context.Context, t time.Time) {
	select {
	case <-ctx.Done():
	case <-time.After(time.Until(t)):
	}
}
