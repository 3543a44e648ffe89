package sim

import "time"

// runUnreliable injects random faults for the configured number of steps and then checks for
// convergence.
func (s *simulation) runUnreliable() {
	for s.step < s.options.steps() && s.failure == nil {
		s.step++
		s.randomStep()
	}
	mayForcePromote := s.options.Hostile || s.failovers
	if s.failure == nil && mayForcePromote && s.rng.IntN(2) == 0 {
		s.convergeWithoutPrimary()
	}
	if s.failure == nil {
		s.converge()
	}
}

// converge brings all Regions back, and fails the run unless they converge.
func (s *simulation) converge() {
	s.startConverging()
	s.runUntil(func() bool { return s.livenessViolations() == 0 })
	s.mustBeConverged()
}

// startConverging heals all faults except 10% message loss, duplication and removal of key material from messages.
func (s *simulation) startConverging() {
	s.heal()
	s.converging = true
	s.drop = 0.1
	s.duplicate = 0.1
	s.stripMaterial = 0.1
	s.lag = 0
	s.notifySettingsChanged()
}

// runUntil runs for convergeTicks, or until converged returns true. The first check comes after ten ticks, to give
// pending work time to complete.
func (s *simulation) runUntil(converged func() bool) {
	for t := range convergeTicks {
		s.tick()
		s.runFor(time.Duration(10+t) * 150 * time.Millisecond) // ever longer, since keys may rotate daily
		if s.failure != nil || (t >= 10 && t%5 == 0 && converged()) {
			return
		}
	}
}

// livenessViolations counts the liveness properties that do not hold yet, across all keys.
func (s *simulation) livenessViolations() (n int) {
	for k := range s.checkers {
		n += len(s.checkers[k].LivenessViolations())
	}
	return n
}

func (s *simulation) mustBeConverged() {
	for k := range s.checkers {
		s.failOnFindings(k, s.checkers[k].LivenessViolations())
	}
}
