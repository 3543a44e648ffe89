package fault

import (
	"sync"
	"time"
)

// deadline is an I/O deadline that can be changed while calls are blocked, as in net.Pipe.
type deadline struct {
	mu    sync.Mutex
	timer *time.Timer
	past  chan struct{} // closed when the deadline expires
}

func newDeadline() *deadline { return &deadline{past: make(chan struct{})} }

// wait returns a channel that is closed when the deadline expires.
func (d *deadline) wait() <-chan struct{} {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.past
}

// set moves the deadline; the zero time means no deadline.
func (d *deadline) set(t time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.timer != nil && !d.timer.Stop() {
		<-d.past // the timer has fired; wait for its callback to close the channel
	}
	d.timer = nil
	expired := false
	select {
	case <-d.past:
		expired = true
	default:
	}
	if t.IsZero() || time.Until(t) > 0 {
		if expired {
			d.past = make(chan struct{})
		}
		if past := d.past; !t.IsZero() {
			d.timer = time.AfterFunc(time.Until(t), func() { close(past) })
		}
		return
	}
	if !expired {
		close(d.past)
	}
}

// stop releases the deadline's timer.
func (d *deadline) stop() { d.set(time.Time{}) }
