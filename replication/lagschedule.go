package replication

import (
	"fmt"
	"slices"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/family"
	"github.com/meridian-kms/meridian/replication/lagprofile"
	"github.com/meridian-kms/meridian/replication/relay"
)

// Dues holds the earliest times at which the simulated replication delays allow a key's updates to
// be sent to a peer.
type Dues = relay.Dues

// Confirmed identifies the local replica's latest status report that a peer has acknowledged.
type Confirmed = relay.Confirmed

// LagSchedule remembers when multi-Region keys changed, and computes when a lag profile (configured
// replication delays) allows each change to be sent. The zero value is ready to use, and it is safe
// for concurrent use.
type LagSchedule struct{ changes changeTimes }

// Note records that key ref changed to state l. at is the time of the change on the Region's
// adjustable clock, in Unix milliseconds.
func (c *LagSchedule) Note(p *lagprofile.Profile, ref keyengine.Ref, l *family.MemberState, at int64) {
	c.changes.note(ref, l, at, at-p.Longest().Milliseconds())
}

// Dues returns the earliest times at which Region self may send key ref's record, key material and
// status report to the peer to. confirmed is the last report that the peer acknowledged. Each delay
// runs from the oldest unacknowledged change, so that frequent changes cannot postpone sending
// forever. The delays are sampled from lag profile p, and l is the key's local state.
func (c *LagSchedule) Dues(
	p *lagprofile.Profile,
	self string,
	ref keyengine.Ref,
	l *family.MemberState,
	to string,
	confirmed Confirmed,
	now int64,
) (d Dues) {
	if p.Instant() {
		return d
	}
	link := lagprofile.Link{From: self, To: to}
	// after adds a sampled delay to base. change names the update, so that it always gets the same delay.
	after := func(base int64, class lagprofile.Class, change string) int64 {
		return base + p.Delay(link, class, ref.KeyID, change).Milliseconds()
	}
	member := memberOf(l, to) // the peer's entry in the key record, or nil
	status := statusOf(l, to) // the peer's latest status report, or nil
	class := recordClass(self, l, member, status)
	isNewReplica := class == lagprofile.Appearance
	if class == lagprofile.Primary { // some steps of moving the primary take a shorter delay
		class = handoffClass(p, link, &l.Shared)
	}
	// member.Inc, the incarnation, is the version of the record that added the peer's replica.
	switch {
	case status != nil && member != nil && status.Inc == member.Inc: // that replica has reported its record version
		changedAt := c.changes.firstRecordAfter(ref, l, status.Applied, now)
		d.Record = after(changedAt, class, "after "+status.Applied.String())
	case isNewReplica:
		d.Record = after(c.changes.recordTime(ref, l, member.Inc, now), class, "of "+member.Inc.String())
	default: // the peer's record version is unknown
		d.Record = after(c.changes.recordTime(ref, l, l.Shared.Version, now), class, "of "+l.Shared.Version.String())
	}
	d.Materials = d.Record
	if isCreating(member, status) && !l.Shared.External() { // imported material is never sent
		createdAt := c.changes.recordTime(ref, l, member.Inc, now)
		d.Materials = max(d.Record, after(createdAt, lagprofile.Creation, "since "+member.Inc.String()))
	}
	statusChangedAt := c.changes.firstStatusAfter(ref, l, confirmed, now)
	d.Status = after(statusChangedAt, lagprofile.Status, fmt.Sprintf("%v %d", l.Inc, l.SV))
	return d
}

// recordClass returns which category of simulated delay applies to sending l's key record to the
// given replica.
func recordClass(self string, l *family.MemberState, member *family.Member, status *family.Status) lagprofile.Class {
	r := &l.Shared
	switch {
	case member != nil && !member.Gone && member.Init != nil && (status == nil || status.Inc != member.Inc):
		return lagprofile.Appearance
	case r.Handoff != nil, r.Primary != self, r.Writer != r.Primary:
		return lagprofile.Primary
	case status == nil, status.Applied.Gen != r.Version.Gen, status.Applied.Epoch != r.Version.Epoch:
		return lagprofile.Primary // new primary, with no current status from this member
	case !r.Pending.IsZero() && !slices.Contains(status.Held, r.Pending):
		return lagprofile.Material
	}
	return lagprofile.Properties
}

// handoffClass returns the class of delay for key record r of a primary handoff. At AWS, both keys
// show their new roles almost at once and then stay Updating for seconds. So in a profile where new
// replicas appear faster than the primary moves, only the offer of the role takes the longer delay.
func handoffClass(p *lagprofile.Profile, link lagprofile.Link, r *family.Record) lagprofile.Class {
	isOffer := r.Writer != r.Primary
	appearance := p.Dist(link, lagprofile.Appearance).Longest()
	if isOffer || appearance == 0 || appearance >= p.Dist(link, lagprofile.Primary).Longest() {
		return lagprofile.Primary
	}
	return lagprofile.Appearance
}

// isCreating reports whether, as far as the primary knows, member is a new replica that has not yet
// received all its key material.
func isCreating(member *family.Member, status *family.Status) bool {
	if member == nil || member.Gone {
		return false
	}
	if status == nil || status.Inc != member.Inc {
		return member.Init != nil
	}
	return !status.Complete
}

func memberOf(l *family.MemberState, region string) *family.Member {
	for i := range l.Shared.Members {
		if l.Shared.Members[i].Region == region {
			return &l.Shared.Members[i]
		}
	}
	return nil
}

func statusOf(l *family.MemberState, region string) *family.Status {
	for i := range l.View {
		if l.View[i].From == region {
			return &l.View[i]
		}
	}
	return nil
}
