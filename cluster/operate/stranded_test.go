package operate_test

import (
	"slices"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/aws/aws-sdk-go-v2/service/kms/types"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/internal/testkit"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/region/peer/fault"
	"github.com/meridian-kms/meridian/replication"
	"github.com/meridian-kms/meridian/replication/lagprofile"
)

const fourthRegion = "us-west-2"

// promotion is a key whose primary in east is about to be lost, and whose replica in west is then promoted.
type promotion struct {
	t   *testing.T
	c   *bubbletest.Cluster
	key string
}

func withPromotion(t *testing.T, others []string, test func(*promotion)) {
	withSingleNodes(t, append([]string{east, west}, others...), func(t *testing.T, c *bubbletest.Cluster) {
		p := &promotion{t: t, c: c, key: c.KMS(east).Make(true)}
		p.replicate(west)
		test(p)
	})
}

func (p *promotion) replicate(regions ...string) {
	for _, region := range regions {
		p.c.KMS(east).Replicate(p.key, p.c.KMS(region))
	}
	time.Sleep(time.Second) // every reachable replica gets the last record
}

func (p *promotion) partition(a, b string) {
	must(p.t, p.c.AddFaults(p.t.Context(), fault.Rule{Kind: fault.Partition, A: a, B: b}))
}

func (p *promotion) losePrimary() { must(p.t, p.c.Stop(p.t.Context(), east+"/1")) }

// promote promotes the replica in west, and requires that there is no warning.
func (p *promotion) promote(force bool) {
	p.t.Helper()
	before := p.c.Note
	p.c.Note = p.t.Errorf
	must(p.t, second(p.c.ForcePromote(p.t.Context(), client.KeyName{ID: p.key}, west, force)))
	p.c.Note = before
}

// wantRejoined requires that west and the given Regions share a primary, and its next key material.
func (p *promotion) wantRejoined(regions ...string) {
	p.t.Helper()
	time.Sleep(20 * time.Second)
	m, err := p.c.KMS(west).Describe(p.key)
	must(p.t, err)
	primary := p.c.KMS(*m.MultiRegionConfiguration.PrimaryKey.Region).Trying(testkit.ElectionAttempts)
	must(p.t, second(primary.RotateKeyOnDemand(p.t.Context(), &kms.RotateKeyOnDemandInput{KeyId: &p.key})))
	time.Sleep(5 * time.Second)
	blob := primary.Seal(p.key, "text")
	for _, region := range append(regions, west) {
		p.c.KMS(region).Opens(blob, "text")
	}
}

func TestForcePromoteReachesOmittedReplicas(t *testing.T) {
	sizetest.Slow(t)
	withPromotion(t, []string{thirdRegion, fourthRegion}, func(p *promotion) {
		p.partition(east, west)
		p.replicate(thirdRegion)
		p.partition(east, thirdRegion)
		p.replicate(fourthRegion) // whose record is newer, and lists both
		p.losePrimary()
		p.promote(false)
		p.wantRejoined(thirdRegion, fourthRegion)
	})
}

func TestForcePromoteReachesReplicaAfterRestart(t *testing.T) {
	sizetest.Slow(t)
	withPromotion(t, []string{thirdRegion}, func(p *promotion) {
		ctx := p.t.Context()
		p.partition(east, west)
		p.replicate(thirdRegion)
		p.losePrimary()
		must(p.t, p.c.Stop(ctx, thirdRegion+"/1"))
		p.promote(false)
		must(p.t, p.c.Stop(ctx, west+"/1"))
		must(p.t, p.c.Start(ctx, west+"/1"))
		must(p.t, p.c.Start(ctx, thirdRegion+"/1"))
		p.wantRejoined(thirdRegion)
	})
}

func TestForcePromoteReachesRecreatedReplica(t *testing.T) {
	sizetest.Slow(t)
	withPromotion(t, []string{thirdRegion}, func(p *promotion) {
		p.replicate(thirdRegion)
		destroyKey(p.t, p.c, thirdRegion, p.key)
		p.partition(east, west)
		p.replicate(thirdRegion)
		third := p.c.KMS(thirdRegion)
		must(p.t, second(third.ScheduleKeyDeletion(p.t.Context(), &kms.ScheduleKeyDeletionInput{KeyId: &p.key})))
		p.losePrimary()
		p.promote(false)

		must(p.t, second(third.CancelKeyDeletion(p.t.Context(), &kms.CancelKeyDeletionInput{KeyId: &p.key})))
		must(p.t, second(third.EnableKey(p.t.Context(), &kms.EnableKeyInput{KeyId: &p.key})))
		p.wantRejoined(thirdRegion)
	})
}

