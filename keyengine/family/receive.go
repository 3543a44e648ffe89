package family

// This file handles the key records and statuses that arrive from other Regions.

// receiveRecord applies a key record only if it is newer than the local one (rule R1), so that
// duplicated and reordered messages never move the state backwards. A record that is not newer may
// still deliver key material. The relay corrects a stale sender; see [SenderIsStale].
func (d *decision) receiveRecord(c *ReceiveRecord) {
	r := &c.Record
	if !d.local.Shared.Version.Less(r.Version) {
		if d.local.Live() {
			d.importMaterials(d.admissibleMaterials(c.From, r, c.Carried))
		}
		return
	}
	if d.forgotFamily(r) {
		d.suspend(r)
		d.adopt(c)
		return
	}
	if reason := d.invariantViolation(r); reason != "" {
		// This Region wrote the record before losing its log, and recovery missed it because its
		// holder had been declared lost. Recover again instead of halting.
		if d.env.Life > 1 && r.Writer == d.env.Region {
			d.suspend(r)
			d.adopt(c)
			return
		}
		d.alarm(reason)
		return
	}
	m := r.member(d.env.Region)
	switch {
	case d.survives(r):
		d.acceptAsLiveMember(c)
	case m != nil && !m.Gone && d.local.Inc.Less(m.Inc):
		d.join(c, m.Inc)
	default:
		d.handleUnlisted(c, m)
	}
}

// handleUnlisted applies a key record under which the local Region has no live member; m is the
// record's entry for this Region, if any. A live key becomes an orphan.
//
// A Region that was fenced before it learned of the key stores a tombstone, because the primary is
// waiting for its status and a delayed older record must not create a replica. A recovering Region
// does not, because it may have lost a newer record in which it is a live member.
func (d *decision) handleUnlisted(c *ReceiveRecord, m *Member) {
	switch {
	case d.local.Live() || m != nil && d.local.Shared.Version.IsZero() && !d.local.Suspended:
		inc := d.local.Inc
		if m != nil && inc.Less(m.Inc) {
			inc = m.Inc
		}
		d.orphan(c, inc, "")
	case !d.local.Shared.Version.IsZero():
		d.emitAccepted(c)
		d.releaseOrphan()
	}
}

// invariantViolation returns why record r proves that the protocol's assumptions were broken, or ""
// if it does not (rule R14). The record must be newer than the local one. The usual cause is log
// loss that the Region was not informed of; writing again could then give two records the same
// version.
func (d *decision) invariantViolation(r *Record) string {
	self, own := d.env.Region, d.local.Shared.Version
	switch {
	case r.Writer == self:
		return "a record in this Region's name that it did not write"
	case d.isPrimary() && r.Version.sameTerm(own):
		return "a record of this Region's own epoch that it did not write"
	case r.Primary == self && r.Version.Seq != 0:
		return "a record of a primary that this Region is not"
	case r.Primary == self && (d.local.State != Enabled || !d.local.Complete):
		return "the primary role came to a key that is " + d.local.State.String()
	}
	return ""
}

func (d *decision) emitAccepted(c *ReceiveRecord) {
	d.emit(RecordAccepted{Record: c.Record, Signature: c.Signature, Certificates: d.newCertificates(c)})
}

func (d *decision) newCertificates(c *ReceiveRecord) []Certificate {
	return missingCertificates(d.local.Certificates, c.Certificates)
}

// acceptAsLiveMember applies a newer key record to a member that survives it, then acts on the
// record's handoff state.
func (d *decision) acceptAsLiveMember(c *ReceiveRecord) {
	d.acceptRecord(c)
	r := &d.local.Shared
	switch {
	case r.Ended:
		d.reviveFamily()
	case r.Primary == d.env.Region:
		d.takeOver()
	case r.Handoff != nil && r.Handoff.To == d.env.Region:
		d.respondToHandoff(r.Handoff.Attempt, c.Refuse)
	case d.local.Updating:
		d.emit(Thawed{})
	}
}

// takeOver accepts a handoff offer (rule R3). The offer has sequence number 0, and the new primary
// writes number 1 in the same log record, which informs the other members that the handoff is
// complete.
func (d *decision) takeOver() {
	d.emit(PrimaryTaken{Record: d.nextRecord()})
	d.salvageOwn()
	d.progress()
}

