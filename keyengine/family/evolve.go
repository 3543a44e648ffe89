package family

import "slices"

// Evolve applies event e to l, region's local state of a key. It makes no checks: the rules are in
// [Decide], so that changing them never changes the result of replaying an old log. Evolve replaces
// slices and pointers in l instead of modifying them, so shallow copies of l stay valid.
//
// l.Shared is the key record, the state that the primary replicates, and l.Held lists the key material
// stored here. l.Inc is the incarnation, which tells this replica from earlier ones in the Region.
// Attempts to move the primary role (handoffs) are numbered: l.Ready is the one that this replica
// consents to, l.Refused is the one that it declined, and 0 means none.
func Evolve(region string, l *MemberState, e Event) {
	if r, ok := WrittenRecord(e); ok { // this Region, as primary, wrote the key record
		l.Shared, l.Signature = r, nil
		evolvePrimary(region, l, e)
		return
	}
	switch e := e.(type) {
	case StatusReceived:
		l.Statuses = withStatus(l.Statuses, e.Status)
	case RecordAccepted:
		replaceRecord(region, l, e.Record, e.Signature, e.Certificates)
	case ReplicaCreated:
		replaceRecord(region, l, e.Record, e.Signature, e.Certificates)
		resetMember(l, Creating)
		l.Inc = e.Inc
	case ReplicaRefused: // leaves a tombstone
		replaceRecord(region, l, e.Record, e.Signature, e.Certificates)
		resetMember(l, Deleted)
		l.Inc, l.Reason = e.Inc, e.Reason
	case Orphaned: // deleted, but keeps its key material until the primary has it
		replaceRecord(region, l, e.Record, e.Signature, e.Certificates)
		resetMember(l, Deleted)
		l.Inc, l.Reason, l.Orphan = e.Inc, e.Reason, true
	case Returned: // rejoins after being declared lost
		replaceRecord(region, l, e.Record, e.Signature, e.Certificates)
		l.Inc = e.Inc
		l.Updating, l.Ready = false, 0
		l.Refused, l.Reason = 0, ""
	case OrphanReleased: // the deleted key no longer needs to keep its material
		l.Orphan, l.Held = false, nil
	case ReplicaCompleted: // the replica's creation has finished
		l.Complete, l.State = true, e.State
	case MaterialImported: // received from another Region
		l.Held = union(l.Held, e.Materials)
	case Frozen: // consents to becoming the primary
		l.Updating, l.Ready = true, e.Attempt
	case Thawed: // no longer takes part in a move of the primary
		l.Updating, l.Ready = false, 0
	case HandoffRefused:
		l.Refused, l.Reason = e.Attempt, e.Reason
	case StatusAdvanced:
		l.SV = e.SV
	case MaterialPlaced: // imported by a client
		l.Held = union(l.Held, []MaterialID{e.Import.ID})
		l.Imports = withImport(l.Imports, e.Import)
	case MaterialErased:
		l.Held = without(l.Held, e.Materials)
		if !e.Expired { // expired material keeps its import metadata
			l.Imports = erasedImports(l.Imports, e.Materials, &l.Shared)
		}
	case FamilySuspended: // recovering from log loss, until the Regions in Awaits respond
		l.Suspended, l.Awaits = true, e.Awaits
	case PeerHeard: // one of those Regions has responded, or was declared lost
		applyPeerHeard(l, e)
	case FamilyResumed:
		clearRecovery(l)
	case AlarmRaised: // an invariant was violated, which halts the key
		l.Halted = e.Reason
	default: // a change of the KMS key state
		evolveState(l, e)
	}
}

