package chaos

import (
	"sync"
	"time"
)

// progress prints what a schedule is doing. It is safe for concurrent use, and a nil progress prints nothing.
type progress struct {
	origin time.Time // the start of the load, from which a schedule counts

	mu   sync.Mutex
	note func(string, ...any)
}

func (p *progress) print(text string) {
	if p == nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.note("%6.1fs  %s", time.Since(p.origin).Seconds(), text)
}

// scheduleOver prints how much is left of a load of the given length, so that the silence does not look like a hang.
func (p *progress) scheduleOver(length time.Duration) {
	left := (length - time.Since(p.origin)).Round(time.Second)
	if left > 0 {
		p.print("the schedule is over; the load runs for another " + left.String() + " (shorten it with --for)")
	}
}
