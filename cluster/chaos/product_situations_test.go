package chaos_test

import "slices"

// The rare situations that the product search is meant to reach.
const (
	requestInReset     = "KMS request during a reset"
	collidingRequests  = "reset or start during another"
	restartWithFaults  = "restart while faults are active"
	requestWhenStopped = "KMS request to a stopped Region"
	staleResponse      = "stale response"
)

// productSituations returns the counters that a long search must raise. A route's counts its successes.
func productSituations(routes []route) []string {
	names := []string{
		requestInReset, collidingRequests, restartWithFaults, requestWhenStopped, staleResponse,
		"injected responses", "keys read after convergence", "seeded keys read", "responses compared across modes",
	}
	for _, rt := range routes {
		if rt.ID != "pauseNodes" { // it needs a process per node
			names = append(names, rt.ID)
		}
	}
	return names
}

// countSituations counts the rare situations of the round that has just been played.
func (w *fixture) countSituations(steps []step) {
	atOnce := 0
	for i, s := range steps {
		first := i == 0 || steps[i-1].client != s.client
		starts := s.control != nil && slices.Contains([]string{"reset", "startRegion", "startNodes"}, s.control.ID)
		if first && starts && s.delay == 0 {
			atOnce++
		}
	}
	toStopped := func(x *exchange) bool { return w.listed.stops(x.region) }
	occurred := map[string]bool{
		requestInReset:     w.round.resets && len(w.exchanges) > 0,
		collidingRequests:  atOnce > 1,
		restartWithFaults:  steps[0].action == restart && len(w.listed) > 0,
		requestWhenStopped: slices.ContainsFunc(w.exchanges, toStopped),
		staleResponse:      slices.ContainsFunc(w.exchanges, func(x *exchange) bool { return x.stale }),
	}
	for name, yes := range occurred {
		if yes {
			w.stats.count(name)
		}
	}
}
