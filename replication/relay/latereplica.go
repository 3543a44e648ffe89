package relay

import (
	"maps"
	"slices"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/family"
)

// A late replica is one that was added after a forced promotion, so that the old primary does not know it. If the new
// primary is lost before it has reached the old one, the old primary and the replica have no reason to contact each
// other, and a replica that is still Creating can neither complete nor be promoted.
//
// While its primary is unreachable, a late replica therefore announces its key record in the primary's place.

// isLateReplica reports whether f is the state of a late replica that is free to send its key record. An incarnation
// has the generation of the key record that added the replica.
func isLateReplica(f *family.MemberState) bool {
	isReplica := f.Live() && !f.Shared.Lists(f.Shared.Primary, f.Inc)
	return isReplica && f.Inc.Gen > 0 && wasPromotedByForce(f) && !f.Suspended && f.Halted == ""
}

// mayBeOldPrimary reports whether key record r leaves open that peer still acts as the primary. That is so if peer is
// fenced, or was replicated to again and has yet to report that.
func mayBeOldPrimary(r *family.Record, peer string) bool {
	return slices.ContainsFunc(r.Members, func(m family.Member) bool {
		return m.Region == peer && (m.Fenced || m.Init != nil)
	})
}

// trackLateReplica records whether the key with state f is a late replica, and makes its announcements due if its
// primary is unreachable.
func (r *Relay) trackLateReplica(ref keyengine.Ref, f *family.MemberState) {
	if !isLateReplica(f) {
		delete(r.lateReplicas, ref)
		return
	}
	r.lateReplicas[ref] = struct{}{}
	primary := r.linkTo(f.Shared.Primary)
	if primary == nil || !primary.unreachable {
		return
	}
	for _, l := range r.links {
		if announcesTo(f, l.peer) {
			l.announcements.add(ref, r.now)
		}
	}
}

// noteUnreachable maintains l.unreachable. When that becomes true, the peer's late replicas announce their key records.
func (r *Relay) noteUnreachable(l *link) {
	was := l.unreachable
	l.unreachable = !l.up && l.probesKeepFailing(r.now)
	if was || !l.unreachable {
		return
	}
	for _, ref := range slices.SortedFunc(maps.Keys(r.lateReplicas), compareRefs) {
		if f := r.state.Family(ref); f.Shared.Primary == l.peer {
			r.trackLateReplica(ref, f)
		}
	}
}
