package clients

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

// A side is one of the two things that a step can read: the register of an object or the state of a
// key. It checks each read on its own against the timeline.
type side[V comparable] struct {
	*analysis
	object   *object
	timeline *timeline[V]
	keyState bool
	// find returns the earliest change in a window that explains a read.
	find func(window[V], *step) (change[V], bool)
	// seen holds what each session has seen, by end and with increasing horizons. A session is a
	// client at the level session, or a Region's view of a shared property.
	seen map[string][]progress[V]
}

// progress is the newest change that a session had made or seen when a step ended. It is the anchor
// of the session's later reads.
type progress[V any] struct {
	step   *step
	newest change[V]
}

// checkReads checks every read of o against the oldest state that its consistency level allows. It
// reports whether it found a violation of linearizability.
func (a *analysis) checkReads(o *object) bool {
	steps := slices.Clone(o.steps)
	slices.SortStableFunc(steps, func(a, b *step) int { return cmp.Compare(a.end, b.end) })
	values := side[string]{analysis: a, object: o, timeline: o.valueTimeline(), find: o.findValue}
	found := values.check(steps)
	if o.key != nil {
		state := side[states]{analysis: a, object: o, timeline: o.stateTimeline(), find: o.findState, keyState: true}
		found = state.check(steps) || found
	}
	return found
}

func (o *object) findValue(w window[string], s *step) (change[string], bool) {
	p := s.read
	if w.anchor.step == nil && !p.not && o.isNew != nil && o.isNew(p.value) {
		w.anchor.value = unset
	}
	var candidates []string
	if !p.not && p.value != unset {
		candidates = []string{p.value, anyValue}
	}
	return o.values.find(w, func(value string) bool { return o.explains(value, s) }, candidates)
}

func (o *object) findState(w window[states], s *step) (change[states], bool) {
	m := o.key
	return o.states.find(w, func(held states) bool { return m.reach(held, s.end)&s.need != 0 || m.mayBeLost(s) }, nil)
}

func (d *side[V]) check(steps []*step) (notLinearizable bool) {
	d.seen = map[string][]progress[V]{}
	for _, s := range steps {
		reads, writes := s.read != nil, s.write != nil
		if d.keyState {
			reads = s.need != 0
			writes = s.effect != noEffect || s.becomes != 0
		}
		if reads && !d.checkRead(s) && s.strong() {
			notLinearizable = true
		}
		if writes && !s.optional && !s.gap && s.position == "" {
			// The timeline has the write's value, so this change only has to say when it started.
			d.advance(s, change[V]{interval: interval{s.start, always}, step: s})
		}
	}
	return notLinearizable
}

// session returns the name of the session in which step s must not go back, or "".
func (d *side[V]) session(s *step) string {
	switch {
	case s.view:
		return "Region " + s.req.Region
	case d.object.shared || s.delayed:
	case s.req.level == "session" || (s.req.mutating && s.changes()):
		return "client " + s.req.Client
	}
	return ""
}

func (d *side[V]) advance(s *step, c change[V]) {
	name := d.session(s)
	if seen := d.seen[name]; name != "" && (len(seen) == 0 || c.start > seen[len(seen)-1].newest.start) {
		d.seen[name] = append(seen, progress[V]{s, c})
	}
}

// checkRead checks that some write explains the value that step s read. The write must be recent enough
// for the read's consistency level, for the session token that it sent, and for what its session has
// already seen. checkRead records a violation and returns false if there is none. It also updates the
// statistics and the session's progress.
func (d *side[V]) checkRead(s *step) bool {
	w := d.timeline.between(s.floor, s.end) // floor is the earliest time whose state the level allows
	source, ok := d.find(w, s)
	d.count(s)
	if !ok {
		d.reportWindow(s, w)
		return false
	}
	// Staleness and tokens concern weak consistency levels, not a lagging replica or a delayed alias.
	if !s.strong() && !s.lagging && !s.delayed {
		d.measure(s)
		if !d.checkToken(s) {
			return false
		}
	}
	if s.req.mutating {
		return true
	}

	// Reads are monotonic. If the session saw a newer change before s began, narrow the window to start at
	// that change, and search again.
	seen := d.seen[d.session(s)]
	n := countWhile(seen, func(p progress[V]) bool { return p.step.end < s.start })
	if n > 0 && seen[n-1].newest.start > w.horizon {
		w.anchor = seen[n-1].newest
		w.horizon = w.anchor.start
		source, ok = d.find(w, s)
		if !ok {
			d.reportRegress(s, seen[n-1])
			return false
		}
	}
	d.advance(s, source)
	return true
}

func (d *side[V]) checkToken(s *step) bool {
	if s.req.After == "" {
		return true
	}
	w := d.timeline.coveredBy(s)
	_, ok := d.find(w, s)
	if !ok && !d.violated(sessions) {
		text := fmt.Sprintf("client %s read an older state of %s than the session token that it sent: %s",
			s.req.Client, d.object.name, d.conflict(w.anchor.step, s))
		d.reportSteps(sessions, text, d.source(s), w.anchor.step, s)
	}
	return ok
}

