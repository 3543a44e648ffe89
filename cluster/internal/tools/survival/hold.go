package survival

import (
	"context"
	"time"

	"github.com/meridian-kms/meridian/cluster/chaos"
)

// DefaultHangLimit is how long a generated silence holds a request.
const DefaultHangLimit = 15 * time.Second

// holdSilence injects a generated silence, which lasts until [silence.over] ends it. f.For is the limit for one
// request. The result's For is a duration with which a schedule repeats the same silence.
func holdSilence(
	ctx context.Context, f chaos.Fault, t *tracker, inject func(context.Context, chaos.Fault) injection,
) injection {
	region, limit := impaired(f), f.For
	earlier, begin := t.count(), time.Since(t.zero)
	idleLimit := limit
	if !t.uses(region) { // the program is unlikely to start now
		idleLimit = min(limit, minOutage)
	}

	// A request may arrive just before the limit, and a second operation just before the first one's limit.
	f.For = 3*limit + time.Second
	ctx, release := context.WithCancel(ctx)
	defer release()
	released := make(chan time.Duration, 1)
	go func() {
		defer release()
		for ctx.Err() == nil {
			requests, now := t.since(earlier)
			if summarizeSilence(requests, region).over(begin, now, limit, idleLimit) {
				break
			}
			sleepUntil(ctx, time.Now().Add(pollInterval))
		}
		released <- time.Since(t.zero)
	}()
	result := inject(ctx, f)
	release()
	result.undoing = <-released
	const step = 100 * time.Millisecond
	result.For = max(result.undoing-result.begin, 0).Truncate(step) + step
	return result
}

// A silence summarizes the requests since a Region fell silent.
type silence struct {
	waiting  []request                // are still held
	first    time.Duration            // arrival of the first held request
	gaveUp   map[string]time.Duration // by operation, when a client first gave up
	movedOn  map[string]bool          // the operations that have then succeeded in another Region
	heldSome bool
}

func summarizeSilence(requests []request, region string) silence {
	s := silence{gaveUp: map[string]time.Duration{}, movedOn: map[string]bool{}}
	for _, r := range requests {
		if !r.held || r.region != region {
			continue
		}
		if !s.heldSome || r.start < s.first {
			s.heldSome, s.first = true, r.start
		}
		if r.waiting {
			s.waiting = append(s.waiting, r)
		} else if earliest, ok := s.gaveUp[r.operation]; !ok || r.end < earliest {
			s.gaveUp[r.operation] = r.end
		}
	}
	for _, r := range requests {
		gaveUp, ok := s.gaveUp[r.operation]
		if ok && r.err == "" && r.region != region && r.start >= gaveUp {
			s.movedOn[r.operation] = true
		}
	}
	return s
}

// over reports whether the silence has shown all that it can: the program has given up each operation and
// completed it in another Region, or it has had the time limit to do so. A timeout alone does not end the
// silence, because the retry that follows would then succeed without a failover.
func (s silence) over(begin, now, limit, idleLimit time.Duration) bool {
	if !s.heldSome {
		return now-begin >= idleLimit
	}
	withoutTimeout := false // a request is held that may never be given up
	for _, r := range s.waiting {
		if now-r.start >= limit {
			return true
		}
		gaveUp, ok := s.gaveUp[r.operation]
		withoutTimeout = withoutTimeout || !ok || r.start < gaveUp
	}
	if withoutTimeout {
		return false
	}
	allMovedOn := len(s.movedOn) == len(s.gaveUp)
	return (allMovedOn && now-begin >= minOutage) || now-s.first >= limit
}
