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
		key.Local.Record.Multi = true
		key.Local.Record.Rotation.Enabled = true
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
		"Local.Record.KeyID":                 identity,
		"Local.Record.Partition":             identity,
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
		"Local.Record.Attempt":               protocol,
		"Local.Record.PendingSince":          protocol,
		"Local.Record.Confirmed":             protocol,
		"Local.Record.Handoff.Announced":     protocol,
		"Local.Record.Handoff.Attempt":       protocol,
		"Local.Record.Members.Init":          protocol,
		"Local.Record.Members.Life":          protocol,
		"Local.Record.PendingAt":             protocol,
		"Local.Record.RotateAt":              protocol,
		"Key.CreatedBy":                      caller,
		"Local.Record.Handoff.By":            caller,
		"Local.Record.Handoff.Caller":        caller,
		"Key.ManagerKey":                     inAPI,
		"Key.StoreID":                        inAPI,
		"Local.Imports.Description":          inAPI,
		"Local.Imports.Expires":              inAPI,
		"Local.Record.Materials.Description": inAPI,
		"Local.Record.Materials.Type":        inAPI,
		"Key.PolicyIDs":                      internal,
		"Local.Imports.Lazy":                 internal,
		"Local.Imports.Public":               internal,
		"Local.Imports.Scoped":               internal,
	})
}