// addIncompleteReplica replicates the key from its primary to the third Region, and loses the primary's Region before
// that has sent the key material.
func (p *promotion) addIncompleteReplica(primary string) {
	ctx := p.t.Context()
	setLag := func(preset string) {
		profile, err := lagprofile.Preset(preset)
		must(p.t, err)
		must(p.t, p.c.UpdateReplicationSettings(ctx, func(s *replication.Settings) { s.Lag = profile }))
	}
	setLag("slow-replicas")
	in := &kms.ReplicateKeyInput{KeyId: &p.key, ReplicaRegion: new(thirdRegion)}
	must(p.t, second(p.c.KMS(primary).ReplicateKey(ctx, in)))
	p.c.KMS(thirdRegion).Await(p.key, types.KeyStateCreating)
	must(p.t, p.c.Stop(ctx, primary+"/1"))
	setLag("instant")
}

func TestForcePromoteReachesIncompleteReplica(t *testing.T) {
	withPromotion(t, []string{thirdRegion}, func(p *promotion) {
		p.partition(east, west)
		p.addIncompleteReplica(east)
		p.promote(false)
		p.wantRejoined(thirdRegion)
	})
}

// The old primary has the only copy of the key material, and only the incomplete replica knows of the promotion.
func TestIncompleteReplicaReachesOldPrimary(t *testing.T) {
	for name, restart := range map[string]bool{"same leader": false, "new leader": true} {
		t.Run(name, func(t *testing.T) {
			withPromotion(t, []string{thirdRegion}, func(p *promotion) {
				ctx := p.t.Context()
				blob := p.c.KMS(east).Seal(p.key, "text")
				p.losePrimary()
				p.promote(false)
				p.addIncompleteReplica(west)
				time.Sleep(10 * time.Minute)
				if restart {
					must(p.t, p.c.Stop(ctx, thirdRegion+"/1"))
					must(p.t, p.c.Start(ctx, thirdRegion+"/1"))
				}
				must(p.t, p.c.Start(ctx, east+"/1"))
				time.Sleep(30 * time.Second)

				fencing, err := p.c.FenceLost(ctx, west, operate.FenceOptions{})
				must(p.t, err)
				if arn := "arn:aws:kms:us-east-1:000000000000:key/" + p.key; !slices.Contains(fencing.Orphans, arn) {
					p.t.Errorf("fence lists %q as keys without a primary, want also %s", fencing.Orphans, arn)
				}
				must(p.t, second(p.c.ForcePromote(ctx, client.KeyName{ID: p.key}, east, false)))
				p.c.KMS(thirdRegion).Await(p.key, types.KeyStateEnabled)
				p.c.KMS(thirdRegion).Opens(blob, "text")
			})
		})
	}
}

func TestForcePromoteNamesNoNeedlessRepair(t *testing.T) {
	sizetest.Slow(t)
	t.Run("a survivor knows the replica", func(t *testing.T) {
		withPromotion(t, []string{thirdRegion, fourthRegion}, func(p *promotion) {
			p.replicate(fourthRegion)
			p.partition(east, west)
			p.replicate(thirdRegion)
			p.losePrimary()
			p.promote(false)
			p.wantRejoined(thirdRegion, fourthRegion)
		})
	})
	t.Run("the old primary responds", func(t *testing.T) {
		withPromotion(t, []string{thirdRegion}, func(p *promotion) {
			p.partition(east, west)
			p.replicate(thirdRegion)
			p.promote(true)
			must(p.t, p.c.Heal(p.t.Context(), "", ""))
			p.wantRejoined(east, thirdRegion)
		})
	})
	t.Run("the replica was fenced", func(t *testing.T) {
		withPromotion(t, []string{thirdRegion}, func(p *promotion) {
			p.replicate(thirdRegion)
			p.partition(east, thirdRegion)
			must(p.t, second(p.c.FenceLost(p.t.Context(), thirdRegion, operate.FenceOptions{Force: true})))
			time.Sleep(time.Second)
			p.losePrimary()
			p.promote(false)
			p.wantRejoined(thirdRegion)
		})
	})
	t.Run("the record lists a replica that lags", func(t *testing.T) {
		withPromotion(t, []string{thirdRegion}, func(p *promotion) {
			p.replicate(thirdRegion)
			p.partition(east, thirdRegion)
			must(p.t, second(p.c.KMS(east).EnableKeyRotation(p.t.Context(), &kms.EnableKeyRotationInput{KeyId: &p.key})))
			time.Sleep(time.Second)
			p.losePrimary()
			p.promote(false)
			p.wantRejoined(thirdRegion)
		})
	})
	t.Run("the record lists an earlier incarnation", func(t *testing.T) {
		withPromotion(t, []string{thirdRegion}, func(p *promotion) {
			p.replicate(thirdRegion)
			p.partition(east, west)
			destroyKey(p.t, p.c, thirdRegion, p.key)
			p.replicate(thirdRegion)
			p.losePrimary()
			p.promote(false)
			p.wantRejoined(thirdRegion)
		})
	})
}