// evolvePrimary updates the Region-local state of a key for an event in which this Region, as primary,
// wrote the key record (the replicated state). The caller has stored the record itself.
//
// A handoff moves the primary role to another Region, and both keys are Updating meanwhile. HandoffAt is the
// start of the old primary's wait for the target's consent, from which the timeout counts, or 0. Certificates
// prove to the other Regions that the role has moved.
func evolvePrimary(region string, local *MemberState, e Event) {
	switch e := e.(type) {
	case FamilyCreated: // the record's first version identifies this incarnation (Inc) of the key
		local.State = e.State
		local.Complete = true // unlike a new replica, it waits for no key material
		local.Inc = e.Record.Version
		local.Held = ids(e.Record.Materials)
	case HandoffBegun:
		local.Updating, local.HandoffAt = true, e.At
	case HandoffAborted:
		local.Updating, local.HandoffAt = false, 0
	case PrimaryRelinquished: // the role is offered; the key stays Updating until the target has taken it
		local.Statuses = nil
		local.HandoffAt = 0
		local.Certificates = withCertificates(local.Certificates, []Certificate{e.Certificate})
	case PrimaryTaken: // this Region accepted the role that the old primary offered
		clearHandoff(local) // ends Updating; HandoffAt is already 0 in a replica
	case PrimaryForced: // an operator promoted this Region without a handoff
		clearHandoff(local)
		local.HandoffAt = 0
		local.Certificates = withCertificates(local.Certificates, []Certificate{e.Certificate})
	case PrimaryResumed: // recovery from log loss is over, which also abandons any handoff
		clearRecovery(local)
		clearHandoff(local)
		local.HandoffAt = 0
		local.Certificates = withCertificates(local.Certificates, []Certificate{e.Certificate})
	case RotationStarted: // the new key material is pending until the replicas have it too
		local.Held = union(local.Held, []MaterialID{e.Record.Pending})
	case MaterialSalvaged: // key material that the record did not list is added to it
		local.Held = union(local.Held, e.Materials)
	}
}

func evolveState(l *MemberState, e Event) {
	switch e := e.(type) {
	case KeyEnabled:
		l.State = Enabled
	case KeyDisabled:
		l.State = Disabled
	case ImportAwaited:
		l.State = PendingImport
	case DeletionScheduled:
		l.State, l.DeletionAt, l.WindowDays = PendingDeletion, e.At, e.WindowDays
	case ReplicaDeletionAwaited:
		l.State, l.DeletionAt, l.WindowDays = PendingReplicaDeletion, 0, e.WindowDays
	case DeletionCancelled:
		l.State, l.DeletionAt, l.WindowDays = Disabled, 0, 0
	case KeyDeleted:
		l.Held = nil
		resetMember(l, Deleted)
	}
}

// applyPeerHeard removes a Region from the set whose responses recovery is waiting for.
func applyPeerHeard(l *MemberState, e PeerHeard) {
	l.Awaits = slices.DeleteFunc(slices.Clone(l.Awaits), func(r string) bool { return r == e.Region })
	l.Recoveries = e.Known
	if e.Lost {
		l.Lost = append(slices.Clone(l.Lost), e.Region)
	}
}

func clearRecovery(l *MemberState) {
	l.Suspended, l.Awaits, l.Lost, l.Recoveries = false, nil, nil, 0
}

// clearHandoff resets the state of a key that has just become the primary. It takes part in no
// handoff, and has no status reports from its replicas yet.
func clearHandoff(l *MemberState) {
	l.Updating, l.Ready = false, 0
	l.Statuses = nil
}

// replaceRecord stores a received key record. If the record names another Region as primary, it
// also discards the replicas' status reports and the handoff timer, which only a primary uses.
func replaceRecord(region string, l *MemberState, r Record, signature []byte, certificates []Certificate) {
	if r.Primary != region {
		l.Statuses, l.HandoffAt = nil, 0
	}
	l.Shared, l.Signature = r, signature
	l.Certificates = withCertificates(l.Certificates, certificates)
}

// resetMember sets the key state when the local key is created or deleted, and clears the fields
// that must not carry over to a re-created replica. The key record, the held key material and the
// status version are kept.
func resetMember(l *MemberState, state State) {
	l.State, l.Updating, l.Complete, l.Orphan = state, false, false, false
	l.Ready, l.Refused, l.Reason = 0, 0, ""
	l.DeletionAt, l.WindowDays, l.HandoffAt = 0, 0, 0
	l.Imports = heldScopes(l)
}
