// Package walltimer provides a timer for durations that include the time that the machine sleeps.
//
// The timers of package time follow the monotonic clock, which stops during a sleep. That suits timeouts, but not
// an expiry that users or other processes know as a time of day.
package walltimer

import (
	"sync"
	"time"
)

// pollInterval is the longest that a Timer is late after a sleep.
const pollInterval = time.Second

// A Timer calls a function once, unless it is stopped.
type Timer struct {
	mu      sync.Mutex
	poll    *time.Timer
	stopped bool
}

// At calls f in its own goroutine once the wall clock has reached deadline.
func At(deadline time.Time, f func()) *Timer { return at(time.Now, deadline, f) }

func at(now func() time.Time, deadline time.Time, f func()) *Timer {
	deadline = deadline.Round(0) // strips the monotonic reading
	t := new(Timer)
	t.mu.Lock()
	defer t.mu.Unlock()
	t.poll = time.AfterFunc(min(deadline.Sub(now()), pollInterval), func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		if t.stopped {
			return
		}
		if left := deadline.Sub(now()); left > 0 {
			t.poll.Reset(min(left, pollInterval))
			return
		}
		go f() // f may call Stop
	})
	return t
}

// Stop prevents the call, unless the timer has already expired.
func (t *Timer) Stop() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.stopped = true
	t.poll.Stop()
}
