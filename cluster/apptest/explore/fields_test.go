package explore

import (
	"testing"

	"github.com/meridian-kms/meridian/cluster/internal/testkit"
	"github.com/meridian-kms/meridian/region/adminapi"
)

// TestFinalStateUsesEveryField guards the comparison of final states: a program that leaves a different
// value in an ignored field passes.
func TestFinalStateUsesEveryField(t *testing.T) {
	prepare := func(key *adminapi.KeyState) {
		key.Shared.MultiRegion = true
		key.Own.Policy = `{}`
		key.Own.GrantList[0].GranteeServicePrincipal = nil // a grant has only one of each kind of principal
		key.Own.GrantList[0].RetiringServicePrincipal = nil
	}
	view := func(key *adminapi.KeyState) any { return newSnapshot(inventory{{*key}}, nil).state }
	const (
		varies      = "an ID, a name or a date, which differs between runs"
		protocol    = "the progress of replication"
		repeated    = "other fields or members give the same fact"
		deleting    = "a key that is pending deletion is left out"
		alternative = "used only if the grant has no other principal of this kind"
	)
	testkit.CheckFieldsAreUsed(t, prepare, view, map[string]string{
		"KeyID":                                  varies,
		"Time":                                   varies,
		"Own.CreatedAt":                          varies,
		"Own.Imports.ID":                         varies,
		"Own.Imports.ValidTo":                    varies,
		"Own.GrantList.CreationDate":             varies,
		"Own.GrantList.GrantId":                  varies,
		"Own.GrantList.IssuingAccount":           varies,
		"Own.GrantList.KeyId":                    varies,
		"Own.GrantList.Name":                     varies,
		"Shared.Account":                         varies,
		"Shared.Current":                         varies,
		"Shared.Rotation.NextAt":                 varies,
		"Shared.Materials.CreatedAt":             varies,
		"Shared.Materials.ID":                    varies,
		"Shared.Materials.RotatedAt":             varies,
		"Head":                                   protocol,
		"Known":                                  protocol,
		"Seq":                                    protocol,
		"Own.AwaitedRegions":                     protocol,
		"Own.Complete":                           protocol,
		"Own.Halted":                             protocol,
		"Own.Handoff":                            protocol,
		"Own.Handoffs":                           protocol,
		"Own.Held":                               protocol,
		"Own.Incarnation":                        protocol,
		"Own.ReplicaStatuses":                    protocol,
		"Own.Obligations":                        protocol,
		"Own.ReportedRole":                       protocol,
		"Own.StatusVersion":                      protocol,
		"Shared.Handoff":                         protocol,
		"Shared.Pending":                         protocol,
		"Shared.Version":                         protocol,
		"Shared.Writer":                          protocol,
		"Own.TagList":                            repeated,
		"Shared.Materials.Number":                repeated,
		"Shared.Members":                         repeated,
		"Shared.Primary":                         repeated,
		"Own.DeletionAt":                         deleting,
		"Own.WindowDays":                         deleting,
		"Shared.Ended":                           deleting,
		"Own.GrantList.GranteeServicePrincipal":  alternative,
		"Own.GrantList.RetiringServicePrincipal": alternative,
	})
}
