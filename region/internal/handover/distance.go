package handover

import (
	"sync"
	"time"
)

const (
	// minDistantTime is how far apart two slow measurements must be. A single one may have included a dial or a pause.
	minDistantTime = 5 * time.Second
	// minNearTime is how long a successor must have had no slow measurement. On links with jitter, a few can be lucky.
	minNearTime = 35 * time.Second
	// gatewayChecks is how many checks in a row the gateway must miss. An idle one probes only about once per check.
	gatewayChecks = 3
)

// Distance decides whether a leader is too far from a majority to serve, and whether a follower is near enough to
// replace it. It is safe for concurrent use.
type Distance struct {
	mu        sync.Mutex
	farSince  time.Time // of the first slow measurement since the last fast one, or zero
	farUntil  time.Time // of the latest slow measurement, or zero
	unreached int       // consecutive checks without contact from the gateway
	unserved  bool      // a check has failed since farSince
}

// Measure records whether a majority responded promptly to requests that were sent at the given time.
func (d *Distance) Measure(sent time.Time, near bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if near {
		d.farSince = time.Time{}
		d.unserved = false
		return
	}
	if d.farSince.IsZero() {
		d.farSince = sent
	}
	d.farUntil = sent
}

// Check records whether the leader is ready, and whether the gateway has reached it since the last check. A distant
// leader needs both to serve, because its followers are even staler than it is.
func (d *Distance) Check(ready, reached bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.unreached++
	if reached {
		d.unreached = 0
	}
	serves := ready && d.unreached < gatewayChecks
	if !serves && !d.farSince.IsZero() {
		d.unserved = true
	}
}

// TooFar reports whether the leader has been far from a majority for a while, and has failed to serve meanwhile.
func (d *Distance) TooFar() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.unserved && d.farUntil.Sub(d.farSince) >= minDistantTime
}

// Near reports whether all recent measurements were fast.
func (d *Distance) Near(now time.Time) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.farSince.IsZero() && now.Sub(d.farUntil) >= minNearTime
}
