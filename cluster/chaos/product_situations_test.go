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
func (fx *fixture) countSituations(steps []step) {
	atOnce := 0
	for i, s := range steps {
		first := i == 0 || steps[i-1].client != s.client
		starts := s.control != nil && slices.Contains([]string{"reset", "startRegion", "startNodes"}, s.control.ID)
		if first && starts && s.delay == 0 {
			atOnce++
		}
	}
	toStopped := func(e *exchange) bool { return fx.listed.stops(e.region) }
	occurred := map[string]bool{
		requestInReset:     fx.round.resets && len(fx.exchanges) > 0,
		collidingRequests:  atOnce > 1,
		restartWithFaults:  steps[0].action == restart && len(fx.listed) > 0,
		requestWhenStopped: slices.ContainsFunc(fx.exchanges, toStopped),
		staleResponse:      slices.ContainsFunc(fx.exchanges, func(e *exchange) bool { return e.stale }),
	}
	for name, yes := range occurred {
		if yes {
			fx.stats.count(name)
		}
	}
}
