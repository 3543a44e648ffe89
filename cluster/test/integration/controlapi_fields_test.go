package integration_test

import (
	"testing"

	"github.com/meridian-kms/meridian/cluster/internal/testkit"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/region/adminapi"
)

// TestKeyStateShowsEveryStoredField covers the view of a key that the control API, the console and
// `meridian describe` share.
func TestKeyStateShowsEveryStoredField(t *testing.T) {
	prepare := func(key *keyengine.Inspection) {
		key.Local.Shared.Multi = true
		key.Local.Shared.Rotation.Enabled = true
		key.Local.Ready = 0 // a replica has either accepted or refused a handoff
	}
	view := func(key *keyengine.Inspection) any {
		var state adminapi.KeyState
		state.Fill(key)
		return state
	}
	const (
		identity = "the request names the key"
		protocol = "a detail of the replication protocol"
		caller   = "names a caller, which the audit log shows"
		inAPI    = "shown by the KMS API"
		internal = "used only by the key engine"
	)
	testkit.CheckFieldsAreUsed(t, prepare, view, map[string]string{
		"Ref":                                identity,
		"Local.Shared.KeyID":                 identity,
		"Local.Shared.Partition":             identity,
		"Local.Certificates.Gen":             protocol,
		"Local.Certificates.GenBy":           protocol,
		"Local.Certificates.Signature":       protocol,
		"Local.HandoffAt":                    protocol,
		"Local.Recoveries":                   protocol,
		"Local.Lost":                         protocol,
		"Local.Signature":                    protocol,
		"Local.Suspended":                    protocol,
		"Local.Statuses.Complete":            protocol,
		"Local.Statuses.Held":                protocol,
		"Local.Statuses.Reason":              protocol,
		"Local.Statuses.Refused":             protocol,
		"Local.Shared.Attempt":               protocol,
		"Local.Shared.PendingSince":          protocol,
		"Local.Shared.Confirmed":             protocol,
		"Local.Shared.Handoff.Announced":     protocol,
		"Local.Shared.Handoff.Attempt":       protocol,
		"Local.Shared.Members.Init":          protocol,
		"Local.Shared.Members.Life":          protocol,
		"Local.Shared.PendingAt":             protocol,
		"Local.Shared.RotateAt":              protocol,
		"Key.CreatedBy":                      caller,
		"Local.Shared.Handoff.By":            caller,
		"Local.Shared.Handoff.Caller":        caller,
		"Key.ManagerKey":                     inAPI,
		"Key.StoreID":                        inAPI,
		"Local.Imports.Description":          inAPI,
		"Local.Imports.Expires":              inAPI,
		"Local.Shared.Materials.Description": inAPI,
		"Local.Shared.Materials.Type":        inAPI,
		"Key.PolicyIDs":                      internal,
		"Local.Imports.Lazy":                 internal,
		"Local.Imports.Public":               internal,
		"Local.Imports.Scoped":               internal,
	})
}
