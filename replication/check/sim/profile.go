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
func (s *simulation) randomProfile() (c faultProfile) {
	c.restores = s.rng.IntN(4) == 0 && !s.options.Hostile
	c.failovers = s.rng.IntN(3) == 0 && !s.options.Hostile
	c.latency = 20 * time.Millisecond
	switch x := s.rng.IntN(8); {
	case x < 4:
		c.drop = s.rng.Float64() * 0.5
		c.duplicate = s.rng.Float64() * 0.4
		c.stripMaterial = s.rng.Float64() * 0.4
		c.unknownOutcome = s.rng.Float64() * 0.05
		c.stragglers = true
		c.staleLeaders = s.rng.IntN(2) == 0
		c.latency = 150 * time.Millisecond
		if s.rng.IntN(8) == 0 {
			c.lag = 1 + s.rng.Int64N(4)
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
func (s *simulation) runReliable() {
	s.runFor(4 * s.latency)            // let the relays establish their links
	var recoveryDeadline time.Duration // when the Regions must have recovered from the latest incident
	for range s.rounds {
		sentBefore, eventsBefore := s.messagesSent, s.eventCount
		s.tick()                // advance the clock of key rotations and deletions
		var grace time.Duration // time allowed for recovery after healing; 0 if this round has no incident
		unlimitedBandwidth := s.sendInterval == 0
		if unlimitedBandwidth && s.rng.IntN(4) == 0 {
			grace = s.incident()
		}
		for range 1 + s.rng.IntN(4) {
			s.change()
			s.runFor(time.Duration(s.rng.Int64N(int64(4 * s.latency))))
		}
		if grace > 0 {
			s.runFor(time.Duration(s.rng.Int64N(int64(maxIncident))))
			s.heal()
			recoveryDeadline = s.clock + grace
		}
		timeout := maxHops * s.latency  // the limit without faults
		extra := extraMessages          // allowed beyond one message per event
		if recoveryDeadline > s.clock { // still recovering, so allow for retries
			timeout = max(timeout, recoveryDeadline-s.clock)
			extra = 5 * extraMessages
		}
		mayForcePromote := s.options.Hostile || s.failovers
		if mayForcePromote { // a force-promoted replica may need an anti-entropy round
			timeout += time.Minute
		}
		if !s.awaitConvergence(timeout) {
			return
		}
		sent := s.messagesSent - sentBefore
		events := s.eventCount - eventsBefore
		if sent > events+extra {
			s.fail(protocol.FewMessages, "too many messages: %d for %d events", sent, events)
			return
		}
	}
}

// awaitConvergence advances time until all Regions have converged and no relay has pending updates.
// On timeout it fails the run and returns false.
func (s *simulation) awaitConvergence(timeout time.Duration) bool {
	for end := s.clock + timeout; s.failure == nil; s.runFor(s.latency) {
		if s.livenessViolations() == 0 && s.pendingLink() == "" {
			return true
		}
		if s.clock <= end {
			continue
		}
		for k := range s.checkers {
			for _, f := range s.checkers[k].LivenessViolations() {
				s.fail(protocol.SettlesSoon, "after %v, key %d: %s: %s %s", timeout, k, f.Invariant, f.Region, f.Text)
			}
		}
		s.fail(protocol.SettlesSoon, "not converged after %v: %s", timeout, s.pendingLink())
	}
	return false
}

// pendingLink describes a link with unsent or unacknowledged updates, or returns "" if there is
// none.
func (s *simulation) pendingLink() string {
	for r := range s.regions {
		for _, lag := range s.regions[r].leaders[currentLeader].relay.Lag() {
			if lag.PendingKeys > 0 {
				return lag.From + " has pending updates for " + lag.To
			}
		}
	}
	return ""
}

// incident injects one isolated fault, which lasts until the next heal. It returns the time allowed
// for convergence after healing, or 0 if it injected nothing.
func (s *simulation) incident() time.Duration {
	r := s.rng.IntN(regionCount)
	q := (r + 1 + s.rng.IntN(regionCount-1)) % regionCount
	switch x := s.rng.IntN(7); {
	case x == 0:
		s.elect(r)
	case x == 1:
		s.outage(r)
	case x == 2:
		s.busyLeader = s.regions[r].leaders[currentLeader]
		s.count("fault: a Region cannot decide")
		return backoffTimeout
	case x < 5:
		s.partitioned[r][q] = true
	case x == 5 && s.failovers:
		s.failOver(r)
	case s.restores:
		s.restoreOrBackUp(r)
	default:
		return 0
	}
	return recoveryTimeout
}

// change issues random client commands until one produces events, giving up after 20 attempts.
func (s *simulation) change() {
	for range 20 {
		events := s.eventCount
		s.command(s.rng.IntN(regionCount))
		if s.eventCount > events {
			return
		}
	}
}
