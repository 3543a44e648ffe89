package codec

import (
	"slices"

	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/family"
)

// revision is a newer encoding of an event type, tied to a feature level (the version that gates
// formats during rolling upgrades). Events use the oldest encoding that can represent them, and new
// fields stay empty until the Region reaches their level, so older nodes never see an encoding that
// they cannot read.
type revision struct {
	number  uint16
	version uint8
	level   uint32
	needs   func(event any) bool // reports whether event requires this version; nil for a new event type
}

// revisions maps an event type number to the versions added after feature level 1, oldest first. It
// is computed once because every encode and decode consults it.
var revisions = func() map[uint16][]revision {
	m := map[uint16][]revision{}
	all := slices.Concat(
		level2(), level12(), level13(), level16Records(), level16Imports(), level17(), level18(), level19(), next(),
	)
	for _, r := range all {
		m[r.number] = append(m[r.number], r)
	}
	return m
}()

// level2 returns the event versions added at feature level 2: the PeerLevelSeen event, and versions
// that add the caller's identity to every event carrying a multi-Region key's replicated state.
func level2() []revision {
	list := []revision{{18, 1, keyengine.Level2, nil}}
	for _, k := range familyKinds() {
		if _, holds := recordIn(k.example); holds && k.version > 0 {
			list = append(list, revision{k.number, k.version + 1, keyengine.Level2, hasCallerIdentity})
		}
	}
	return list
}

func level12() []revision {
	hasServiceGrant := func(e any) bool {
		created := e.(keyengine.GrantCreated)
		return created.Grant.ServiceGrant()
	}
	list := []revision{
		{1, 2, keyengine.Level12, func(e any) bool { return e.(keyengine.KeyCreated).Key.StoreID != "" }},
		{12, 2, keyengine.Level12, hasServiceGrant},
		{16, 2, keyengine.Level12, func(e any) bool { return e.(keyengine.LifeBegun).Alone }},
		{135, 2, keyengine.Level12, func(e any) bool { return len(e.(family.MaterialPlaced).Import.Public) > 0 }},
	}
	for _, number := range []uint16{19, 20, 21, 22, 23, 24, 143} {
		list = append(list, revision{number, 1, keyengine.Level12, nil})
	}
	return list
}

// level13 returns the event versions added at feature level 13, which store the unique IDs of the
// IAM users and roles named in a policy or grant.
func level13() []revision {
	return []revision{
		{1, 3, keyengine.Level13, func(e any) bool { return len(e.(keyengine.KeyCreated).Key.PolicyIDs) > 0 }},
		{4, 2, keyengine.Level13, func(e any) bool { return len(e.(keyengine.PolicyPut).PolicyIDs) > 0 }},
		{12, 3, keyengine.Level13, func(e any) bool {
			created := e.(keyengine.GrantCreated)
			return created.Grant.GranteeID+created.Grant.RetiringID != ""
		}},
	}
}

// level16Records returns the versions added at feature level 16 to every event that carries a key
// record.
func level16Records() (list []revision) {
	const firstLevel16Type = 144
	for _, k := range familyKinds() {
		if _, holds := recordIn(k.example); !holds {
			continue
		}
		if k.number >= firstLevel16Type {
			list = append(list, revision{k.number, 1, keyengine.Level16, nil})
			continue
		}
		version := k.version + 2 // after the version of level 2
		if k.version == 0 {      // added after level 2, as version 1
			version = 2
		}
		list = append(list, revision{k.number, version, keyengine.Level16, hasLevel16Fields})
	}
	return list
}

// hasLevel16Fields reports whether event carries a key record with a field of feature level 16.
func hasLevel16Fields(event any) bool {
	r, _ := recordIn(event)
	if r.Handoff != nil && r.Handoff.Announced {
		return true
	}
	if r.RotateAt != 0 || r.Confirmed ||
		slices.ContainsFunc(r.Materials, func(m family.Material) bool { return m.Description != "" }) {
		return true
	}
	return slices.ContainsFunc(r.Members, func(m family.Member) bool { return m.Init != nil && m.Init.CreatedAt != 0 })
}

// level16Imports returns the event versions added at feature level 16 for the expiry of imported key
// material.
func level16Imports() []revision {
	return []revision{
		{135, 3, keyengine.Level16, func(e any) bool { return e.(family.MaterialPlaced).Import.Lazy }},
		{136, 2, keyengine.Level16, func(e any) bool { return e.(family.MaterialErased).Expired }},
	}
}

// level17 returns the event version added at feature level 17, which scopes imported key material to
// an account.
func level17() []revision {
	return []revision{
		{135, 4, keyengine.Level17, func(e any) bool { return e.(family.MaterialPlaced).Import.Scoped }},
	}
}

// level18 returns the event version added at feature level 18, which groups the steps of a clock advance.
func level18() []revision {
	return []revision{
		{11, 2, keyengine.Level18, func(e any) bool { return e.(keyengine.ClockAdvanced).TargetMillis != 0 }},
	}
}

// level19 returns the event versions added at feature level 19.
func level19() []revision {
	return []revision{
		{12, 4, keyengine.Level19, func(e any) bool {
			created := e.(keyengine.GrantCreated)
			return created.Grant.GranteeField+created.Grant.RetiringField != ""
		}},
		{114, 2, keyengine.Level19, func(e any) bool { return e.(family.StatusReceived).LocalChange }},
	}
}

// hasCallerIdentity reports whether event carries a multi-Region key's replicated state that
// includes the identity of an API caller.
func hasCallerIdentity(event any) bool {
	r, ok := recordIn(event)
	if !ok {
		return false
	}
	if r.Handoff != nil && (r.Handoff.By != "" || len(r.Handoff.Caller) > 0) {
		return true
	}
	return slices.ContainsFunc(r.Members, func(m family.Member) bool { return m.Init != nil && len(m.Init.Caller) > 0 })
}

// recordIn returns the key record (a multi-Region key's replicated state) that event carries, if
// any.
func recordIn(event any) (r family.Record, holds bool) {
	switch e := event.(type) {
	case family.RecordAccepted:
		return e.Record, true
	case family.ReplicaCreated:
		return e.Record, true
	case family.ReplicaRefused:
		return e.Record, true
	case family.Orphaned:
		return e.Record, true
	case family.Returned:
		return e.Record, true
	case family.Event:
		return family.WrittenRecord(e)
	}
	return r, false
}

// versionOf returns the oldest encoding version that can represent event.
func (k kind) versionOf(event any) uint8 {
	v := k.version
	for _, r := range revisions[k.number] {
		if v == 0 || r.needs(event) {
			v = max(v, r.version)
		}
	}
	return v
}

// newest returns the latest encoding version of this event type.
func (k kind) newest() uint8 {
	v := k.version
	for _, r := range revisions[k.number] {
		v = max(v, r.version)
	}
	return v
}

// Level returns the feature level that a Region must reach before e may appear in its log. The
// result is meaningful only for events that [Decode] accepts.
func Level(e eventlog.Event) uint32 {
	for _, r := range revisions[e.Type] {
		if r.version == e.Version {
			return r.level
		}
	}
	return 1
}
