package replication_test

import (
	"bytes"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/family"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/keyengine/rows"
	"github.com/meridian-kms/meridian/replication/membus"
)

// TestRestoredPrimaryRecoversLostState restores the primary's Region to before a rotation and a new
// replica. It must reject changes until both peers have responded, and must then hold the lost key
// material.
func TestRestoredPrimaryRecoversLostState(t *testing.T) {
	withFixture(t, membus.Options{}, func(fx *fixture) {
		ref := fx.create(east)
		fx.replicate(east, ref, west)
		fx.within(10*time.Second, "the replica is complete", func() bool { return fx.converged(ref, east, west) })
		backup := fx.regions[east].backup()

		forgotten := fx.rotate(east, ref)
		fx.replicate(east, ref, south)
		fx.within(10*time.Second, "the rotation is done", func() bool {
			return fx.converged(ref, east, west, south) && fx.regions[south].family(ref).Record.Current == forgotten
		})
		secret := fx.regions[west].plain(t, ref, forgotten)
		before := fx.regions[west].family(ref).Record.Version

		fx.network.Partition(east, south, true)
		fx.restore(east, backup, 2)
		fx.within(10*time.Second, "the record is adopted and only south has not responded", func() bool {
			l := fx.regions[east].family(ref)
			return l.Record.Version == before && strings.Join(l.Awaits, " ") == south
		})
		if l := fx.regions[east].family(ref); !l.Suspended {
			t.Fatalf("resumed before %s responded", south)
		}
		deletion := &kmsapi.ScheduleKeyDeletionRequest{KeyId: &ref.KeyID}
		if _, err := fx.regions[east].decide(keyengine.ScheduleKeyDeletion{Request: deletion}, nil); err == nil {
			t.Error("a suspended key was scheduled for deletion")
		}
		fx.network.Partition(east, south, false)
		fx.within(time.Minute, "the key resumes", func() bool {
			l := fx.regions[east].family(ref)
			return !l.Suspended && fx.converged(ref, east, west, south) && before.Less(l.Record.Version)
		})
		l := fx.regions[east].family(ref)
		if l.Record.Version.Epoch <= before.Epoch || l.Record.Primary != east {
			t.Errorf("resumed at %v with primary %s, want an epoch after %d", l.Record.Version, l.Record.Primary, before.Epoch)
		}
		if got := fx.regions[east].plain(t, ref, forgotten); !bytes.Equal(got, secret) {
			t.Error("recovered key material differs from the original")
		}
	})
}

// TestRecoveryLeavesNoBacklog checks that a recovery query to a Region without a replica stops
// counting as pending as soon as that Region responds.
func TestRecoveryLeavesNoBacklog(t *testing.T) {
	withFixture(t, membus.Options{}, func(fx *fixture) {
		ref := fx.create(east)
		fx.replicate(east, ref, west)
		fx.within(10*time.Second, "the replica is complete", func() bool { return fx.converged(ref, east, west) })
		fx.restore(east, fx.regions[east].backup(), 2)
		fx.within(10*time.Second, "the key resumes and replication is idle", func() bool {
			return !fx.regions[east].family(ref).Suspended && fx.converged(ref, east, west) && fx.idle()
		})
	})
}

// TestRestoredRegionRecoversUnknownKey restores the primary's Region to before the key existed. The
// key must be rebuilt from its replica and be the primary again.
func TestRestoredRegionRecoversUnknownKey(t *testing.T) {
	withFixture(t, membus.Options{}, func(fx *fixture) {
		ref := fx.create(east)
		fx.replicate(east, ref, west)
		fx.within(10*time.Second, "the replica is complete", func() bool { return fx.converged(ref, east, west) })
		fx.restore(east, rows.Memory{}, 2)
		fx.within(3*time.Minute, "the key is back, disabled", func() bool {
			l := fx.regions[east].family(ref)
			return l.State == family.Disabled && l.Complete
		})
		fx.enable(east, ref)
		fx.within(time.Minute, "the key resumes", func() bool {
			l := fx.regions[east].family(ref)
			return l.State == family.Enabled && !l.Suspended && fx.converged(ref, east, west)
		})
		if l := fx.regions[east].family(ref); l.Record.Primary != east || l.Halted != "" {
			t.Errorf("primary %s, halted %q", l.Record.Primary, l.Halted)
		}
	})
}

// TestRegionDetectsUnannouncedRestore rolls a Region back without starting recovery. It must detect
// the rollback when peers report a later life for it.
func TestRegionDetectsUnannouncedRestore(t *testing.T) {
	withFixture(t, membus.Options{}, func(fx *fixture) {
		ref := fx.create(east)
		fx.replicate(east, ref, west)
		fx.within(10*time.Second, "the replica is complete", func() bool { return fx.converged(ref, east, west) })
		backup := fx.regions[east].backup()
		fx.restore(east, fx.regions[east].backup(), 2)
		fx.awaitLife(west, east, 2)
		fx.restore(east, backup, 1) // life 1 does not start recovery
		fx.within(time.Minute, "life 3 starts and recovery completes", func() bool {
			return fx.regions[east].Life() == 3 && !fx.regions[east].family(ref).Suspended && fx.converged(ref, east, west)
		})
	})
}

