package family

import "slices"

// This file implements recovery from log loss (rule R13). A Region that is restored from a backup,
// or rebuilt from a lagging node, starts a new life (recovery epoch). It may have written key
// records that it no longer has, so it must not write again until it knows the newest one. Its
// multi-Region keys are therefore suspended: cryptographic operations continue, but changes are
// rejected until every other Region has responded to a query sent in the new life.
//
// A recovering primary drops any key material that no response reported, so each response must be
// final: the responder must not be able to obtain more material afterwards. Most of the conditions
// in this file, and admissibleMaterials, exist to guarantee that.

// lifeShift is the bit position of the Region's life (recovery epoch) in a status version. Putting
// the life in the high bits makes every status sent after a recovery newer than any sent before it.
const lifeShift = 32

// minStatusVersion returns the lower bound for status versions in the Region's current life
// (recovery epoch).
func (d *decision) minStatusVersion() uint64 {
	if d.env.Life <= 1 {
		return 0
	}
	return (d.env.Life - 1) << lifeShift
}

// decideSuspended handles a command for a key that is suspended for recovery. Only commands that
// advance recovery take effect. Statuses and ticks are ignored, and client commands are rejected.
func (d *decision) decideSuspended(c Command) error {
	d.restartRecoveryIfNeeded()
	if CanResume(d.env.Region, &d.local) { // recovery started with no Region to query
		d.resume()
		return d.dispatch(c)
	}
	switch c := c.(type) {
	case ReceiveRecord:
		d.adopt(&c)
	case Hear:
		d.handleQueryResponse(&c)
	case FinishCreate:
		d.finishCreate(&c)
	case FenceLost:
		if err := d.stopAwaiting(c.Region); err != nil {
			return err
		}
	case ReceiveStatus, Tick:
		return nil
	case ForcePromote:
		if len(d.local.Awaits) == 0 { // no Region can supply the missing key material
			d.emit(FamilyResumed{})
			return d.forcePromote()
		}
		return firstError(d.local.mustExist(), reject(StateSuspended))
	default:
		return firstError(d.local.mustExist(), reject(StateSuspended))
	}
	d.resume()
	return nil
}

// restartRecoveryIfNeeded queries all Regions again if another Region is found to have lost its log
// since the last response. An earlier responder may not have known that, and may since have
// accepted delayed messages from that Region's previous life.
func (d *decision) restartRecoveryIfNeeded() {
	if d.local.Known == d.knownRecoveries() {
		return
	}
	d.awaitAllPeers()
}

// awaitAllPeers discards the recovery responses received so far and waits for every Region again,
// except those that an operator declared lost.
func (d *decision) awaitAllPeers() {
	all := slices.DeleteFunc(RecoveryPeers(d.env.Region, d.env.Peers, &d.local.Shared), d.declaredLost)
	if !slices.Equal(all, d.local.Awaits) {
		d.emit(FamilySuspended{Awaits: all})
	}
}

// knownRecoveries returns the total number of log-loss recoveries known for other Regions. No
// Region's count ever decreases, so an unchanged total means that no count changed.
func (d *decision) knownRecoveries() (n uint64) {
	for _, o := range d.env.Lives {
		if o.Region != d.env.Region {
			n += max(o.Life, 1) - 1
		}
	}
	return n
}

// livesMatch reports whether the sender of a recovery response knew the same life (recovery epoch)
// for every third Region as the local Region does. If so, the sender already rejects delayed
// messages from earlier lives, which could otherwise bring it key material after its response.
func (d *decision) livesMatch(c *Hear) bool {
	for _, p := range d.env.Peers {
		if p != d.env.Region && p != c.From && !d.declaredLost(p) && lifeOf(c.Lives, p) != lifeOf(d.env.Lives, p) {
			return false
		}
	}
	return true
}

func lifeOf(lives []Life, region string) uint64 {
	for _, l := range lives {
		if l.Region == region {
			return max(l.Life, 1)
		}
	}
	return 1
}

func (d *decision) declaredLost(region string) bool { return slices.Contains(d.local.Lost, region) }

// forgotFamily reports whether record r proves that the local Region lost a key with its log. That
// is so if the key is unknown here, yet r names this Region as writer or primary, or lists it as a
// member added in an earlier life (recovery epoch).
func (d *decision) forgotFamily(r *Record) bool {
	if d.env.Life <= 1 || !d.local.Shared.Version.IsZero() {
		return false
	}
	m := r.member(d.env.Region)
	return r.Writer == d.env.Region || r.Primary == d.env.Region || m != nil && max(m.Life, 1) < d.env.Life
}

// suspend starts recovery (rule R13) for a key whose lost history is revealed by record r.
func (d *decision) suspend(r *Record) {
	d.emit(FamilySuspended{Awaits: RecoveryPeers(d.env.Region, d.env.Peers, r)})
}

