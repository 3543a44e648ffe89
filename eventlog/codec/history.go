package codec

import (
	"slices"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/family"
)

// revisions lists every change to the events since feature level 1.
//
// Each call gives the event types that it affects their next version. Versions are stored on disk, so only append.
var revisions = func() history {
	h := history{}

	h.addTypes(keyengine.Level2, keyengine.PeerLevelSeen{})
	h.addRecordFields(keyengine.Level2, hasCallerIdentity)

	addFields(h, keyengine.Level12, func(e keyengine.KeyCreated) bool { return e.Key.StoreID != "" })
	addFields(h, keyengine.Level12, func(e keyengine.GrantCreated) bool { return e.Grant.ServiceGrant() })
	addFields(h, keyengine.Level12, func(e keyengine.LifeBegun) bool { return e.Alone })
	addFields(h, keyengine.Level12, func(e family.MaterialPlaced) bool { return len(e.Import.Public) > 0 })
	h.addTypes(keyengine.Level12, keyengine.KeyMaterialDestroyed{}, keyengine.LeavesPassed{}, family.Returned{})
	h.addTypes(keyengine.Level12, keyengine.CustomStoreCreated{}, keyengine.CustomStoreUpdated{},
		keyengine.CustomStoreDeleted{}, keyengine.StoreConnectionChanged{})

	addFields(h, keyengine.Level13, func(e keyengine.KeyCreated) bool { return len(e.Key.PolicyIDs) > 0 })
	addFields(h, keyengine.Level13, func(e keyengine.PolicyPut) bool { return len(e.PolicyIDs) > 0 })
	addFields(h, keyengine.Level13, func(e keyengine.GrantCreated) bool {
		return e.Grant.GranteeID != "" || e.Grant.RetiringID != ""
	})

	h.addRecordFields(keyengine.Level16, hasLevel16Fields)
	h.addTypes(keyengine.Level16, family.RotationAbandoned{}, family.MaterialDescribed{})
	addFields(h, keyengine.Level16, func(e family.MaterialPlaced) bool { return e.Import.Lazy })
	addFields(h, keyengine.Level16, func(e family.MaterialErased) bool { return e.Expired })

	addFields(h, keyengine.Level17, func(e family.MaterialPlaced) bool { return e.Import.Scoped })

	addFields(h, keyengine.Level18, func(e keyengine.ClockAdvanced) bool { return e.TargetMillis != 0 })

	addFields(h, keyengine.Level19, func(e family.StatusReceived) bool { return e.LocalChange })
	addFields(h, keyengine.Level19, func(e keyengine.GrantCreated) bool {
		return e.Grant.GranteeField != "" || e.Grant.RetiringField != ""
	})

	h.addRecordFields(keyengine.Level21, func(r family.Record) bool { return r.PendingSince != nil })

	// Append above this line.
	h.addNextLevel()
	return h
}()

// hasCallerIdentity reports whether r includes the identity of an API caller.
func hasCallerIdentity(r family.Record) bool {
	if r.Handoff != nil && (r.Handoff.By != "" || len(r.Handoff.Caller) > 0) {
		return true
	}
	return slices.ContainsFunc(r.Members, func(m family.Member) bool { return m.Init != nil && len(m.Init.Caller) > 0 })
}

// hasLevel16Fields reports whether r sets a field of feature level 16.
func hasLevel16Fields(r family.Record) bool {
	if r.Handoff != nil && r.Handoff.Announced {
		return true
	}
	if r.RotateAt != 0 || r.Confirmed ||
		slices.ContainsFunc(r.Materials, func(m family.Material) bool { return m.Description != "" }) {
		return true
	}
	return slices.ContainsFunc(r.Members, func(m family.Member) bool { return m.Init != nil && m.Init.CreatedAt != 0 })
}