// count adds the request of step s to the checkers that examine it.
func (d *side[V]) count(s *step) {
	r := s.req
	switch {
	case d.object.shared:
		d.countOnce(replicated, r)
	case r.mutating || s.delayed:
	default:
		if d.countOnce(fresh, r) {
			d.reads[r.level]++
		}
		if r.strong() || r.level == "session" || r.After != "" {
			d.countOnce(sessions, r)
		}
	}
}

// measure notes how stale a read was at least, from the first acknowledgment that it missed.
func (d *side[V]) measure(s *step) {
	if _, ok := d.find(d.timeline.between(s.start, s.end), s); !ok {
		d.staleness[s.req.level] = max(d.staleness[s.req.level], d.age(s))
	}
}

// age returns for how long the value that s read had been out of date.
func (d *side[V]) age(s *step) time.Duration {
	anchors := d.timeline.anchors
	n := countWhile(anchors, func(a anchor[V]) bool {
		_, ok := d.find(window[V]{anchor: a.latest, horizon: a.latest.start, end: s.end}, s)
		return ok && a.end < s.start
	})
	if n == 0 || n == len(anchors) {
		return 0
	}
	return time.Duration(max(0, s.start-anchors[n].end))
}

// source returns a write, however old, whose value s read, or nil.
func (d *side[V]) source(s *step) *step {
	anchors := d.timeline.anchors
	n := countWhile(anchors, func(a anchor[V]) bool { return a.end < s.start })
	for i := n - 1; i >= 0; i-- {
		w := window[V]{anchor: anchors[i].latest, horizon: anchors[i].latest.start, end: s.end}
		if c, ok := d.find(w, s); ok {
			return c.step
		}
	}
	return nil
}

// conflict says how a read contradicts an earlier step, which is nil if there is none.
func (d *side[V]) conflict(earlier, s *step) string {
	read := *s
	read.write = nil
	read.effect = noEffect
	read.becomes = 0
	text := d.object.showStep(&read, d.keyState)
	if earlier == nil {
		return text + ", which no call had written"
	}
	return d.object.showStep(earlier, d.keyState) + ", but then " + text
}

// reportWindow records the violation for read s, whose value the object cannot have had in w, the window
// of time that the read may see. The checker and the message depend on the kind of read, and on whether
// the value is stale or was never written. Each checker keeps only its first violation.
func (d *side[V]) reportWindow(s *step, w window[V]) {
	name, level := d.object.name, s.req.level
	_, wasWritten := d.find(d.timeline.between(always, s.end), s)
	conflict := d.conflict(w.anchor.step, s) // the anchor is the last known value before the window
	checker := fresh
	var text string
	switch {
	case s.lagging && wasWritten: // a replica may lag, but only until the Regions have converged
		checker = converged
		text = fmt.Sprintf("%s is out of date after the mark \"quiet\": %s", name, conflict)
	case s.lagging:
		checker = replicated
		text = fmt.Sprintf("%s shows a value that no request explains: %s", name, d.conflict(nil, s))
	case s.strong():
		checker = d.object.checker()
		text = notLinearizable(d.object, conflict)
	case wasWritten:
		text = fmt.Sprintf("a read of %s at consistency level %q was stale by at least %v: %s",
			name, level, d.age(s), conflict)
	default:
		text = fmt.Sprintf("a read of %s at consistency level %q is wrong: %s", name, level, d.conflict(nil, s))
	}
	if !d.violated(checker) {
		d.reportSteps(checker, text, d.source(s), w.anchor.step, s)
	}
	// A stale read that had to be linearizable violates the freshness guarantee as well.
	if checker == linearizable && wasWritten && !s.req.mutating && d.age(s) > 0 && !d.violated(fresh) {
		text = fmt.Sprintf("a read of %s at consistency level %q was stale by at least %v", name, level, d.age(s))
		d.reportSteps(fresh, text, w.anchor.step, s)
	}
}

// reportRegress reports a read that is older than what its session had seen.
func (d *side[V]) reportRegress(s *step, seen progress[V]) {
	checker := sessions
	if s.view {
		checker = replicated
	}
	text := fmt.Sprintf("%s went back to an older state of %s: %s",
		d.session(s), d.object.name, d.conflict(seen.step, s))
	if !d.violated(checker) {
		d.reportSteps(checker, text, d.source(s), seen.newest.step, seen.step, s)
	}
}

func (f *findings) reportSteps(checker, text string, steps ...*step) {
	var requests []*request
	for _, s := range steps {
		if s != nil {
			requests = append(requests, s.req)
		}
	}
	f.report(checker, text, requests...)
}
