package replication_test

import (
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

// deleteKey deletes a key in region, and skips the waiting period.
func (fx *fixture) deleteKey(region string, ref keyengine.Ref) {
	fx.t.Helper()
	fx.do(region, keyengine.ScheduleKeyDeletion{Request: &kmsapi.ScheduleKeyDeletionRequest{KeyId: &ref.KeyID}})
	fx.regions[region].set(func(r *fakeRegion) { r.ahead += 40 * 24 * time.Hour })
	fx.do(region, keyengine.RunDue{Ref: ref})
}

// recoverKey restores region from a current backup, and waits until a key has recovered there.
func (fx *fixture) recoverKey(region string, ref keyengine.Ref) {
	fx.t.Helper()
	s := fx.regions[region]
	fx.restore(region, s.backup(), s.Life()+1)
	fx.within(time.Minute, region+" has recovered", func() bool { return !s.family(ref).Suspended })
}

func TestRecoverySparesIndependentKey(t *testing.T) {
	for name, restored := range map[string][]string{
		"the peer's record is newer":        {south},
		"the peer's record has an old term": {east, east, west},
		"the records overtake each other":   {east, south, south, east},
	} {
		t.Run(name, func(t *testing.T) {
			withFixture(t, membus.Options{}, func(fx *fixture) {
				ref := fx.create(east)
				fx.replicate(east, ref, west)
				fx.createIndependent(south, ref)
				time.Sleep(10 * time.Second)

				for _, region := range restored {
					fx.recoverKey(region, ref)
					fx.within(time.Minute, "nothing is pending", fx.idle)
				}

				for region, primary := range map[string]string{east: east, west: east, south: south} {
					key := fx.regions[region].family(ref)
					if key.Record.Primary != primary {
						fx.t.Errorf("%s follows %s, want %s", region, key.Record.Primary, primary)
					}
					if len(key.Held) != 1 {
						fx.t.Errorf("%s holds %d materials, want only its own", region, len(key.Held))
					}
				}
			})
		})
	}
}

// TestIndependentKeyDeclinesReplica replicates a key without a precheck, as during a partition.
func TestIndependentKeyDeclinesReplica(t *testing.T) {
	withFixture(t, membus.Options{}, func(fx *fixture) {
		ref := fx.create(east)
		fx.createIndependent(south, ref)
		time.Sleep(10 * time.Second) // for the Regions to log their peers
		before := fx.regions[south].dump()

		fx.replicate(east, ref, south)
		fx.rotate(east, ref)
		fx.within(time.Minute, "nothing is pending", fx.idle)
		if fx.regions[south].dump() != before {
			fx.t.Fatalf("the independent key has changed:\n%s", fx.describe())
		}
		if primary := fx.member(east, ref); !primary.Record.Pending.IsZero() {
			fx.t.Fatalf("the rotation still waits:\n%s", fx.describe())
		}

		fx.deleteKey(south, ref)
		fx.replicate(east, ref, south)
		fx.within(2*time.Minute, "the replica is complete", func() bool { return fx.converged(ref, east, south) })
		fx.sameMaterials(ref, east, south)
	})
}

func TestRecoveryEndsBesideDeclinedReplica(t *testing.T) {
	withFixture(t, membus.Options{}, func(fx *fixture) {
		ref := fx.create(east)
		fx.createIndependent(south, ref)
		fx.replicate(east, ref, west, south)

		for _, region := range []string{east, south, west, east} {
			fx.recoverKey(region, ref)
		}
		fx.within(2*time.Minute, "nothing is pending", fx.idle)
		fx.sameMaterials(ref, east, west)
	})
}

// TestTombstoneRecoversBesideIndependentKey restores a Region that has had replicas of two keys with the same ID.
func TestTombstoneRecoversBesideIndependentKey(t *testing.T) {
	withFixture(t, membus.Options{}, func(fx *fixture) {
		ref := fx.create(east)
		fx.createIndependent(south, ref)
		fx.recoverKey(east, ref) // so that its record is the newer one
		for _, primary := range []string{south, east} {
			fx.replicate(primary, ref, west)
			fx.within(time.Minute, "the replica is complete", func() bool { return fx.converged(ref, primary, west) })
			fx.deleteKey(west, ref)
			time.Sleep(10 * time.Second)
		}

		fx.recoverKey(west, ref)
		fx.within(time.Minute, "nothing is pending", fx.idle)
	})
}