// RecoveryPeers returns, sorted, the Regions that must respond before region resumes a suspended
// key: every other cluster Region that r has not fenced, and every other member of r that is not
// gone. Non-members are included because r may be stale.
func RecoveryPeers(region string, peers []string, r *Record) []string {
	var out []string
	for _, p := range peers {
		if m := r.member(p); p != region && (m == nil || !m.Fenced) {
			out = append(out, p)
		}
	}
	for i := range r.Members {
		if m := &r.Members[i]; m.Region != region && !m.Gone && !slices.Contains(out, m.Region) {
			out = append(out, m.Region)
		}
	}
	slices.Sort(out)
	return slices.Compact(out)
}

// adopt applies a received key record during recovery. Unlike receiveRecord, it accepts records
// that the local Region itself wrote, and neither takes over as primary nor consents to a handoff.
// A record from a different primary term invalidates the responses received so far.
func (d *decision) adopt(c *ReceiveRecord) {
	r := &c.Record
	if !d.local.Shared.Version.Less(r.Version) {
		if d.local.Live() {
			d.importMaterials(d.admissibleMaterials(c.From, r, c.Carried))
		}
		return
	}
	if !d.local.Shared.Version.sameTerm(r.Version) {
		defer d.awaitAllPeers()
	}
	m := r.member(d.env.Region)
	switch {
	case d.survives(r):
		d.acceptRecord(c)
		if d.local.Updating { // resume reconsiders any handoff that is still pending
			d.emit(Thawed{})
		}
	case m != nil && !m.Gone && d.local.Inc.Less(m.Inc):
		forgotten := *c
		forgotten.Refuse = "" // the Region may have accepted this replica before losing its log
		d.join(&forgotten, m.Inc)
	default:
		d.handleUnlisted(c, m)
	}
}

// handleQueryResponse counts a Region's response to a recovery query, but only if the response is
// final and the local Region has already obtained the responder's record and key material.
// Otherwise the Region stays in Awaits and is queried again.
func (d *decision) handleQueryResponse(c *Hear) {
	if c.Life != d.env.Life || d.local.Shared.Version.Less(c.Version) {
		return // response to an earlier life's query, or its newer record is not yet applied
	}
	if !d.livesMatch(c) || Outdated(&d.local, c.From, c.Version) {
		return // the responder may still receive key material; query it again
	}
	listed := d.local.Live() && d.local.Shared.Lists(d.env.Region, d.local.Inc)
	// Obtain the responder's key material first, unless a recovering primary will supply it.
	if listed && (d.local.Shared.Primary == d.env.Region || !d.primaryRecovering()) {
		for _, id := range c.Held {
			if !d.local.Shared.External() && lists(d.local.Shared.Materials, id) && !has(d.local.Held, id) {
				return
			}
		}
	}
	if d.local.Orphan && d.primaryLostData(c) {
		return // wait until the primary has recovered this orphan's key material
	}
	if slices.Contains(d.local.Awaits, c.From) {
		d.emit(PeerHeard{Region: c.From, Known: d.knownRecoveries()})
	}
}

// primaryRecovering reports whether the primary appears to be suspended for recovery. A primary
// that resumes starts a generation whose low bits encode its life (recovery epoch), so a known life
// greater than the record's means that it has not resumed yet.
func (d *decision) primaryRecovering() bool {
	r := &d.local.Shared
	life := uint64(1)
	if r.Version.GenBy == r.Primary && r.Version.Gen>>blockShift > 0 {
		life = uint64(r.Version.Gen & (1<<blockShift - 1))
	}
	return lifeOf(d.env.Lives, r.Primary) > life
}

// Outdated reports whether a recovery response with the given record version is not final, because
// Region from is in a different primary term than l, or is a member that has no record yet. Such a
// Region could still accept key material from that term's primary, so it must be sent l's record
// and queried again.
func Outdated(l *MemberState, from string, version Version) bool {
	if version.IsZero() {
		m := l.Shared.member(from)
		return m != nil && !m.Gone
	}
	return !version.sameTerm(l.Shared.Version)
}

// primaryLostData reports whether a recovery response comes from a primary that has lost data held
// locally: its key record is older, or it lacks key material that the local Region has.
func (d *decision) primaryLostData(c *Hear) bool {
	return c.From == d.local.Shared.Primary && (c.Version.Less(d.local.Shared.Version) || len(intersection(d.local.Held, c.Lacks)) > 0)
}

// stopAwaiting ends recovery's wait for a Region that an operator has declared lost.
func (d *decision) stopAwaiting(region string) error {
	if !WaitsFor(d.env.Region, &d.local, region) || !slices.Contains(d.local.Awaits, region) && !slices.Contains(d.env.Peers, region) {
		return firstError(d.local.mustExist(), reject(StateSuspended))
	}
	d.emit(PeerHeard{Region: region, Lost: true, Known: d.knownRecoveries()})
	return nil
}

// WaitsFor reports whether the recovery of Region self's key may be blocked on region. That
// includes a region that has already responded, because other Regions' responses count only once
// they know its current life (recovery epoch).
func WaitsFor(self string, l *MemberState, region string) bool {
	return l.Suspended && region != self && len(l.Awaits) > 0 && !slices.Contains(l.Lost, region)
}

