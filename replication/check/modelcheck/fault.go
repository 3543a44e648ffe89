package modelcheck

import (
	"slices"
	"strings"
)

// A lasting fault adds no states to the search. Any message may be lost anyway, so every run with the fault is also
// a run without it. The fault only changes which states are final: those in which it blocks every remaining step.

// Fault is a failure of whole Regions, or of the links between them, that begins at any step of a search, and lasts.
type Fault struct {
	Step    string      `json:"step"`              // the scenario step that injects it
	Stopped []string    `json:"stopped,omitempty"` // Regions that are down
	Cut     [][2]string `json:"cut,omitempty"`     // pairs of Regions between which no message passes
}

// What a client sees of a stopped Region, in the words of the scenario language.
const (
	Silent      = "silent"      // in place of a key state
	Unavailable = "unavailable" // in place of an error code
)

// outage lists the steps that cannot happen, by the index of each Region. The zero value blocks none.
type outage struct {
	down        [MaxRegions]bool
	partitioned [MaxRegions][MaxRegions]bool // by sender and receiver
}

func (o outage) blocks(from, to int) bool {
	return o.down[from] || o.down[to] || o.partitioned[from][to]
}

// outage returns what f blocks among the named Regions. f may be nil.
func (f *Fault) outage(names []string) (o outage) {
	if f == nil {
		return o
	}
	for i, a := range names {
		o.down[i] = slices.Contains(f.Stopped, a)
		for j, b := range names {
			o.partitioned[i][j] = slices.Contains(f.Cut, [2]string{a, b}) || slices.Contains(f.Cut, [2]string{b, a})
		}
	}
	return o
}

// Stops reports whether the fault takes a Region down. f may be nil.
func (f *Fault) Stops(region string) bool { return f != nil && slices.Contains(f.Stopped, region) }

// endStep returns the scenario step that ends the fault.
func (f *Fault) endStep() string {
	if len(f.Stopped) > 0 {
		return "start " + strings.Join(f.Stopped, " ")
	}
	return "heal"
}

// stableState is a state in which the Regions stay for as long as the fault lasts.
type stableState struct {
	outcomes []*Outcome // those that clients can see in it
	healed   [][]Key    // the results of the fault's end; set by findHealed
}

// recordStable records the outcomes of s, which was reached by last, if the fault can keep the Regions in it.
func (sr *search) recordStable(s *state, last edge) {
	for i, c := range sr.Calls {
		if !s.calls[i].done() && !sr.Fault.Stops(c.Region) {
			return
		}
	}
	if sr.nextStep(&s.regions, sr.outage) != nil {
		return
	}
	rest := sr.stable[s.regions]
	if rest == nil {
		rest = new(stableState)
		sr.stable[s.regions] = rest
	}

	for _, seen := range sr.clientResults(s.calls) {
		o := sr.newOutcome(seen, &s.regions)
		if sr.outcomes[o.id()] == nil {
			sr.setSchedule(o, sr.faultPath(last, s.calls, seen))
			sr.outcomes[o.id()] = o
		}
		rest.outcomes = append(rest.outcomes, sr.outcomes[o.id()])
	}
}

// clientResults returns every combination of responses that clients can get, given the calls' progress when the fault
// begins. A Region that stops fails its unfinished calls, and may fail to send the response to a finished one.
func (sr *search) clientResults(calls [MaxCalls]progress) [][MaxCalls]progress {
	all := [][MaxCalls]progress{calls}
	for i, c := range sr.Calls {
		if !sr.Fault.Stops(c.Region) {
			continue
		}
		lost := slices.Clone(all)
		for j := range lost {
			lost[j][i] = Unavailable
		}
		if !calls[i].done() {
			all = nil
		}
		all = append(all, lost...)
	}
	return all
}

// faultPath returns the path that ends with last, followed by the beginning of the fault. calls has the progress of
// the calls at that point, and seen their responses at the clients.
func (sr *search) faultPath(last edge, calls, seen [MaxCalls]progress) []edge {
	path := append(sr.path(last), edge{startsFault: true})
	for i := range sr.Calls {
		c := &sr.Calls[i]
		switch {
		case !calls[i].done():
			path = append(path, unavailableCall(c))
		case seen[i] == Unavailable:
			responds := func(e edge) bool { return e.call == c && e.transition != nil }
			at := slices.IndexFunc(path, responds)
			path[at] = path[at].withLostResponse()
		}
	}
	return path
}

// unavailableCall returns the step in which c is sent to a stopped Region.
func unavailableCall(c *Call) edge {
	return edge{call: c, transition: &transition{response: Response{Code: Unavailable}}}
}

// withLostResponse returns the call e with the same effect, but without a response to its client.
func (e edge) withLostResponse() edge {
	t := *e.transition
	t.response = Response{Code: Unavailable}
	return edge{call: e.call, transition: &t}
}

// findHealed sets Healed in each outcome. The search has already taken every delivery and timer from each state of
// rest, as the fault's end allows, so findHealed follows those steps back from each converged state. The fault may have
// been short, so a stopped Region's timers may or may not be due when it returns.
func (sr *search) findHealed() {
	if sr.Fault == nil {
		return
	}
	converged := map[string][]regions{} // by result
	for key, isQuiescent := range sr.quiescent {
		if isQuiescent {
			result := KeysText(sr.keys(&key.regions))
			converged[result] = append(converged[result], key.regions)
		}
	}
	for _, queue := range converged {
		keys := sr.keys(&queue[0])
		visited := map[regions]bool{}
		for ; len(queue) > 0; queue = queue[1:] {
			at := queue[0]
			if visited[at] {
				continue
			}
			visited[at] = true
			queue = append(queue, sr.sources[at]...)
			if rest := sr.stable[at]; rest != nil {
				rest.healed = append(rest.healed, keys)
			}
		}
	}

	for _, rest := range sr.stable {
		for _, o := range rest.outcomes {
			o.Healed = append(o.Healed, rest.healed...)
		}
	}
	for _, o := range sr.outcomes {
		slices.SortFunc(o.Healed, func(a, b []Key) int { return strings.Compare(KeysText(a), KeysText(b)) })
		o.Healed = slices.CompactFunc(o.Healed, slices.Equal)
	}
}