// TestHandoffWorksSoonAfterRestore checks that peers discard a Region's acknowledgments when it is
// restored. Whichever Region is restored, and to whatever point, handoffs in both directions must
// succeed within seconds.
func TestHandoffWorksSoonAfterRestore(t *testing.T) {
	for _, remembers := range []string{"nothing", "the key", "the replicas", "all"} {
		for _, restored := range []string{east, west} {
			t.Run(restored+" remembers "+remembers, func(t *testing.T) {
				withFixture(t, membus.Options{}, func(fx *fixture) {
					backup := map[string]rows.Memory{"nothing": fx.regions[restored].backup()}
					ref := fx.create(east)
					backup["the key"] = fx.regions[restored].backup()
					fx.replicate(east, ref, west, south)
					fx.within(10*time.Second, "the replicas are complete", func() bool { return fx.converged(ref, east, west, south) })
					backup["the replicas"] = fx.regions[restored].backup()
					fx.rotate(east, ref)
					fx.within(10*time.Second, "the rotation is done", func() bool { return fx.converged(ref, east, west, south) })
					backup["all"] = fx.regions[restored].backup()
					fx.restore(restored, backup[remembers], 2)
					fx.enable(restored, ref)
					for _, to := range []string{west, east} {
						from := map[string]string{west: east, east: west}[to]
						fx.within(15*time.Second, from+" accepts a handoff to "+to, func() bool {
							_, err := fx.regions[from].decide(keyengine.UpdatePrimaryRegion{Request: &kmsapi.UpdatePrimaryRegionRequest{KeyId: &ref.KeyID, PrimaryRegion: new(to)}}, nil)
							return err == nil
						})
						fx.within(15*time.Second, "the primary is "+to, func() bool {
							return fx.regions[to].family(ref).Record.Primary == to && fx.converged(ref, east, west, south)
						})
					}
				})
			})
		}
	}
}

// TestTwoRegionsRestored restores the primary's Region and a replica's at the same time. The third
// Region's response must count only after it has learned of both restores.
func TestTwoRegionsRestored(t *testing.T) {
	withFixture(t, membus.Options{}, func(fx *fixture) {
		ref := fx.create(east)
		fx.replicate(east, ref, west, south)
		fx.within(10*time.Second, "the replicas are complete", func() bool { return fx.converged(ref, east, west, south) })
		eastern, western := fx.regions[east].backup(), fx.regions[west].backup()
		forgotten := fx.rotate(east, ref)
		fx.within(10*time.Second, "the rotation is done", func() bool { return fx.converged(ref, east, west, south) })

		partition := func(partition bool) { // keeps south from learning of west's restore
			fx.network.Partition(west, south, partition)
			fx.network.Partition(south, west, partition)
		}
		partition(true)
		fx.restore(east, eastern, 2)
		fx.restore(west, western, 2)
		fx.within(20*time.Second, "east has adopted south's record", func() bool {
			return fx.regions[east].family(ref).Record.Current == forgotten
		})
		fx.within(20*time.Second, "east knows west's new life", func() bool {
			var lives []family.Life
			fx.regions[east].View(func(v *keyengine.View) { lives = v.Lives() })
			return slices.Contains(lives, family.Life{Region: west, Life: 2})
		})
		time.Sleep(time.Minute)
		if l := fx.regions[east].family(ref); !l.Suspended || !slices.Contains(l.Awaits, south) {
			t.Errorf("resumed although %s may still accept messages from %s's earlier life", south, west)
		}
		partition(false)
		fx.within(2*time.Minute, "both Regions resume", func() bool {
			for _, region := range []string{east, west} {
				if fx.regions[region].family(ref).Suspended {
					return false
				}
			}
			return fx.converged(ref, east, west, south)
		})
		fx.sameMaterials(ref, east, west, south)
	})
}

// enable enables a key as soon as it has returned to the Region.
func (fx *fixture) enable(region string, ref keyengine.Ref) {
	fx.within(15*time.Second, region+" enables the key", func() bool {
		_, err := fx.regions[region].decide(keyengine.EnableKey{Request: &kmsapi.EnableKeyRequest{KeyId: &ref.KeyID}}, nil)
		return err == nil
	})
}

// awaitLife waits until region has logged that peer is in the given life.
func (fx *fixture) awaitLife(region, peer string, life uint64) {
	fx.within(time.Minute, region+" knows the life of "+peer, func() bool {
		var seen uint64
		fx.regions[region].View(func(v *keyengine.View) { seen = v.Peer(peer) })
		return seen == life
	})
}