// CanResume reports whether region's suspended key will resume with the next command, because all
// Regions have responded. A replica that still lacks key material keeps waiting until the primary
// either sends the material or drops it from the record.
func CanResume(region string, l *MemberState) bool {
	return l.Suspended && len(l.Awaits) == 0 && (!l.Live() || l.Shared.Primary == region || l.Shared.Ended || l.hasAllMaterials())
}

// resume ends a key's suspension if recovery is complete. A primary continues in a new generation.
// A replica takes the steps that were deferred during recovery.
func (d *decision) resume() {
	if !CanResume(d.env.Region, &d.local) {
		return
	}
	if d.local.Live() && d.local.Shared.Ended && !d.local.Complete { // an incomplete replica cannot outlive its family; see survives
		d.orphan(&ReceiveRecord{Record: d.local.Shared, Signature: d.local.Signature}, d.local.Inc, "")
	}
	if d.local.Shared.Primary == d.env.Region && d.local.Live() {
		d.resumePrimary()
		return
	}
	if d.local.Live() && d.local.Shared.Ended {
		d.emit(FamilyResumed{})
		d.reviveFamily()
		return
	}
	d.emit(FamilyResumed{})
	d.releaseOrphan()
	if h := d.local.Shared.Handoff; h != nil && h.To == d.env.Region && d.local.Live() {
		d.respondToHandoff(h.Attempt, unauthorizedReason(h))
	}
}

// unauthorizedReason returns the reason for declining a handoff that was received during recovery,
// when the Region could not authorize the client. The client may retry. It returns "" if the
// handoff names no client.
func unauthorizedReason(h *Handoff) string {
	if h.By == "" && len(h.Caller) == 0 {
		return ""
	}
	return "KMSInternalException: the Region was restored before it could decide about the caller"
}

// hasAllMaterials reports whether a replica has enough key material to resume after recovery. It
// needs every material in the record, even a pending one, because the primary may rely on a status
// sent before the log was lost. A replica that was once complete must also hold at least one
// material: if the record has none, the primary will salvage the replica's.
func (l *MemberState) hasAllMaterials() bool {
	r := &l.Shared
	return r.External() || holdsAll(l.Held, r.Materials) && !(l.Complete && r.Current.IsZero() && len(l.Held) == 0)
}

// resumePrimary ends a primary's recovery by starting a new generation with the key material that
// survived. It resumes even if none did: the key is then unusable, but clients can delete it, and
// it works again if another Region is later restored with the material.
func (d *decision) resumePrimary() {
	r := d.nextRecord()
	r.Handoff = nil
	r.Version = d.nextGeneration(d.local.Shared.Version)
	r.Materials, r.Current, r.Pending, r.PendingAt = d.survivingMaterials()
	wasUsable := holdsPermanent(d.local.Held, &d.local.Shared)
	d.emit(PrimaryResumed{Record: r, Certificate: newCertificate(r, d.env.Region)})
	d.salvageOwn()
	d.finishCreate(&FinishCreate{})
	if d.local.Shared.External() {
		d.reconcileImports(wasUsable)
	}
	if d.local.State == PendingDeletion && d.othersLive() {
		d.emit(ReplicaDeletionAwaited{WindowDays: d.local.WindowDays})
	}
	d.progress()
}

// nextGeneration returns the version of the first key record in a generation that the local Region
// starts after version v.
func (d *decision) nextGeneration(v Version) Version {
	return Version{Gen: generationOf(v.Gen, d.env.Life), GenBy: d.env.Region, Epoch: v.Epoch + 1, Seq: 1}
}

// Generation numbers must stay unique even when a Region has forgotten which ones it used. The high
// bits are a block number and the low blockShift bits are the Region's life (recovery epoch); a new
// generation uses the next block, so two lives never produce the same number. Version.GenBy
// distinguishes Regions. As an exception, the first life counts 1, 2, 3 and so on through block 0.
const (
	blockShift = 16
	lastBlock  = MaxCount >> (blockShift + 1)
)

// generationOf returns the generation number that a Region in the given life (recovery epoch)
// starts when last is the highest generation it knows.
func generationOf(last uint32, life uint64) uint32 {
	block := last >> blockShift
	if life <= 1 && (last+1)>>blockShift == 0 || block >= lastBlock {
		return last + 1
	}
	return (block+1)<<blockShift | uint32(max(life, 1)&(1<<blockShift-1))
}

// survivingMaterials returns the key record's material fields, restricted to the materials that the
// local Region holds. Imported materials that are not pending stay listed, since clients can import
// them again. If the current material is dropped, the newest remaining non-pending one replaces it.
func (d *decision) survivingMaterials() (materials []Material, current, pending MaterialID, pendingAt int64) {
	r := &d.local.Shared
	current = r.Current
	for _, m := range r.Materials {
		if has(d.local.Held, m.ID) || r.External() && m.ID != r.Pending {
			materials = append(materials, m)
		}
	}
	if has(d.local.Held, r.Pending) {
		pending, pendingAt = r.Pending, r.PendingAt
	}
	if lists(materials, current) {
		return materials, current, pending, pendingAt
	}
	current = MaterialID{}
	for _, m := range materials {
		if m.ID != pending {
			current = m.ID
		}
	}
	return materials, current, pending, pendingAt
}
