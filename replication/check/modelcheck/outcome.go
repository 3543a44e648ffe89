package modelcheck

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Race lists everything that can result from a set of concurrent calls.
type Race struct {
	Calls    []Call     `json:"calls"`
	Regions  []string   `json:"regions"`
	Initial  []Key      `json:"initial"`  // the key before the calls, in the order of Regions
	States   int        `json:"states"`   // number of states searched
	Outcomes []*Outcome `json:"outcomes"` // sorted by Text
}

// Outcome is one combination of responses and of key states after convergence.
type Outcome struct {
	Text      string     `json:"text"`      // "RESPONSE, RESPONSE => KEY, KEY"
	Responses []Response `json:"responses"` // in the order of Race.Calls
	Keys      []Key      `json:"keys"`      // in the order of Race.Regions
	Timeout   bool       `json:"timeout"`   // a handoff times out in Trace
	Trace     []string   `json:"trace"`
	Steps     []Step     `json:"steps"` // the schedule of Trace, in more detail
	// Scenario is the text of a scenario that reproduces the outcome on any backend. It is empty if
	// scenario steps cannot force the schedule, as when a request must be suspended halfway.
	Scenario string `json:"scenario,omitempty"`
}

// Missing is the state of a key that does not exist in a Region.
const Missing = "missing"

// Key is the state of the key in one Region, as the API reports it.
type Key struct {
	Region    string `json:"region"`
	State     string `json:"state"`
	Role      string `json:"role,omitempty"` // PRIMARY or REPLICA, unless State is Missing
	Rotations int    `json:"rotations,omitempty"`
}

func (k Key) String() string {
	text := strings.TrimSpace(k.State + " " + k.Role)
	if k.Rotations > 0 {
		text += fmt.Sprintf(" rotations %d", k.Rotations)
	}
	return text
}

// Outcomes visits every reachable state, and returns the distinct outcomes of c.Calls. The calls must be
// among [Operations] and not Ordered, and the setup must consist of [Create] and such calls.
//
// The error is a [*Violation] if the protocol is wrong, and wraps [ErrStateLimit] if the search is incomplete.
func Outcomes(ctx context.Context, c Config) (*Race, error) {
	x := newSearch(c)
	if err := x.run(ctx); err != nil {
		return nil, err
	}
	if err := x.findReplays(ctx); err != nil {
		return nil, err
	}
	race := &Race{Calls: c.Calls, Regions: c.Regions, Initial: x.keys(&x.initial.regions), States: len(x.edges)}
	for _, text := range slices.Sorted(maps.Keys(x.outcomes)) {
		race.Outcomes = append(race.Outcomes, x.outcomes[text])
	}
	return race, nil
}

// recordOutcome records the outcome of the quiescent state s, which was reached by last.
func (x *search) recordOutcome(s *state, last edge) {
	keys := x.keys(&s.regions)
	text := x.outcomeText(s.calls, keys)
	if x.outcomes[text] != nil {
		return
	}
	o := &Outcome{Text: text, Keys: keys, Responses: make([]Response, len(x.Calls)), Trace: x.describePath(last)}
	for _, e := range x.path(last) {
		o.Steps = append(o.Steps, x.step(e))
		o.Timeout = o.Timeout || e.timer == handoffTimesOut
		for i := range x.Calls {
			if e.call == &x.Calls[i] && e.transition != nil {
				o.Responses[i] = e.transition.response
			}
		}
	}
	x.outcomes[text] = o
}

func (x *search) keys(at *regions) (keys []Key) {
	for _, r := range at[:len(x.Regions)] {
		keys = append(keys, r.describeKey())
	}
	return keys
}

func (r *region) describeKey() Key {
	k := Key{Region: r.name(), State: Missing}
	if !r.key.Live() {
		return k
	}
	k.State, k.Role = r.key.State.String(), "REPLICA"
	materials := len(r.key.Shared.Materials)
	if !r.key.Shared.Pending.IsZero() { // the API lists a rotation only when it is complete
		materials--
	}
	k.Rotations = max(materials-1, 0)
	if r.key.Shared.Primary == r.name() {
		k.Role = "PRIMARY"
	}
	return k
}

func (x *search) outcomeText(calls [MaxCalls]progress, keys []Key) string {
	var responses, states []string
	for _, p := range calls[:len(x.Calls)] {
		responses = append(responses, string(p))
	}
	for _, k := range keys {
		states = append(states, k.String())
	}
	return strings.Join(responses, ", ") + " => " + strings.Join(states, ", ")
}
