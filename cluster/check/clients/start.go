package clients

import (
	"slices"
	"time"

	"github.com/meridian-kms/meridian/cluster/check/history"
)

// This file decides whether the starting state of a key that is older than the history can take the place of its
// creation.
//
// Reads alone cannot do that, because earlier requests may still have effects to come: a replica arrives, a rotation
// ends, or the primary moves. But if every Region of the key had the same key record, and none had such work in
// progress, then the history has the cause of every later change, apart from the dates that the state names.
// A stale read can still show any earlier value, so the initial values of the key's registers stay unknown.

// startedAt returns when the last starting state had been read, or always if h has none.
func startedAt(h *history.History) int64 {
	t := always
	for i := range h.Stored {
		if e := &h.Stored[i]; e.Client == history.AtStart {
			t = max(t, e.End)
		}
	}
	return t
}

// findStart sets f.start and the start of its members, or notes for the verdict why it cannot. It reports whether
// the history has a starting state of the key at all.
func (a *analysis) findStart(f *family) bool {
	reads := map[string]*request{} // by Region
	for _, r := range f.requests {
		if r.details() != nil && r.Client == history.AtStart {
			reads[r.Region] = r
		}
	}
	if len(reads) == 0 {
		acknowledged := func(r *request) bool { return r.mayWrite() && r.ok() }
		if len(f.writes["CreateKey"]) == 0 && slices.ContainsFunc(f.requests, acknowledged) {
			a.noteUnknownStart(f, "it was not read, so a write without effect can go unnoticed")
		}
		return false
	}
	if reason := a.whyStartIsUnknown(f, reads); reason != "" {
		a.noteUnknownStart(f, reason)
		return true
	}

	for region, r := range reads {
		r.key.start = r
		if !f.multi || r.Response.Primary == region {
			f.start = r
		}
	}
	return true
}

// noteUnknownStart adds a caveat about the key's starting state to the verdict, unless no client used the key.
func (a *analysis) noteUnknownStart(f *family, reason string) {
	if slices.ContainsFunc(f.requests, func(r *request) bool { return r.stored == nil }) {
		a.unknownStarts[reason] = append(a.unknownStarts[reason], f.id)
	}
}

// whyStartIsUnknown returns why reads, the key's starting state in each Region, may not explain its later changes.
// It returns "" if they do.
func (a *analysis) whyStartIsUnknown(f *family, reads map[string]*request) string {
	isEarlyWrite := func(r *request) bool { return r.mayWrite() && r.Start <= a.started }
	precedesStart := func(m history.Mark) bool { return m.At <= a.started && (m.Key == "" || m.Key == f.id) }
	switch {
	case len(f.writes["CreateKey"]) > 0 || f.hasUnlinkedPrimaries():
		return "several keys have that ID"
	case slices.ContainsFunc(f.requests, isEarlyWrite):
		return "a write was in flight"
	case f.multi && slices.ContainsFunc(slices.Concat(a.restores, a.takeovers), precedesStart):
		return "an earlier restore or takeover may still have effects"
	}

	const inProgress = "replication or a rotation was in progress"
	for _, region := range sortedKeys(reads) {
		r := reads[region]
		switch {
		case r.details().Changing:
			return inProgress
		case r.stored.Response.More:
			return "it has too many grants or rotations"
		case !f.multi:
			continue
		}
		for _, listed := range append([]string{r.Response.Primary}, r.Response.Replicas...) {
			other := reads[listed]
			if other == nil {
				return "it was not read in " + listed
			}
			if other.details().Version != r.details().Version || other.Response.Primary != r.Response.Primary {
				return inProgress
			}
		}
	}
	return ""
}

// origin returns the primary's response from which the history explains the key: its creation or its starting state.
// It returns nil if there is neither.
func (f *family) origin() *request {
	if f.creation != nil {
		return f.creation
	}
	return f.start
}

// mayPrecedeStart reports whether r may show an older state of the key than its starting state.
func (f *family) mayPrecedeStart(r *request) bool {
	if f.start == nil || r.stored != nil {
		return false
	}
	return r.freshFrom <= f.start.End || (r.key.start != nil && r.freshFrom <= r.key.start.End)
}

// firstReplica returns from when a key with an origin may have a replica.
func (f *family) firstReplica() int64 {
	if f.start != nil && len(f.start.Response.Replicas) > 0 {
		return always
	}
	return firstStart(f.writes["ReplicateKey"])
}

// mayBeManaged reports whether the key may be an AWS managed key.
func (f *family) mayBeManaged() bool {
	if f.start != nil {
		return f.start.details().Managed
	}
	return !f.multi && f.creation == nil
}

// mayHaveEarlierSchedule reports whether automatic rotation may have been on when the history began.
func (f *family) mayHaveEarlierSchedule() bool {
	if f.start != nil {
		return f.start.details().Rotates
	}
	return f.creation == nil
}

// earlierRotations returns the number of rotations in the key's starting state.
func (f *family) earlierRotations() int {
	if f.start == nil {
		return 0
	}
	return len(f.start.stored.Response.Rotations)
}

// startsDeleting reports whether the key's deletion is scheduled in its starting state.
func (m *member) startsDeleting() bool { return m.start != nil && successStates(m.start)&deleting != 0 }

// startingGrants returns a read for each grant in the key's starting state, with the parameters of its CreateGrant.
func (m *member) startingGrants() []*request {
	if m.start == nil {
		return nil
	}
	var reads []*request
	for _, grant := range m.start.details().Grants {
		r := storedRead(m.start.stored, "ListGrants", history.Response{Grant: grant.ID})
		r.Request.Grantee = grant.Grantee
		r.Request.Operations = grant.Operations
		r.Request.Constrained = grant.Constrained
		reads = append(reads, r)
	}
	return reads
}

// deadlineOn returns the deadline that cause sets on a date in Unix seconds. from is a CreateKey or a starting state,
// whose Region time is known.
func (a *analysis) deadlineOn(date int64, cause, from *request) *deadline {
	const rounding = 2 * time.Second // both dates are in whole seconds
	const longest = int64(100 * 365 * day / time.Second)
	now := from.Response.Created
	if d := from.details(); d != nil {
		now = d.Time
	}
	seconds := min(max(date-now, 0), longest)
	return a.newDeadline(cause, from, time.Duration(seconds)*time.Second, rounding)
}
