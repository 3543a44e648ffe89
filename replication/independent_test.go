package replication_test

import (
	"slices"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/replication/membus"
)

// createIndependent creates another multi-Region key with the ID of ref.
func (fx *fixture) createIndependent(region string, ref keyengine.Ref) {
	fx.t.Helper()
	material, secrets := fx.regions[region].material(fx.t, ref)
	request := kmsapi.CreateKeyRequest{MultiRegion: new(true)}
	fx.do(region, keyengine.CreateKey{Request: &request, KeyID: ref.KeyID, Material: material}, secrets...)
}

func (fx *fixture) raiseAllLevels() {
	for region := range fx.regions {
		fx.do(region, keyengine.RaiseLevel{Level: keyengine.FeatureLevel})
	}
}

func TestRecoverySparesIndependentKey(t *testing.T) {
	for name, restored := range map[string][]string{
		"the peer's record is newer":        {south},
		"the peer's record has an old term": {east, east, west},
		"the records overtake each other":   {east, south, south, east},
	} {
		t.Run(name, func(t *testing.T) {
			withFixture(t, membus.Options{}, func(fx *fixture) {
				fx.raiseAllLevels()
				ref := fx.create(east)
				fx.replicate(east, ref, west)
				fx.createIndependent(south, ref)
				time.Sleep(10 * time.Second)

				for _, region := range restored {
					fx.restore(region, fx.regions[region].backup(), fx.regions[region].Life()+1)
					fx.within(time.Minute, "the recovery ends", func() bool {
						return !fx.regions[region].family(ref).Suspended && fx.idle()
					})
				}

				for region, primary := range map[string]string{east: east, west: east, south: south} {
					key := fx.regions[region].family(ref)
					if key.Shared.Primary != primary {
						fx.t.Errorf("%s follows %s, want %s", region, key.Shared.Primary, primary)
					}
					if len(key.Held) != 1 {
						fx.t.Errorf("%s holds %d materials, want only its own", region, len(key.Held))
					}
				}
			})
		})
	}
}

// TestReplicaWaitsForIndependentKey replicates a key without a precheck, as during a partition.
func TestReplicaWaitsForIndependentKey(t *testing.T) {
	withFixture(t, membus.Options{}, func(fx *fixture) {
		fx.raiseAllLevels()
		ref := fx.create(east)
		fx.createIndependent(south, ref)
		time.Sleep(10 * time.Second) // for the Regions to log their peers
		before := fx.regions[south].dump()
		held := fx.regions[east].family(ref).Held

		fx.replicate(east, ref, south)
		time.Sleep(2 * time.Minute)
		if fx.regions[south].dump() != before {
			fx.t.Fatalf("the independent key has changed:\n%s", fx.describe())
		}

		fx.do(south, keyengine.ScheduleKeyDeletion{Request: &kmsapi.ScheduleKeyDeletionRequest{KeyId: &ref.KeyID}})
		fx.regions[south].set(func(s *fakeRegion) { s.ahead = 40 * 24 * time.Hour })
		fx.do(south, keyengine.RunDue{Ref: ref})
		fx.within(2*time.Minute, "the replica is complete", func() bool { return fx.converged(ref, east, south) })
		if got := fx.regions[south].family(ref).Held; !slices.Equal(got, held) {
			fx.t.Errorf("the replica holds %v, want %v", got, held)
		}
	})
}
