package adminapi

import (
	"fmt"
	"time"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/family"
	"github.com/meridian-kms/meridian/keyengine/keystate"
)

// Fill populates s from the key engine's inspection of a key.
func (s *KeyState) Fill(i *keyengine.Inspection) {
	// Up to release 17b5f415, a rebuilt Region could suspend a key without storing its key record.
	s.Known = !i.Local.Record.Version.IsZero()
	s.Shared, s.Own = sharedState(&i.Local.Record), ownState(s.Region, i)
}

// sharedState converts a key record, the state that a key's primary replicates to all of its Regions,
// to the admin API's format. Empty lists are not nil, so that they encode as [] in JSON.
func sharedState(r *family.Record) *SharedState {
	s := &SharedState{
		Version:     r.Version.String(),
		Writer:      r.Writer,
		Primary:     r.Primary,
		Account:     r.Account,
		MultiRegion: r.Multi,
		Spec:        r.Spec,
		Usage:       r.Usage,
		Origin:      r.Origin,
		Current:     idOf(r.Current),
		Pending:     idOf(r.Pending),
		Ended:       r.Ended,
		Members:     []ListedMember{},
		Materials:   []Material{},
	}
	for _, m := range r.Members {
		s.Members = append(s.Members, ListedMember{
			Region:      m.Region,
			Incarnation: m.Inc.String(),
			Gone:        m.Gone,
			Fenced:      m.Fenced,
		})
	}
	for _, m := range r.Materials {
		s.Materials = append(s.Materials, Material{
			ID: m.ID.String(), Number: m.Number, CreatedAt: Time(m.CreatedAt), RotatedAt: Time(m.RotatedAt),
		})
	}
	if r.Rotation.Enabled {
		s.Rotation = &Rotation{PeriodDays: r.Rotation.PeriodDays, NextAt: Time(r.Rotation.NextAt)}
	}
	if r.Handoff != nil { // the primary is moving to another Region
		s.Handoff = r.Handoff.To
	}
	return s
}

// ownState converts the part of a key's state that is specific to this Region to the admin API's
// format.
func ownState(region string, i *keyengine.Inspection) *OwnState {
	local := i.Local
	s := &OwnState{
		Role:           roleOf(region, local),
		State:          local.State.String(),
		Complete:       local.Complete,
		Incarnation:    local.Inc.String(),
		StatusVersion:  local.SV,
		Held:           []string{},
		DeletionAt:     Time(local.DeletionAt),
		WindowDays:     local.WindowDays,
		Halted:         local.Halted,
		AwaitedRegions: local.Awaits,
		Aliases:        i.Aliases,
		Grants:         i.Grants,
	}
	if local.Updating { // the primary is moving; also show the underlying state, unless that is Enabled
		s.State = keystate.Updating
		if local.State != family.Enabled {
			s.State += ", " + local.State.String()
		}
	}

	switch reportsPrimary := local.ReportedPrimary() == region; {
	case s.Role == "REPLICA" && reportsPrimary:
		s.ReportedRole = "PRIMARY"
	case s.Role == "PRIMARY" && !reportsPrimary:
		s.ReportedRole = "REPLICA"
	}
	for _, id := range local.Held {
		s.Held = append(s.Held, id.String())
	}
	for _, m := range local.Imports {
		s.Imports = append(s.Imports, Imported{ID: m.ID.String(), ValidTo: Time(m.ValidTo)})
	}

	// This replica's response to a numbered attempt to make it the primary (a handoff), if any.
	switch {
	case local.Ready > 0:
		s.Handoff = fmt.Sprintf("ready for attempt %d", local.Ready)
	case local.Refused > 0:
		s.Handoff = fmt.Sprintf("refused attempt %d: %s", local.Refused, local.Reason)
	}

	if k := i.Key; k != nil { // nil for a deleted key, and in listings
		s.CreatedAt = Time(k.CreatedAt)
		s.Description = k.Description
		s.Policy = k.Policy
		for _, t := range k.Tags {
			s.Tags = append(s.Tags, t.Key+"="+t.Value)
		}
	}
	fillReplication(region, local, s) // what it has received from other Regions, and has yet to send
	return s
}

// fillReplication adds a multi-Region key's replication details to s: the status reports received
// from other Regions, the unacknowledged messages, and the known moves of the primary.
func fillReplication(region string, m *family.MemberState, s *OwnState) {
	for _, v := range m.Statuses {
		s.ReplicaStatuses = append(s.ReplicaStatuses, ReplicaStatus{
			From:          v.From,
			Incarnation:   v.Inc.String(),
			StatusVersion: v.SV,
			State:         v.State.String(),
			Applied:       v.Applied.String(),
			Held:          len(v.Held),
			Ready:         v.Ready,
		})
	}
	kind := map[family.MessageKind]string{
		family.SendRecord: "record",
		family.SendStatus: "status",
		family.SendQuery:  "question",
	}
	for _, o := range family.Obligations(region, m) {
		s.Obligations = append(s.Obligations, PendingMessage{To: o.To, Kind: kind[o.Kind]})
	}
	for _, c := range m.Certificates {
		s.Handoffs = append(s.Handoffs, HandoffRecord{Epoch: c.Epoch, From: c.From, To: c.To})
	}
}

func roleOf(region string, s *family.MemberState) string {
	switch {
	case s.Orphan:
		return "ORPHAN"
	case !s.Record.Multi:
		return "SINGLE"
	case s.Record.Primary == region:
		return "PRIMARY"
	}
	return "REPLICA"
}

func idOf(id family.MaterialID) string {
	if id.IsZero() {
		return ""
	}
	return id.String()
}

// Time formats Unix milliseconds as RFC 3339. It returns "" for zero.
func Time(ms int64) string {
	if ms == 0 {
		return ""
	}
	return time.UnixMilli(ms).UTC().Format("2006-01-02T15:04:05.000Z07:00")
}
