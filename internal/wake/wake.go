// Package wake helps background goroutines to wake rarely. Waking an idle process costs far more CPU
// time than the checks that these goroutines run, so they should block on a [Signal] where they can,
// and otherwise share their wakeups through [Tick]. [Sleep] is a pause that a context can end.
package wake

import (
	"context"
	"sync/atomic"
	"time"
)

// Signal is a broadcast notification. The zero value is ready to use.
type Signal struct {
	next atomic.Pointer[chan struct{}] // nil if there is no waiter
}

// Wait returns a channel that the next call to Broadcast closes. To avoid a lost wakeup, call Wait
// before checking the condition.
func (s *Signal) Wait() <-chan struct{} {
	for {
		if c := s.next.Load(); c != nil {
			return *c
		}
		if c := make(chan struct{}); s.next.CompareAndSwap(nil, &c) {
			return c
		}
	}
}

// Broadcast wakes all waiters. Without waiters it costs one atomic load.
func (s *Signal) Broadcast() {
	if s.next.Load() == nil {
		return
	}
	if c := s.next.Swap(nil); c != nil {
		close(*c)
	}
}

// Tick returns a channel that receives at the next multiple of interval on the wall clock. Loops whose
// intervals divide one another therefore wake together, whenever they started.
//
// The delay is between 0.1 and 1.1 intervals. The minimum keeps a timer that fires slightly early from
// firing again for the same multiple.
func Tick(interval time.Duration) <-chan time.Time {
	delay := interval - time.Duration(time.Now().UnixNano())%interval
	if delay < interval/10 {
		delay += interval
	}
	return time.After(delay)
}

// Sleep pauses for d, or returns ctx's error if ctx is done first. A caller that checks ctx itself, or goes on
// either way, may ignore the result.
func Sleep(ctx context.Context, d time.Duration) error {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-timer.C:
		return nil
	}
}