// respondToHandoff consents to or declines a handoff attempt that targets the local replica (rule
// R4). A non-empty denial means that the Region did not authorize the client.
//
// Consent requires an Enabled, complete replica, and freezes it in that state. Consent is never
// withdrawn and never times out, because the offer may already be in flight; only a newer key
// record ends the freeze. This guarantees that the new primary is usable.
func (d *decision) respondToHandoff(attempt uint32, denial string) {
	consented := d.local.Updating && d.local.Ready == attempt
	switch {
	case d.local.State != Enabled || !d.local.Complete:
		if d.local.Refused != attempt {
			d.emit(HandoffRefused{Attempt: attempt, Reason: d.local.State.String()})
		}
	case denial != "" && !consented:
		if d.local.Refused != attempt {
			d.emit(HandoffRefused{Attempt: attempt, Reason: denial})
		}
	case !consented:
		d.emit(Frozen{Attempt: attempt})
	}
}

// join creates the local replica as incarnation inc (rule R2), or leaves a tombstone if the Region
// declines. The caller checks that inc is newer than any earlier local incarnation, so that a
// delayed record cannot resurrect a deleted replica. Key material kept by an orphan carries over,
// unless it was imported.
func (d *decision) join(c *ReceiveRecord, inc Version) {
	if d.local.Shared.External() && len(d.local.Held) > 0 { // a re-created replica needs a new import
		d.emit(MaterialErased{Materials: d.local.Held})
	}
	switch {
	case c.Refuse == "":
		d.emit(ReplicaCreated{Record: c.Record, Signature: c.Signature, Certificates: d.newCertificates(c), Inc: inc})
		d.importMaterials(d.admissibleMaterials(c.From, &c.Record, c.Carried))
	case len(d.local.Held) > 0:
		d.orphan(c, inc, c.Refuse)
	default:
		d.emit(ReplicaRefused{Record: c.Record, Signature: c.Signature, Certificates: d.newCertificates(c), Inc: inc, Reason: c.Refuse})
	}
}

// orphan deletes the local key but keeps its key material until the primary has salvaged it (rule
// R11).
func (d *decision) orphan(c *ReceiveRecord, inc Version, reason string) {
	d.emit(Orphaned{Record: c.Record, Signature: c.Signature, Certificates: d.newCertificates(c), Inc: inc, Reason: reason})
	d.releaseOrphan()
}

// releaseOrphan erases an orphan's key material once it cannot be the last useful copy: when the
// key record lists all of it, which implies that the primary holds it, or when the whole family is
// deleted. Imported material is erased at once, since clients have their own copy.
//
// During recovery the orphan keeps its material, because the primary may also have lost material
// that the record lists.
func (d *decision) releaseOrphan() {
	if d.local.Suspended && !d.local.Shared.External() {
		return
	}
	if d.local.Orphan && (d.local.Shared.External() || d.local.Shared.Ended || listsAll(d.local.Shared.Materials, d.local.Held)) {
		d.emit(OrphanReleased{})
	}
}

// admissibleMaterials returns carried if the local Region may store the key material that Region
// from sent with record r, and nil otherwise. The record must be from the current primary term, and
// while the primary is recovering, a replica accepts material only from the primary.
//
// This keeps recovery responses final (rule R13). Otherwise a replica that had reported lacking a
// material could then receive the last copy, which the primary would never learn of.
func (d *decision) admissibleMaterials(from string, r *Record, carried []MaterialID) []MaterialID {
	own := &d.local.Shared
	fromPrimary := from == "" || from == own.Primary
	if r.Version.sameTerm(own.Version) && (own.Primary == d.env.Region || fromPrimary || !d.primaryRecovering()) {
		return carried
	}
	return nil
}

func (d *decision) importMaterials(offered []MaterialID) {
	if d.local.Shared.External() { // imported key material is never replicated
		return
	}
	if fresh := importable(offered, d.local.Held, d.local.Shared.Materials); len(fresh) > 0 {
		d.emit(MaterialImported{Materials: fresh})
	}
}

