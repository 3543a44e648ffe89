package clients

import "fmt"

// A background says how a key can change without a request, in the window of time that one response may show. It
// depends only on the requests that had begun by the end of that window.
type background struct {
	mayBeDeleted, mustBeDeleted       bool // if its waiting period has begun
	mayBeAlone                        bool // its replicas may all be deleted
	mayLoseMaterial, mustLoseMaterial bool
	mayBeHandedOff                    bool // it may be Updating without a request of the history
	takenOver                         bool // a restore or takeover may have removed or replaced it
	mayReturn                         bool // its Region may have lost it, and get it back disabled
}

func (m *member) backgroundIn(iv interval) background {
	f := m.family
	at := background{
		mayBeAlone:      m.mayBeAlone(iv),
		mayLoseMaterial: m.mayLoseMaterial(iv),
		mayBeHandedOff:  f.unseenHandoffs(iv.end),
		takenOver:       iv.end >= f.guaranteedUntil,
		mayReturn:       m.recoveries.possibleIn(iv),
	}
	_, at.mayBeDeleted = m.deletion.mayHold(iv, func(d *deadline) bool { return d.mayBeDue(iv.end) })
	if !f.mayBeSuspended(iv.end) { // a suspended key does no scheduled work
		at.mustBeDeleted = m.overdueDeletion(iv) != nil
		at.mustLoseMaterial = iv.end < m.lacksMaterialFrom && m.overdueExpiry(iv) != nil
	}
	return at
}

// ruledOut returns the states that scheduled work must have ended.
func (at background) ruledOut() states {
	return onlyIf(at.mustBeDeleted, scheduledInHistory) | onlyIf(at.mustLoseMaterial, enabled|disabled)
}

// explainsState reports whether the key may have had one of the states need in w.
func (m *member) explainsState(w window[states], need states, at background) (change[states], bool) {
	return m.object.stateTimeline().find(w, func(held states) bool {
		return m.reachable(held, at)&need&^at.ruledOut() != 0 || at.mayBeLost(need)
	}, nil)
}

// mayBeLost reports whether a response that needs one of the given states found no key, at a time when a takeover may
// have removed it.
func (at background) mayBeLost(need states) bool { return need == missing && at.takenOver }

// excuseFor returns the exception without which the key's states in w do not explain step s, or "".
func (m *member) excuseFor(w window[states], s *step) string {
	explains := func(need states, at background) bool {
		_, ok := m.explainsState(w, need, at)
		return ok
	}
	if s.excuse != "" && !explains(s.needWithoutExcuse, s.background) {
		return s.excuse
	}
	at := s.background
	at.takenOver = false
	at.mayReturn = false
	if at != s.background && !explains(s.need, at) {
		return "a restore or takeover may have removed or replaced the key"
	}
	at.mayLoseMaterial = at.mayLoseMaterial && m.family.knowsImports(s.end)
	if at != s.background && !explains(s.need, at) {
		return "key material that was imported outside the recording may have expired"
	}
	return ""
}

// reportTiming reports step s, which the key's states in w do not explain, if the cause is scheduled work that was
// early or late. It returns false if the cause is another one.
func (a *analysis) reportTiming(checker string, m *member, w window[states], s *step) bool {
	v := interval{s.freshFrom, s.end}
	isCause := func(change func(*background)) bool {
		at := s.background
		change(&at)
		_, ok := m.explainsState(w, s.need, at)
		return ok
	}
	var problem, work string
	var due *deadline
	switch {
	case isCause(func(at *background) { at.mustBeDeleted = false }):
		problem, work = "%s was not deleted in time", "its deletion"
		due = m.overdueDeletion(v)
	case isCause(func(at *background) { at.mustLoseMaterial = false }):
		problem, work = "the material of %s did not expire in time", "its expiry"
		due = m.overdueExpiry(v)
	case isCause(func(at *background) { at.mayBeDeleted = true }):
		problem, work = "%s was deleted early", "its deletion"
		due, _ = m.deletion.mayHold(v, func(d *deadline) bool { return d != nil && d.cause != nil })
	case isCause(func(at *background) { at.mayLoseMaterial = true }):
		problem, work = "the material of %s expired early", "its expiry"
		due = m.nextExpiry(v)
	}
	if due == nil {
		return false
	}
	date, clock := a.showDeadline(due, s.req)
	text := fmt.Sprintf(problem+": %s was due %s, but %s %s", m, work, date, m.object.showState(s), clock)
	a.report(checker, text, due.countsFrom, due.cause, s.req)
	return true
}
