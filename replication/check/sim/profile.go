package sim

import (
	"time"

	"github.com/meridian-kms/meridian/replication/check/protocol"
)

// A faultProfile holds the fault probabilities and network parameters of one simulation run.
type faultProfile struct {
	drop           float64 // probability of losing a message
	duplicate      float64
	stripMaterial  float64 // probability that a message's key material cannot be decrypted
	unknownOutcome float64 // probability of leader failure or an unknown outcome per command
	restores       bool    // restore Regions from backups; never with Options.Hostile
	failovers      bool    // force failover from failed Regions, which later return
	staleLeaders   bool    // deposed Raft leaders keep running
	stragglers     bool    // delay some messages heavily and reject some replicas
	lag            int64   // ticks between sends allowed by the lag profile; 0 for no lag

	latency      time.Duration // minimum message latency; the maximum is twice this
	sendInterval time.Duration // minimum spacing of messages on a link; 0 for unlimited

	reliable bool // no random message loss, and convergence must be fast
	rounds   int  // batches of changes, each followed by a convergence check
}

// randomProfile picks the fault profile for a seed. Half of the profiles combine all faults. The
// rest lose messages only in isolated incidents, so that retries cannot mask an update that the
// relay failed to send.
func (w *simulation) randomProfile() (c faultProfile) {
	c.restores = w.rng.IntN(4) == 0 && !w.options.Hostile
	c.failovers = w.rng.IntN(3) == 0 && !w.options.Hostile
	c.latency = 20 * time.Millisecond
	switch x := w.rng.IntN(8); {
	case x < 4:
		c.drop = w.rng.Float64() * 0.5
		c.duplicate = w.rng.Float64() * 0.4
		c.stripMaterial = w.rng.Float64() * 0.4
		c.unknownOutcome = w.rng.Float64() * 0.05
		c.stragglers = true
		c.staleLeaders = w.rng.IntN(2) == 0
		c.latency = 150 * time.Millisecond
		if w.rng.IntN(8) == 0 {
			c.lag = 1 + w.rng.Int64N(4)
		}
	case x < 7:
		c.reliable, c.rounds = true, 5
	default:
		c.reliable, c.rounds = true, 2
		c.latency, c.sendInterval = 4*time.Second, 100*time.Millisecond
	}
	return c
}

// Convergence and message limits for runs on a reliable network.
const (
	maxHops         = 24               // fault-free convergence limit, in message latencies
	maxIncident     = 25 * time.Second // maximum time from the last change to healing
	recoveryTimeout = 10 * time.Second // convergence limit after a fault is healed
	backoffTimeout  = 35 * time.Second // longer limit after a busy Region, whose peers back off
	extraMessages   = 6                // messages allowed beyond one per event
)

// runReliable simulates a network that loses messages only in isolated incidents, such as a partition or
// an outage. Each round may start an incident, makes a few changes to keys, and heals the incident. It
// then checks that the Regions converge quickly and with about one message per committed event.
func (w *simulation) runReliable() {
	w.runFor(4 * w.latency)            // let the relays establish their links
	var recoveryDeadline time.Duration // when the Regions must have recovered from the latest incident
	for range w.rounds {
		sentBefore, eventsBefore := w.messagesSent, w.eventCount
		w.tick()                // advance the clock of key rotations and deletions
		var grace time.Duration // time allowed for recovery after healing; 0 if this round has no incident
		unlimitedBandwidth := w.sendInterval == 0
		if unlimitedBandwidth && w.rng.IntN(4) == 0 {
			grace = w.incident()
		}
		for range 1 + w.rng.IntN(4) {
			w.change()
			w.runFor(time.Duration(w.rng.Int64N(int64(4 * w.latency))))
		}
		if grace > 0 {
			w.runFor(time.Duration(w.rng.Int64N(int64(maxIncident))))
			w.heal()
			recoveryDeadline = w.clock + grace
		}
		timeout := maxHops * w.latency  // the limit without faults
		extra := extraMessages          // allowed beyond one message per event
		if recoveryDeadline > w.clock { // still recovering, so allow for retries
			timeout = max(timeout, recoveryDeadline-w.clock)
			extra = 5 * extraMessages
		}
		mayForcePromote := w.options.Hostile || w.failovers
		if mayForcePromote { // a force-promoted replica may need an anti-entropy round
			timeout += time.Minute
		}
		if !w.awaitConvergence(timeout) {
			return
		}
		sent := w.messagesSent - sentBefore
		events := w.eventCount - eventsBefore
		if sent > events+extra {
			w.fail(protocol.FewMessages, "too many messages: %d for %d events", sent, events)
			return
		}
	}
}

// awaitConvergence advances time until all Regions have converged and no relay has pending updates.
// On timeout it fails the run and returns false.
func (w *simulation) awaitConvergence(timeout time.Duration) bool {
	for end := w.clock + timeout; w.failure == nil; w.runFor(w.latency) {
		if w.livenessViolations() == 0 && w.pendingLink() == "" {
			return true
		}
		if w.clock <= end {
			continue
		}
		for k := range w.checkers {
			for _, f := range w.checkers[k].LivenessViolations() {
				w.fail(protocol.SettlesSoon, "after %v, key %d: %s: %s %s", timeout, k, f.Invariant, f.Region, f.Text)
			}
		}
		w.fail(protocol.SettlesSoon, "not converged after %v: %s", timeout, w.pendingLink())
	}
	return false
}

// pendingLink describes a link with unsent or unacknowledged updates, or returns "" if there is
// none.
func (w *simulation) pendingLink() string {
	for r := range w.regions {
		for _, lag := range w.regions[r].leaders[currentLeader].relay.Lag() {
			if lag.PendingKeys > 0 {
				return lag.From + " has pending updates for " + lag.To
			}
		}
	}
	return ""
}

// incident injects one isolated fault, which lasts until the next heal. It returns the time allowed
// for convergence after healing, or 0 if it injected nothing.
func (w *simulation) incident() time.Duration {
	r := w.rng.IntN(regionCount)
	q := (r + 1 + w.rng.IntN(regionCount-1)) % regionCount
	switch x := w.rng.IntN(7); {
	case x == 0:
		w.elect(r)
	case x == 1:
		w.outage(r)
	case x == 2:
		w.busyLeader = w.regions[r].leaders[currentLeader]
		w.count("fault: a Region cannot decide")
		return backoffTimeout
	case x < 5:
		w.partitioned[r][q] = true
	case x == 5 && w.failovers:
		w.failOver(r)
	case w.restores:
		w.restoreOrBackUp(r)
	default:
		return 0
	}
	return recoveryTimeout
}

// change issues random client commands until one produces events, giving up after 20 attempts.
func (w *simulation) change() {
	for range 20 {
		events := w.eventCount
		w.command(w.rng.IntN(regionCount))
		if w.eventCount > events {
			return
		}
	}
}
