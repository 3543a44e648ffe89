package policy

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"strings"
)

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

// A Case is one combination of results for the conditions that test unknown facts about the caller.
type Case struct {
	FavorsAllow map[string]bool `json:"favorable,omitempty"` // by condition ID; any other can go either way
	MayAllow    bool            `json:"mayAllow,omitempty"`
	MayDeny     bool            `json:"mayDeny,omitempty"`
}

// maxCases limits the work of [Cases]. Beyond it, a case stays undecided.
const maxCases = 64

// Cases splits a request with unknown condition keys into cases that together cover all their values. It splits
// only on the keys for which ofCaller is true. Those are the same in every Region, so an identical condition has
// the same ID and the same result there, and the cases of two Regions can be compared.
func Cases(r *Request, p *Policies, unknown, ofCaller func(key string) bool) []Case {
	cases := []Case{{FavorsAllow: map[string]bool{}}}
	for i := 0; i < len(cases); {
		c := &cases[i]
		best, worst := newEvaluation(r, p), newEvaluation(r, p)
		best.guess = &guess{unknown: unknown, ofCaller: ofCaller, assumed: c.FavorsAllow, favorable: true}
		worst.guess = &guess{unknown: unknown, ofCaller: ofCaller, assumed: c.FavorsAllow}
		c.MayAllow, c.MayDeny = best.decide().Allowed, !worst.decide().Allowed
		open := worst.guess.open
		if !c.MayAllow || !c.MayDeny || open == "" || len(cases) == maxCases {
			i++
			continue
		}
		other := maps.Clone(c.FavorsAllow)
		c.FavorsAllow[open], other[open] = true, false
		cases = append(cases, Case{FavorsAllow: other})
	}
	return cases
}

// A guess decides the tests that depend on unknown condition keys.
type guess struct {
	unknown   func(key string) bool
	favorable bool     // such a test passes in an Allow and fails in a Deny; otherwise the reverse
	read      string   // an unknown key that the current test has read
	keys      []string // all such keys so far

	ofCaller func(key string) bool // nil except in Cases
	assumed  map[string]bool       // replaces favorable, by condition ID
	open     string                // the last condition ID that assumed lacked
}

// override returns the result of the test that just ran, or the guess if it read an unknown key. c is the
// tested condition, or nil for a statement's resources.
func (e *evaluation) override(result, deny bool, c *Condition) bool {
	g := e.guess
	if g == nil || g.read == "" {
		return result
	}
	name := g.read
	if c != nil && SameName(c.Key, g.read) { // otherwise the unknown key is a policy variable
		name = c.Key
	}
	g.keys, g.read = appendKey(g.keys, name), ""
	id := e.conditionID(c, deny)
	if favorable, assumed := g.assumed[id]; assumed {
		return deny != favorable
	}
	g.open = cmp.Or(id, g.open)
	return deny != g.favorable
}

// conditionID hashes a condition and its known inputs. It returns "" if an unknown input is not about the caller.
func (e *evaluation) conditionID(c *Condition, deny bool) string {
	if c == nil || e.guess.ofCaller == nil {
		return ""
	}
	text := fmt.Appendf(nil, "%t %s %q", deny, c.Operator, slices.Sorted(slices.Values(c.Values)))
	for _, key := range append(variablesIn(c.Values), c.Key) {
		key = strings.ToLower(key)
		if e.guess.unknown(key) && !e.guess.ofCaller(key) {
			return ""
		}
		text = fmt.Appendf(text, " %q=%q", key, e.valuesOf(key, new([1]string)))
	}
	return fmt.Sprintf("%.12x", sha256.Sum256(text))
}
