package sim

import "time"

// runUnreliable injects random faults for the configured number of steps and then checks for
// convergence.
func (w *simulation) runUnreliable() {
	for w.step < w.options.steps() && w.failure == nil {
		w.step++
		w.randomStep()
	}
	mayForcePromote := w.options.Hostile || w.failovers
	if w.failure == nil && mayForcePromote && w.rng.IntN(2) == 0 {
		w.convergeWithoutPrimary()
	}
	if w.failure == nil {
		w.converge()
	}
}

// converge brings all Regions back, and fails the run unless they converge.
func (w *simulation) converge() {
	w.startConverging()
	w.runUntil(func() bool { return w.livenessViolations() == 0 })
	w.mustBeConverged()
}

// startConverging heals all faults except 10% message loss, duplication and removal of key material from messages.
func (w *simulation) startConverging() {
	w.heal()
	w.converging = true
	w.drop = 0.1
	w.duplicate = 0.1
	w.stripMaterial = 0.1
	w.lag = 0
	w.notifySettingsChanged()
}

// runUntil runs for convergeTicks, or until converged returns true. The first check comes after ten ticks, to give
// pending work time to complete.
func (w *simulation) runUntil(converged func() bool) {
	for t := range convergeTicks {
		w.tick()
		w.runFor(time.Duration(10+t) * 150 * time.Millisecond) // ever longer, since keys may rotate daily
		if w.failure != nil || (t >= 10 && t%5 == 0 && converged()) {
			return
		}
	}
}

// livenessViolations counts the liveness properties that do not hold yet, across all keys.
func (w *simulation) livenessViolations() (n int) {
	for k := range w.checkers {
		n += len(w.checkers[k].LivenessViolations())
	}
	return n
}

func (w *simulation) mustBeConverged() {
	for k := range w.checkers {
		w.failOnFindings(k, w.checkers[k].LivenessViolations())
	}
}
