package chaos

import (
	"sync"
	"time"
)

// progress prints what a schedule is doing. It is safe for concurrent use, and a nil progress prints nothing.
type progress struct {
	mu   sync.Mutex
	note func(string, ...any)
}

// print prints what happened at a time of the recording, which is also the time of the verdicts and the report.
func (p *progress) print(at int64, text string) {
	if p == nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.note("%7.2fs  %s", seconds(at), text)
}

// scheduleOver prints how much is left of a load that lasts until end, so that the silence does not look like a hang.
func (p *progress) scheduleOver(now, end int64) {
	left := time.Duration(end - now).Round(time.Second)
	if left > 0 {
		p.print(now, "the schedule is over; the load runs for another "+left.String()+" (shorten it with --for)")
	}
}
