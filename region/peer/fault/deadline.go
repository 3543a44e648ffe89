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

// set moves the deadline; the zero time means no deadline. Blocked I/O waits on the channel d.past,
// which is closed when the deadline expires. The channel is replaced only if it is already closed, so
// that calls in progress observe the new deadline.
func (d *deadline) set(t time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.timer != nil && !d.timer.Stop() {
		<-d.past // the timer has fired; wait for its callback to close the channel
	}
	d.timer = nil
	wasExpired := false
	select {
	case <-d.past:
		wasExpired = true
	default:
	}
	if !t.IsZero() && time.Until(t) <= 0 {
		if !wasExpired {
			close(d.past)
		}
		return
	}
	if wasExpired {
		d.past = make(chan struct{})
	}
	if !t.IsZero() {
		past := d.past
		d.timer = time.AfterFunc(time.Until(t), func() { close(past) })
	}
}

// stop releases the deadline's timer.
func (d *deadline) stop() { d.set(time.Time{}) }
