package clients

import (
	"cmp"
	"slices"

	"github.com/meridian-kms/meridian/cluster/check/history"
)

// A timeline tells which values a register or a key state may have had in a window of time, without
// a search for a linearization. That is what a stale read must be checked against.
//
// An anchor is an acknowledged write or a linearizable read: the value is known at some point of its
// interval. Of the anchors that ended before a window, take the one that started last. A value in the
// window is either that anchor's, or comes from a write that did not end before that anchor started.
type timeline[V comparable] struct {
	anchors []anchor[V]            // by end; the first holds the initial value
	byLog   map[string][]anchor[V] // the same for those with a session token, by its log
	writes  map[V][]written[V]     // by start
	order   []V                    // the keys of writes, so that results are deterministic
}

// A change gives the timeline a value at some point of an interval.
type change[V any] struct {
	interval
	value V
	step  *step // nil for the initial value
}

type anchor[V any] struct {
	end    int64
	latest change[V] // of this anchor and those before it, the one that started last
	seq    uint64    // in timeline.byLog, the highest position in their session tokens
}

type written[V any] struct {
	change[V]
	latestEnd int64 // of this write and those before it
}

func newTimeline[V comparable](initial V, anchors, writes []change[V]) *timeline[V] {
	t := &timeline[V]{writes: map[V][]written[V]{}, byLog: map[string][]anchor[V]{}}
	last := anchor[V]{end: always, latest: change[V]{interval: interval{always, always}, value: initial}}
	t.anchors = append(make([]anchor[V], 0, len(anchors)+1), last)
	slices.SortStableFunc(anchors, func(a, b change[V]) int { return cmp.Compare(a.end, b.end) })
	for _, c := range anchors {
		last = last.with(c)
		t.anchors = append(t.anchors, last)
		t.cover(c)
	}
	slices.SortStableFunc(writes, func(a, b change[V]) int { return cmp.Compare(a.start, b.start) })
	for _, c := range writes {
		w := written[V]{c, c.end}
		if earlier := t.writes[c.value]; len(earlier) > 0 {
			w.latestEnd = max(c.end, earlier[len(earlier)-1].latestEnd)
		} else {
			t.order = append(t.order, c.value)
		}
		t.writes[c.value] = append(t.writes[c.value], w)
	}
	return t
}

// with returns the anchor that follows a and holds change c.
func (a anchor[V]) with(c change[V]) anchor[V] {
	a.end = c.end
	if c.start >= a.latest.start {
		a.latest = c
	}
	return a
}

// cover adds an anchor to those of its log, if its position in that log is known.
func (t *timeline[V]) cover(c change[V]) {
	if c.step.gap {
		return
	}
	log, seq, ok := history.ParseSessionToken(cmp.Or(c.step.position, c.step.req.Session))
	if !ok {
		return
	}
	earlier := t.byLog[log]
	if earlier == nil {
		earlier = t.anchors[:1:1]
	}
	next := earlier[len(earlier)-1].with(c)
	next.seq = max(next.seq, seq)
	t.byLog[log] = append(earlier, next)
}

// A window is the part of a timeline that a read may see: the value of lastKnown, and that of every write
// that overlaps the time from the start of lastKnown until end.
type window[V any] struct {
	lastKnown change[V] // the newest change that the read must not miss
	end       int64
}

// between returns the window of a read that ends at end, and sees what ended before freshFrom.
func (t *timeline[V]) between(freshFrom, end int64) window[V] {
	n := countWhile(t.anchors, func(a anchor[V]) bool { return a.end < freshFrom })
	latest := t.anchors[max(n, 1)-1].latest
	return window[V]{lastKnown: latest, end: end}
}

// coveredBy returns the window of read s, which must see everything that its session token covers.
func (t *timeline[V]) coveredBy(s *step) window[V] {
	log, seq, _ := history.ParseSessionToken(s.req.SentToken)
	anchors := t.byLog[log]
	latest := t.anchors[0].latest
	if n := countWhile(anchors, func(a anchor[V]) bool { return a.end < s.start && a.seq <= seq }); n > 0 {
		latest = anchors[n-1].latest
	}
	return window[V]{lastKnown: latest, end: s.end}
}

// find returns the earliest change in w whose value is accepted. If values is not nil, it considers
// only the writes of those.
func (t *timeline[V]) find(w window[V], accepts func(V) bool, values []V) (found change[V], ok bool) {
	from := w.lastKnown.start // a write that ended before this time has been overwritten
	// A change that ends before it starts has no value: it only marks the start of a session's own write.
	if w.lastKnown.end >= from && accepts(w.lastKnown.value) {
		return w.lastKnown, true
	}
	if values == nil {
		values = t.order
	}
	for _, value := range values {
		writes := t.writes[value]
		i := countWhile(writes, func(other written[V]) bool { return other.latestEnd < from })
		if i == len(writes) || writes[i].start > w.end || !accepts(value) {
			continue
		}
		if !ok || writes[i].start < found.start {
			found = writes[i].change
			ok = true
		}
	}
	return found, ok
}

