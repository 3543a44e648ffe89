package family

import "slices"

// Evolve applies event e to l, region's state of a key. It makes no checks: the rules are in
// [Decide], so that changing them never changes the result of replaying an old log. Evolve replaces
// slices and pointers in l instead of modifying them, so shallow copies of l stay valid.
func Evolve(region string, l *MemberState, e Event) {
	if r, ok := WrittenRecord(e); ok { // this Region, as primary, wrote the key record (the replicated state)
		l.Shared, l.Signature = r, nil
		evolvePrimary(region, l, e)
		return
	}
	switch e := e.(type) {
	case StatusReceived: // the primary stores a replica's report of its state
		l.View = withStatus(l.View, e.Status)
	case RecordAccepted:
		replaceRecord(region, l, e.Record, e.Signature, e.Certificates)
	case ReplicaCreated:
		replaceRecord(region, l, e.Record, e.Signature, e.Certificates)
		resetMember(l, Creating)
		l.Inc = e.Inc // the incarnation, which tells this replica from earlier ones in the Region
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
	case OrphanReleased:
		l.Orphan, l.Held = false, nil
	case ReplicaCompleted:
		l.Complete, l.State = true, e.State
	case MaterialImported: // received from another Region
		l.Held = union(l.Held, e.Materials)
	case Frozen: // consents to becoming the primary
		l.Updating, l.Ready = true, e.Attempt
	case Thawed: // no longer takes part in a move of the primary
		l.Updating, l.Ready = false, 0
	case HandoffRefused:
		l.Refused, l.Reason = e.Attempt, e.Reason
	case StatusAdvanced: // a new version of this replica's report to the primary
		l.SV = e.SV
	case MaterialPlaced: // imported by a client
		l.Held = union(l.Held, []MaterialID{e.Import.ID})
		l.Imports = withImport(l.Imports, e.Import)
	case MaterialErased:
		l.Held = without(l.Held, e.Materials)
		if !e.Expired {
			l.Imports = erasedImports(l.Imports, e.Materials, &l.Shared)
		}
	case FamilySuspended: // recovering from log loss, until the Regions in Awaits respond
		l.Suspended, l.Awaits = true, e.Awaits
	case PeerHeard:
		applyPeerHeard(l, e)
	case FamilyResumed:
		clearRecovery(l)
	case AlarmRaised:
		l.Halted = e.Reason
	default:
		evolveState(l, e)
	}
}

// evolvePrimary updates the Region-local state in l for an event in which this Region, as primary,
// wrote the key record (the replicated state). The caller has stored the record itself. A handoff
// moves the primary role to another Region, and a certificate is the signed statement of such a
// change.
func evolvePrimary(region string, l *MemberState, e Event) {
	switch e := e.(type) {
	case FamilyCreated:
		l.State, l.Complete = e.State, true
		l.Inc, l.Held = e.Record.Version, ids(e.Record.Materials)
	case HandoffBegun:
		l.Updating, l.HandoffAt = true, e.At
	case HandoffAborted:
		l.Updating, l.HandoffAt = false, 0
	case PrimaryRelinquished: // only a primary keeps View, the replicas' status reports
		l.View, l.HandoffAt = nil, 0
		l.Certificates = withCertificates(l.Certificates, []Certificate{e.Certificate})
	case PrimaryTaken:
		clearHandoff(l)
	case PrimaryForced:
		clearHandoff(l)
		l.HandoffAt = 0
		l.Certificates = withCertificates(l.Certificates, []Certificate{e.Certificate})
	case PrimaryResumed: // after recovery from log loss
		clearRecovery(l)
		clearHandoff(l)
		l.HandoffAt = 0
		l.Certificates = withCertificates(l.Certificates, []Certificate{e.Certificate})
	case RotationStarted:
		l.Held = union(l.Held, []MaterialID{e.Record.Pending})
	case MaterialSalvaged: // key material that the record did not list is added to it
		l.Held = union(l.Held, e.Materials)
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
		resetMember(l, Deleted)
		l.Held = nil
	}
}

// applyPeerHeard removes a Region from the set whose responses recovery is waiting for.
func applyPeerHeard(l *MemberState, e PeerHeard) {
	l.Awaits = slices.DeleteFunc(slices.Clone(l.Awaits), func(r string) bool { return r == e.Region })
	l.Known = e.Known
	if e.Lost {
		l.Lost = append(slices.Clone(l.Lost), e.Region)
	}
}

func clearRecovery(l *MemberState) { l.Suspended, l.Awaits, l.Lost, l.Known = false, nil, nil, 0 }

// clearHandoff resets the state of a key that has just become the primary. It takes part in no
// handoff, and has no status reports from its replicas yet.
func clearHandoff(l *MemberState) {
	l.Updating, l.Ready = false, 0
	l.View = nil
}

// replaceRecord stores a received key record. If the record names another Region as primary, it
// also discards the replicas' status reports and the handoff timer, which only a primary uses.
func replaceRecord(region string, l *MemberState, r Record, signature []byte, certificates []Certificate) {
	if r.Primary != region {
		l.View, l.HandoffAt = nil, 0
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
	l.Imports = nil
}
