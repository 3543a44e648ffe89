package statedb

import "time"

const (
	timeSlice         = time.Millisecond
	scanPause         = 200 * time.Microsecond // long enough for the scheduler to poll the network
	rowsPerClockCheck = 64                     // rows scanned between clock checks
)

// scanPacer makes a long scan sleep briefly after each time slice. A busy Go scheduler polls the
// network only every 10 ms, so the scans after startup would delay each Raft heartbeat several
// times, and a loaded Region with a million keys would keep losing its leader.
type scanPacer struct {
	pause time.Duration // sleep after each time slice
	rows  int
	since time.Time // start of the current time slice
}

// row counts one scanned row and sleeps if the time slice is used up.
func (p *scanPacer) row() {
	p.rows++
	if p.rows%rowsPerClockCheck > 0 {
		return
	}
	if now := time.Now(); p.since.IsZero() {
		p.since = now
	} else if now.Sub(p.since) >= timeSlice {
		time.Sleep(p.pause)
		p.since = time.Now()
	}
}
