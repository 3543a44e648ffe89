package family

// This file derives pending replication from a key's state. There is no outbox, so a lost message
// or a leader change cannot lose an update.

// MessageKind is the kind of replication message that a Region must send; see [Obligation].
type MessageKind uint8

// Message kinds.
const (
	SendRecord MessageKind = iota + 1
	SendStatus
	SendQuery
)

// Obligation is a message that a Region must keep resending to Region To until a change in the
// key's state makes it unnecessary.
type Obligation struct {
	To   string
	Kind MessageKind
}

// Obligations returns the replication messages that region must keep sending for the key whose
// state is s. Each stays pending until the state changes, typically on a response from its
// destination.
//
// A replica's routine status reports are not included, because its state does not record which
// report the primary has acknowledged. Package relay tracks that in memory; see [SendsStatusTo].
func Obligations(region string, s *MemberState) []Obligation {
	if s == nil || s.Record.Version.IsZero() || s.Halted != "" {
		return nil
	}
	if s.Suspended {
		return recoveryQueries(s)
	}
	if s.Record.Primary != region {
		return memberObligations(region, s)
	}
	if s.Orphan {
		return nil
	}
	var out []Obligation
	for i := range s.Record.Members {
		if m := &s.Record.Members[i]; m.Region != region && needsRecord(s, m) {
			out = append(out, Obligation{To: m.Region, Kind: SendRecord})
		}
	}
	return out
}

// recoveryQueries returns one query for each Region whose response the key needs to recover from
// log loss. A recovering key sends nothing else, because its state may be stale.
func recoveryQueries(s *MemberState) []Obligation {
	var out []Obligation
	for _, region := range s.Awaits {
		out = append(out, Obligation{To: region, Kind: SendQuery})
	}
	return out
}

// RecoveryMaterials returns the key material to send to Region requester, which is recovering from
// log loss: the materials in lacks that the local Region holds and its key record lists. It returns
// nil for imported material, and if the record lists no primary or replica in requester.
func RecoveryMaterials(requester string, s *MemberState, lacks []MaterialID) []MaterialID {
	m := s.Record.member(requester)
	keepsMaterial := s.Live() || s.Orphan
	if s.Record.External() || m == nil || m.Gone || !keepsMaterial {
		return nil
	}
	var out []MaterialID
	for _, id := range s.Held {
		if lists(s.Record.Materials, id) && has(lacks, id) {
			out = append(out, id)
		}
	}
	return out
}

// needsRecord reports whether the primary must send its key record to replica m, because m's last
// status report shows an older record or missing key material. A replica that an operator declared
// lost (fenced) is sent the record until it reports its deletion, so that it learns of the
// declaration if its Region comes back.
func needsRecord(state *MemberState, m *Member) bool {
	s := state.status(m.Region)
	if m.Gone {
		return m.Fenced && (s == nil || s.State != Deleted)
	}
	if s == nil || s.Inc != m.Inc || s.Applied.Less(state.Record.Version) {
		return true
	}
	return !state.Record.External() && !holdsAll(s.Held, state.Record.Materials)
}

// memberObligations returns the messages that a Region other than the primary must send. Any Region
// that has the record offering the primary role to a new Region (rule R5) forwards it there,
// because the old primary may fail before delivering it.
func memberObligations(region string, s *MemberState) []Obligation {
	var out []Obligation
	if s.Record.Writer != s.Record.Primary {
		out = append(out, Obligation{To: s.Record.Primary, Kind: SendRecord})
	}
	// Report to the primary if it must add key material held here to the record (rule R11), or list
	// this replica again (rule R16).
	fenced := s.Live() && !s.Record.Lists(region, s.Inc)
	if !listsAll(s.Record.Materials, s.Held) || fenced {
		out = append(out, Obligation{To: s.Record.Primary, Kind: SendStatus})
	}
	return out
}

// StatusOf returns the status report that region sends to the primary, given its state s of the
// key.
func StatusOf(region string, s *MemberState) Status {
	return Status{
		From: region, Inc: s.Inc, SV: s.SV, State: s.State, Complete: s.Complete,
		Applied: s.Record.Version, Held: s.Held, Ready: s.Ready, Refused: s.Refused, Reason: s.Reason,
	}
}

// SendsStatusTo returns the primary Region to which region sends its status reports. It returns ""
// if region is the primary, or if the key is unknown, halted by an invariant violation, or waiting
// for other Regions' responses after log loss.
func SendsStatusTo(region string, s *MemberState) string {
	if s == nil || s.Record.Version.IsZero() || s.Record.Primary == region || s.Halted != "" || len(s.Awaits) > 0 {
		return ""
	}
	return s.Record.Primary
}

// MaterialsToSend returns the key material to attach to the pending message o. A key record carries
// the material that the destination has not reported holding. A status report carries locally held
// material that the record does not list, so that the primary can add it. Imported material is
// never sent.
func MaterialsToSend(region string, state *MemberState, o Obligation) []MaterialID {
	if state.Record.External() {
		return nil
	}
	if o.Kind == SendStatus {
		return state.unlistedMaterials()
	}
	m := state.Record.member(o.To)
	if m == nil || m.Gone || state.Record.Primary != region || !state.Live() {
		return nil
	}
	s := state.status(o.To)
	reported := s != nil && s.Inc == m.Inc // a report from an earlier incarnation does not count
	var out []MaterialID
	for _, id := range state.Held {
		delivered := reported && has(s.Held, id)
		if lists(state.Record.Materials, id) && !delivered {
			out = append(out, id)
		}
	}
	return out
}

// unlistedMaterials returns the key material that the local Region holds but s's record does not list.
func (s *MemberState) unlistedMaterials() []MaterialID {
	var out []MaterialID
	for _, id := range s.Held {
		if !lists(s.Record.Materials, id) {
			out = append(out, id)
		}
	}
	return out
}

// SenderIsStale reports whether a message shows that its sender has an older key record than s, in
// which case the response must include s's record. Pass the version of a received record, or the
// Applied field of a received status report. It returns false if the key was halted by an invariant
// violation.
func SenderIsStale(s *MemberState, received Version) bool {
	return s != nil && received.Less(s.Record.Version) && s.Halted == ""
}

// Completable reports whether FinishCreate would complete the replica without further key material.
// A replica cannot complete if all of the key's material was lost with a Region's log (rule R13).
func Completable(s *MemberState) bool {
	if !s.Live() || s.Complete {
		return false
	}
	return s.Record.External() || (!s.Record.Current.IsZero() && holdsAll(s.Held, s.Record.Materials))
}

// MissingMaterials returns the key material that s's record lists but the local Region does not
// hold.
func MissingMaterials(s *MemberState) []MaterialID {
	var out []MaterialID
	for i := range s.Record.Materials {
		if id := s.Record.Materials[i].ID; !has(s.Held, id) {
			out = append(out, id)
		}
	}
	return out
}