// mayHold returns an accepted value that the register may have had during iv.
func (t *timeline[V]) mayHold(iv interval, accepts func(V) bool) (V, bool) {
	c, ok := t.find(t.between(iv.start, iv.end), accepts, nil)
	return c.value, ok
}

// valueTimeline returns the timeline of the object's register. Writes that are added later are
// missing from it.
func (o *object) valueTimeline() *timeline[string] {
	if o.values != nil {
		return o.values
	}
	var anchors, writes []change[string]
	for _, s := range o.steps {
		c := change[string]{interval: s.interval, step: s}
		switch {
		case s.write != nil && s.optional:
			c.value = *s.write
			c.end = s.lastEffect()
			writes = append(writes, c)
		case s.write != nil:
			c.value = *s.write
			writes = append(writes, c)
			anchors = append(anchors, c)
		case s.read != nil && s.strong() && !s.read.not:
			c.value = s.read.value
			anchors = append(anchors, c)
		}
	}
	o.values = newTimeline(o.initial, anchors, writes)
	return o.values
}

// stateTimeline returns the index of the states that the key may have had over time. It is built on first
// use, so it lacks the steps that are added later.
//
// It consists of writes, which make a state possible, and anchors, at which the state is known and which
// thus rule out older ones. An acknowledged write is both. Each comes from a step, which is what one request
// shows about the key or does to it, and its value is a set of key states.
func (o *object) stateTimeline() *timeline[states] {
	if o.states != nil {
		return o.states
	}
	m := o.key
	var anchors, writes []change[states]
	for _, s := range o.steps {
		c := change[states]{interval: s.interval, step: s}
		switch {
		case s.gap: // unrecorded writes may have led to any state
			c.value = anyState
			writes = append(writes, c)
			anchors = append(anchors, c)
		case s.optional: // a write that may take effect at any later time, or never
			c.value = m.outcomes(s.effect)
			c.end = s.lastEffect()
			writes = append(writes, c)
		case s.effect != noEffect: // an acknowledged write
			c.value = m.resultOf(s)
			writes = append(writes, c)
			anchors = append(anchors, c)
		case s.strong() && m.isPrecise(s): // a linearizable read that only a few states (s.need) explain
			c.value = s.need & m.possibleBy(s.end)
			anchors = append(anchors, c)
		}
	}
	o.states = newTimeline(m.initial, anchors, writes)
	return o.states
}

// resultOf returns the states in which write s can leave the key, given only those in which it can have succeeded.
func (m *member) resultOf(s *step) states {
	return m.result(s, cmp.Or(s.need, anyState)&m.possibleBy(s.end))
}

// outcomes returns the states into which e can change a key.
func (m *member) outcomes(e effect) states {
	var to states
	for s := range anyState.each() {
		to |= m.apply(e, s) &^ s
	}
	return to
}

// isPrecise reports whether read s shows enough of the key state to be an anchor. An anchor that
// allows many states would hide what earlier ones showed.
func (m *member) isPrecise(s *step) bool {
	return slices.Contains([]states{missing, usable, pendingDeletion}, s.need) || s.need&(s.need-1) == 0
}

// possibleBy returns the states that the key can have had by time t.
func (m *member) possibleBy(t int64) states {
	f := m.family
	handoffs := f.unseenHandoffs(t) || f.firstHandoff <= t
	return anyState &^ onlyIf(!handoffs, updating) &^ onlyIf(t < f.knownUntil, notYetCreated|scheduledEarlier)
}

// mayBe reports whether the key may be in one of the states s at some time in iv.
func (m *member) mayBe(s states, iv interval) bool {
	at := m.backgroundIn(iv)
	_, ok := m.object.stateTimeline().mayHold(iv, func(held states) bool { return m.reachable(held, at)&s != 0 })
	return ok
}

// onlyValue returns the value of the register during iv, and false if it may have had several, apart
// from being unset.
func (o *object) onlyValue(iv interval) (string, bool) {
	t := o.valueTimeline()
	w := t.between(iv.start, iv.end)
	first, ok := t.find(w, func(value string) bool { return value != unset }, nil)
	if !ok || first.value == anyValue || first.value == someSet {
		return "", false
	}
	_, several := t.find(w, func(value string) bool { return value != unset && value != first.value }, nil)
	return first.value, !several
}
