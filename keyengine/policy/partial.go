package policy

// EvaluatePartial is like [Evaluate] for a request of which some condition keys are unknown. The
// function unknown receives a lowercase key.
//
// It evaluates the request twice: with every test of an unknown key in the caller's favor, and with
// every one against the caller. It returns the favorable decision. If the other one differs, the real
// decision cannot be known, and missing lists the unknown keys that were tested.
func EvaluatePartial(r *Request, p *Policies, unknown func(key string) bool) (d Decision, missing []string) {
	best, worst := newEvaluation(r, p), newEvaluation(r, p)
	best.guess = &guess{unknown: unknown, favorable: true}
	worst.guess = &guess{unknown: unknown}
	d = best.decide()
	if !d.Allowed || worst.decide().Allowed {
		return d, nil
	}
	return d, worst.guess.keys
}

// A guess decides the tests that depend on unknown condition keys.
type guess struct {
	unknown   func(key string) bool
	favorable bool     // such a test passes in an Allow and fails in a Deny; otherwise the reverse
	read      string   // an unknown key that the current test has read
	keys      []string // all such keys so far
}

// override returns the result of the test that just ran, or the guess if it read an unknown key. name
// is the tested key as the policy spells it.
func (g *guess) override(result, deny bool, name string) bool {
	if g == nil || g.read == "" {
		return result
	}
	if !SameName(name, g.read) { // the unknown key is a policy variable
		name = g.read
	}
	g.keys, g.read = appendKey(g.keys, name), ""
	return deny != g.favorable
}