// finishCreate completes a new replica once it holds all the key material in its record (rule R2),
// so that an Enabled replica can decrypt every existing ciphertext. A replica of an EXTERNAL key
// completes at once, in state PendingImport.
func (d *decision) finishCreate(c *FinishCreate) {
	if !d.local.Live() || d.local.Complete {
		return
	}
	d.importMaterials(d.admissibleMaterials(c.From, &Record{Version: c.Of}, c.Materials))
	if !Completable(&d.local) {
		return
	}
	state := d.local.State
	if state == Creating {
		state = Enabled
		if d.local.Shared.External() {
			state = PendingImport
		}
	}
	d.emit(ReplicaCompleted{State: state})
}

// receiveStatus stores a member's status at the primary unless a newer one, by incarnation and then
// status version, is known (rule R12). It then readmits the member (R16), salvages its key material
// (R11), records its deletion (R8), and takes any steps that the status unblocks.
func (d *decision) receiveStatus(c *ReceiveStatus) {
	if d.local.Shared.Primary != d.env.Region || d.local.Orphan || c.Status.From == d.env.Region {
		return
	}
	s := &c.Status
	if old := d.local.status(s.From); old != nil {
		if order := s.Inc.Compare(old.Inc); order < 0 || order == 0 && s.SV < old.SV {
			return
		}
		if s.Inc != old.Inc || s.SV != old.SV {
			d.emit(StatusReceived{Status: *s})
		}
	} else {
		d.emit(StatusReceived{Status: *s})
	}
	if !d.isPrimary() {
		return
	}
	if ShouldReadmit(&d.local, s) {
		d.readmit(s)
	}
	d.salvage(s, c.Carried)
	d.updateMembership(s)
	d.progress()
}

// salvage adds key material that came with status s but is not in the key record (rule R11). Such
// material comes from a history that was superseded, for example by a forced promotion, and may
// have encrypted data.
func (d *decision) salvage(s *Status, carried []MaterialID) {
	if d.local.Shared.External() {
		return
	}
	var fresh []MaterialID
	for _, id := range s.Held {
		if has(carried, id) && !lists(d.local.Shared.Materials, id) && len(d.local.Shared.Materials)+len(fresh) < MaxMaterials {
			fresh = append(fresh, id)
		}
	}
	d.addSalvaged(fresh)
}

// salvageOwn adds to the key record any key material that a new primary holds but the record does
// not list. This happens if the member was once fenced and no earlier primary salvaged its
// material.
func (d *decision) salvageOwn() {
	if d.local.Shared.External() {
		return
	}
	var fresh []MaterialID
	for _, id := range d.local.Held {
		if !lists(d.local.Shared.Materials, id) {
			fresh = append(fresh, id)
		}
	}
	d.addSalvaged(fresh)
}

// addSalvaged appends salvaged key material to the key record. It is used only to decrypt, unless
// the key has no current material because all of it was lost (rule R13).
func (d *decision) addSalvaged(fresh []MaterialID) {
	if len(fresh) == 0 {
		return
	}
	r := d.nextRecord()
	n := len(r.Materials)
	r.Materials = r.Materials[:n:n]
	for _, id := range fresh {
		r.Materials = append(r.Materials, Material{ID: id, Number: nextNumber(r.Materials), CreatedAt: d.env.Now})
	}
	if r.Current.IsZero() {
		r.Current = fresh[len(fresh)-1]
	}
	d.emit(MaterialSalvaged{Record: r, Materials: fresh})
}

// updateMembership writes the irreversible facts in a member's status to the key record: that the
// replica was deleted (rule R8), or that it was created, after which its creation parameters are
// dropped. A tombstone of a later incarnation, even from a superseded generation, also proves that
// the listed incarnation is gone.
func (d *decision) updateMembership(s *Status) {
	m := d.local.Shared.member(s.From)
	if m == nil || m.Gone {
		return
	}
	switch {
	case s.State == Deleted && !s.Inc.Less(m.Inc):
		if h := d.local.Shared.Handoff; h != nil && h.To == s.From {
			d.abortHandoff("the target is deleted")
		}
		r, gone := d.nextRecord(), *m
		gone.Gone, gone.Init = true, nil
		r.Members = withMember(r.Members, gone)
		d.emit(MemberGone{Record: r, Region: s.From, Reason: s.Reason})
	case s.Inc == m.Inc && m.Init != nil:
		r, created := d.nextRecord(), *m
		created.Init = nil
		r.Members = withMember(r.Members, created)
		d.emit(ReplicaReported{Record: r, Region: s.From})
	}
}
