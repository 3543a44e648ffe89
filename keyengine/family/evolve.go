package family

import "slices"

// Evolve applies event e to s, region's local state of a key. It makes no checks: the rules are in
// [Decide], so that changing them never changes the result of replaying an old log. Evolve replaces
// slices and pointers in s instead of modifying them, so shallow copies of s stay valid.
//
// s.Shared is the key record, the state that the primary replicates, and s.Held lists the key material
// stored here. s.Inc is the incarnation, which tells this replica from earlier ones in the Region.
// Attempts to move the primary role (handoffs) are numbered: s.Ready is the one that this replica
// consents to, s.Refused is the one that it declined, and 0 means none.
func Evolve(region string, s *MemberState, e Event) {
	if r, ok := WrittenRecord(e); ok { // this Region, as primary, wrote the key record
		s.Record, s.Signature = r, nil
		evolvePrimary(region, s, e)
		return
	}
	switch e := e.(type) {
	case StatusReceived:
		s.Statuses = withStatus(s.Statuses, e.Status)
	case RecordAccepted:
		replaceRecord(region, s, e.Record, e.Signature, e.Certificates)
	case ReplicaCreated:
		replaceRecord(region, s, e.Record, e.Signature, e.Certificates)
		resetMember(s, Creating)
		s.Inc = e.Inc
	case ReplicaRefused: // leaves a tombstone
		replaceRecord(region, s, e.Record, e.Signature, e.Certificates)
		resetMember(s, Deleted)
		s.Inc, s.Reason = e.Inc, e.Reason
	case Orphaned: // deleted, but keeps its key material until the primary has it
		replaceRecord(region, s, e.Record, e.Signature, e.Certificates)
		resetMember(s, Deleted)
		s.Inc, s.Reason, s.Orphan = e.Inc, e.Reason, true
	case Returned: // rejoins after being declared lost
		replaceRecord(region, s, e.Record, e.Signature, e.Certificates)
		s.Inc = e.Inc
		s.Updating, s.Ready = false, 0
		s.Refused, s.Reason = 0, ""
	case OrphanReleased: // the deleted key no longer needs to keep its material
		s.Orphan, s.Held = false, nil
	case ReplicaCompleted: // the replica's creation has finished
		s.Complete, s.State = true, e.State
	case MaterialImported: // received from another Region
		s.Held = union(s.Held, e.Materials)
	case Frozen: // consents to becoming the primary
		s.Updating, s.Ready = true, e.Attempt
	case Thawed: // no longer takes part in a move of the primary
		s.Updating, s.Ready = false, 0
	case HandoffRefused:
		s.Refused, s.Reason = e.Attempt, e.Reason
	case StatusAdvanced:
		s.SV = e.SV
	case MaterialPlaced: // imported by a client
		s.Held = union(s.Held, []MaterialID{e.Import.ID})
		s.Imports = withImport(s.Imports, e.Import)
	case MaterialErased:
		s.Held = without(s.Held, e.Materials)
		if !e.Expired { // expired material keeps its import metadata
			s.Imports = erasedImports(s.Imports, e.Materials, &s.Record)
		}
	case FamilySuspended: // recovering from log loss, until the Regions in Awaits respond
		s.Suspended, s.Awaits = true, e.Awaits
	case PeerHeard: // one of those Regions has responded, or was declared lost
		applyPeerHeard(s, e)
	case FamilyResumed:
		clearRecovery(s)
	case AlarmRaised: // an invariant was violated, which halts the key
		s.Halted = e.Reason
	default: // a change of the KMS key state
		evolveState(s, e)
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

func evolveState(s *MemberState, e Event) {
	switch e := e.(type) {
	case KeyEnabled:
		s.State = Enabled
	case KeyDisabled:
		s.State = Disabled
	case ImportAwaited:
		s.State = PendingImport
	case DeletionScheduled:
		s.State, s.DeletionAt, s.WindowDays = PendingDeletion, e.At, e.WindowDays
	case ReplicaDeletionAwaited:
		s.State, s.DeletionAt, s.WindowDays = PendingReplicaDeletion, 0, e.WindowDays
	case DeletionCancelled:
		s.State, s.DeletionAt, s.WindowDays = Disabled, 0, 0
	case KeyDeleted:
		s.Held = nil
		resetMember(s, Deleted)
	}
}

// applyPeerHeard removes a Region from the set whose responses recovery is waiting for.
func applyPeerHeard(s *MemberState, e PeerHeard) {
	s.Awaits = slices.DeleteFunc(slices.Clone(s.Awaits), func(r string) bool { return r == e.Region })
	s.Recoveries = e.Known
	if e.Lost {
		s.Lost = append(slices.Clone(s.Lost), e.Region)
	}
}

func clearRecovery(s *MemberState) {
	s.Suspended, s.Awaits, s.Lost, s.Recoveries = false, nil, nil, 0
}

// clearHandoff resets the state of a key that has just become the primary. It takes part in no
// handoff, and has no status reports from its replicas yet.
func clearHandoff(s *MemberState) {
	s.Updating, s.Ready = false, 0
	s.Statuses = nil
}

// replaceRecord stores a received key record. If the record names another Region as primary, it
// also discards the replicas' status reports and the handoff timer, which only a primary uses.
func replaceRecord(region string, s *MemberState, r Record, signature []byte, certificates []Certificate) {
	if r.Primary != region {
		s.Statuses, s.HandoffAt = nil, 0
	}
	s.Record, s.Signature = r, signature
	s.Certificates = withCertificates(s.Certificates, certificates)
}

// resetMember sets the key state when the local key is created or deleted, and clears the fields
// that must not carry over to a re-created replica. The key record, the held key material and the
// status version are kept.
func resetMember(s *MemberState, state State) {
	s.State, s.Updating, s.Complete, s.Orphan = state, false, false, false
	s.Ready, s.Refused, s.Reason = 0, 0, ""
	s.DeletionAt, s.WindowDays, s.HandoffAt = 0, 0, 0
	s.Imports = heldScopes(s)
}
