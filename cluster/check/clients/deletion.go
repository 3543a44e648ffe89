package clients

import (
	"slices"
	"time"

	"github.com/meridian-kms/meridian/keyengine/keystate"
)

// This file models a key's deletion date as a register, which ScheduleKeyDeletion sets and CancelKeyDeletion clears.

// findDeletionDates builds the register m.deletion, and derives m.deletionDue and m.deletable from it.
func (a *analysis) findDeletionDates(m *member) {
	const shortestPeriod = 7 * day
	f := m.family
	unknown := &deadline{earliest: a.reached(0, shortestPeriod)} // set by a request that the history lacks
	var initial *deadline
	switch {
	case m.startsDeleting() && m.start.details().Deletion != 0:
		initial = a.deadlineOn(m.start.details().Deletion, m.start, m.start)
	case m.startsDeleting(), f.origin() == nil:
		initial = unknown
	}
	cancellations := m.writesIn("CancelKeyDeletion")
	var settings []setting
	for _, r := range cancellations {
		settings = append(settings, setting{step: stepOf(r)})
	}
	m.deletionDue = never
	if m.startsDeleting() {
		m.deletionDue = initial.earliest
	}
	for _, r := range m.writesIn("ScheduleKeyDeletion") {
		due := a.deletionDate(m, r)
		settings = append(settings, setting{stepOf(r), due})
		if !isCanceled(due, cancellations) {
			m.deletionDue = min(m.deletionDue, due.earliest)
		}
	}
	m.deletion = newDeadlines(initial, unknown, m.gaps, settings)
	if len(m.gaps) > 0 {
		m.deletionDue = min(m.deletionDue, m.gaps[0].start)
	}
	// A key from before the history may be about to be deleted, unless a response shows otherwise. After
	// a ReplicateKey, that response may be about a new replica.
	if f.origin() == nil && (len(m.replications()) > 0 || !slices.ContainsFunc(f.requests, m.isNotDeletingIn)) {
		m.deletionDue = always
	}
	m.deletable = min(m.deletionDue, f.guaranteedUntil)
}

// isCanceled reports whether one of cancellations, which are in order of completion, certainly removes a deletion date
// before it is due.
func isCanceled(due *deadline, cancellations []*request) bool {
	scheduled := due.cause.lastEffect()
	first := countWhile(cancellations, func(r *request) bool { return r.End <= scheduled })
	for _, r := range cancellations[first:] {
		if r.ok() && r.Start > scheduled {
			return r.End < due.earliest
		}
	}
	return false
}

// deletionDate returns the date that ScheduleKeyDeletion r gives key m.
//
// The waiting period of a primary with replicas begins only when the last one is deleted. That adds the replica's own
// waiting period to the earliest date, and leaves no latest one, because replication takes time.
func (a *analysis) deletionDate(m *member, r *request) *deadline {
	f := m.family
	due := a.newDeadline(r, r, waitingPeriod(r), 0)
	if r.Response.State != keystate.PendingReplicaDeletion {
		return due
	}
	due.advance = nil
	for _, region := range sortedKeys(f.members) {
		if replica := f.members[region]; replica != m && replica.firstSeen != never {
			a.postponeAfter(due, replica, waitingPeriod(r))
		}
	}
	return due
}

// postponeAfter moves a primary's deletion date to at least period after the earliest deletion of a replica.
func (a *analysis) postponeAfter(due *deadline, replica *member, period time.Duration) {
	var first *deadline
	for _, r := range replica.writesIn("ScheduleKeyDeletion") {
		both := a.newDeadline(due.cause, r, waitingPeriod(r)+period, 0)
		if first == nil || both.earliest < first.earliest {
			first = both
		}
	}
	if first == nil || replica.startsDeleting() {
		return
	}
	f := replica.family
	first.earliest = min(first.earliest, f.knownUntil, f.guaranteedUntil)
	first.advance = nil
	if first.earliest > due.earliest {
		*due = *first
	}
}

// isNotDeletingIn reports whether r shows that the key exists, and that its deletion is not scheduled.
func (m *member) isNotDeletingIn(r *request) bool {
	if r.key != m || !r.ok() || !r.strong() {
		return false
	}
	return successStates(r)&deleting == 0
}

// mayBeAlone reports whether every other Region that had the key before iv may have deleted it by the end of iv.
func (m *member) mayBeAlone(iv interval) bool {
	for _, other := range m.family.members {
		if other != m && other.firstSeen < iv.start && other.deletable > iv.end {
			return false
		}
	}
	return true
}

// overdueDeletion returns the key's deletion date if that had certainly passed before iv, and otherwise nil.
func (m *member) overdueDeletion(iv interval) *deadline {
	due, ok := m.deletion.mayHold(iv, func(d *deadline) bool { return d != nil })
	_, mayWait := m.deletion.mayHold(iv, func(d *deadline) bool { return d != nil && !d.isOverdue(iv.start) })
	if !ok || mayWait {
		return nil
	}
	return due
}
