package control

import (
	"fmt"
	"time"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/family"
)

// Fill populates s from the key engine's inspection of a key.
func (s *KeyState) Fill(i *keyengine.Inspection) {
	s.Known, s.Shared, s.Own = true, sharedState(&i.Local.Shared), ownState(s.Region, i)
}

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
			Region: m.Region,
			Inc:    m.Inc.String(),
			Gone:   m.Gone,
			Fenced: m.Fenced,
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
	if r.Handoff != nil {
		s.Handoff = r.Handoff.To
	}
	return s
}

func ownState(region string, i *keyengine.Inspection) *OwnState {
	l := i.Local
	s := &OwnState{
		Role: roleOf(region, l), State: l.State.String(), Complete: l.Complete, Inc: l.Inc.String(), SV: l.SV,
		Held: []string{}, DeletionAt: Time(l.DeletionAt), WindowDays: l.WindowDays, Halted: l.Halted, Awaits: l.Awaits,
		Aliases: i.Aliases, Grants: i.Grants,
	}
	if l.Updating {
		s.State = "Updating"
		if l.State != family.Enabled {
			s.State += ", " + l.State.String()
		}
	}
	for _, id := range l.Held {
		s.Held = append(s.Held, id.String())
	}
	for _, m := range l.Imports {
		s.Imports = append(s.Imports, Imported{ID: m.ID.String(), ValidTo: Time(m.ValidTo)})
	}
	switch {
	case l.Ready > 0:
		s.Handoff = fmt.Sprintf("ready for attempt %d", l.Ready)
	case l.Refused > 0:
		s.Handoff = fmt.Sprintf("refused attempt %d: %s", l.Refused, l.Reason)
	}
	if k := i.Key; k != nil {
		s.CreatedAt = Time(k.CreatedAt)
		s.Description = k.Description
		s.Policy = k.Policy
		for _, t := range k.Tags {
			s.Tags = append(s.Tags, t.Key+"="+t.Value)
		}
	}
	fillReplication(region, l, s)
	return s
}

// fillReplication adds a multi-Region key's replication details to s: the status reports received
// from other Regions, the unacknowledged messages, and the known moves of the primary.
func fillReplication(region string, l *family.MemberState, s *OwnState) {
	for _, v := range l.View {
		s.Knows = append(s.Knows, KnownStatus{
			From:    v.From,
			Inc:     v.Inc.String(),
			SV:      v.SV,
			State:   v.State.String(),
			Applied: v.Applied.String(),
			Held:    len(v.Held),
		})
	}
	kind := map[family.MessageKind]string{
		family.SendRecord:   "record",
		family.SendStatus:   "status",
		family.SendQuestion: "question",
	}
	for _, o := range family.Obligations(region, l) {
		s.Owes = append(s.Owes, PendingMessage{To: o.To, What: kind[o.What]})
	}
	for _, c := range l.Certificates {
		s.Handovers = append(s.Handovers, HandoffRecord{Epoch: c.Epoch, From: c.From, To: c.To})
	}
}

func roleOf(region string, l *family.MemberState) string {
	switch {
	case l.Orphan:
		return "ORPHAN"
	case !l.Shared.Multi:
		return "SINGLE"
	case l.Shared.Primary == region:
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
