package family

// This file implements rejoining (rule R16). If an operator declared a Region lost (fenced it), or
// replaced it as primary by a forced promotion, but the Region is still running, its key returns as
// a replica. The key keeps its Region-specific properties and adopts the shared ones from the newer
// key record. Key material that only it holds is added to the record (rule R11).

// Lists reports whether the record lists a key in region that is neither deleted nor declared lost.
// Its incarnation, which distinguishes re-created replicas, must be inc.
func (r *Record) Lists(region string, inc Version) bool {
	m := r.member(region)
	return m != nil && !m.Gone && m.Inc == inc
}

// EncryptionMaterial returns the key material that this Region encrypts with, normally the record's
// current one. A replica that is rejoining after it was declared lost may not have that yet. Until
// it does, it uses the newest non-pending material in the record that it holds, or else an unlisted
// one, which the primary will add to the record.
func (s *MemberState) EncryptionMaterial() MaterialID {
	r := &s.Record
	if r.External() || len(s.Held) == 0 || has(s.Held, r.Current) {
		return r.Current
	}
	for i := len(r.Materials) - 1; i >= 0; i-- {
		if id := r.Materials[i].ID; id != r.Pending && has(s.Held, id) {
			return id
		}
	}
	return s.Held[0]
}

// survives reports whether the local key still exists after accepting record r. It normally does,
// even if r marks its Region as lost (fenced). There are two exceptions:
//
//   - r shows that a client deleted this very key, which means that the Region was restored to a
//     time before the deletion.
//   - The replica is incomplete and the key is deleted in all other Regions, so none can supply the
//     missing key material. During recovery from log loss this check is deferred to resume, because
//     the Region may have forgotten that it was promoted.
func (d *decision) survives(r *Record) bool {
	m := r.member(d.env.Region)
	deleted := m != nil && m.Gone && !m.Fenced && !m.Inc.Less(d.local.Inc)
	cannotComplete := !d.local.Complete && r.Ended && !d.local.Suspended
	return d.local.Live() && !deleted && !cannotComplete
}

// rejoins reports whether the local key must rejoin as a replica under record r. That is so if r no
// longer lists the key, replaces it as primary without a handoff, or lists it as newly added (a new
// incarnation). It also returns the incarnation to use from then on.
func (d *decision) rejoins(r *Record) (inc Version, rejoins bool) {
	self, inc := d.env.Region, d.local.Inc
	if m := r.member(self); m != nil && inc.Less(m.Inc) { // replicated to again while it was fenced
		return m.Inc, true
	}
	delisted := d.local.Record.Lists(self, inc) && !r.Lists(self, inc)
	deposed := d.isPrimary() && r.Primary != self
	return inc, delisted || deposed
}

// acceptRecord stores a newer key record and the key material sent with it. The record must be one
// under which the local key continues to exist.
func (d *decision) acceptRecord(c *ReceiveRecord) {
	r := &c.Record
	wasUsable := holdsPermanent(d.local.Held, &d.local.Record)
	if inc, rejoins := d.rejoins(r); rejoins {
		e := Returned{Record: *r, Signature: c.Signature, Certificates: d.newCertificates(c), Inc: inc}
		if d.local.Record.Writer == d.env.Region {
			e.Overruled = d.local.Record.Version
		}
		d.emit(e)
	} else {
		d.emitAccepted(c)
	}
	d.importMaterials(d.admissibleMaterials(c.From, r, c.Materials))
	if d.local.Record.External() {
		d.reconcileImports(wasUsable)
	}
	// A demoted primary no longer waits for the replicas to be deleted, so its own deletion waiting
	// period starts now.
	if d.local.State == PendingReplicaDeletion && d.local.Record.Primary != d.env.Region {
		d.emit(DeletionScheduled{At: d.env.Now + int64(d.local.WindowDays)*day, WindowDays: d.local.WindowDays})
	}
}

// reviveFamily makes the local key the primary if it finds that the key was deleted in all other
// Regions while this Region was considered lost (fenced). No client deleted the local key, and it
// may be the only one that can decrypt some data.
func (d *decision) reviveFamily() {
	if d.local.Record.Ended && d.local.Live() {
		d.promote()
	}
}

// ShouldReadmit reports whether the primary, whose state is state, should restore an excluded replica,
// such as one declared lost, to the key record (rule R16). s is the replica's status report. The
// replica must still exist and must have applied the current key record, which shows that it knows
// it was excluded.
func ShouldReadmit(state *MemberState, s *Status) bool {
	m := state.Record.member(s.From)
	if s.Applied.Less(s.Inc) { // invalid: the incarnation is newer than the sender's own record
		return false
	}
	return s.State != Deleted && s.Applied == state.Record.Version && (m == nil || m.Gone || m.Inc.Less(s.Inc))
}

// readmit lists a replica in the key record again after an operator had declared it lost (fenced).
func (d *decision) readmit(s *Status) {
	r, member := d.nextRecord(), Member{Region: s.From, Inc: s.Inc}
	if m := r.member(s.From); m != nil {
		member.Life = m.Life
	}
	r.Members = withMember(r.Members, member)
	r.Confirmed = false // the rotation in progress started without this member
	d.emit(ReplicaReported{Record: r, Region: s.From})
	if d.local.State == PendingDeletion { // a primary must outlive its replicas (rule R9)
		d.emit(ReplicaDeletionAwaited{WindowDays: d.local.WindowDays})
	}
}
