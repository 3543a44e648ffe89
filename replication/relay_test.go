package replication_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/family"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/replication/membus"
)

// reliable is a network with a small delay and no loss.
var reliable = membus.Options{Seed: 1, Delay: 20 * time.Millisecond}

func TestReplicaIsCreatedInEveryRegion(t *testing.T) {
	withFixture(t, reliable, func(fx *fixture) {
		ref := fx.create(east)
		fx.replicate(east, ref, west, south)
		fx.within(time.Second, "replicas are enabled", func() bool { return fx.converged(ref, east, west, south) })
		fx.sameMaterials(ref, east, west, south)
		fx.within(time.Second, "nothing is left to send", fx.idle)
	})
}

func TestIdleRegionsWriteNothing(t *testing.T) {
	withFixture(t, reliable, func(fx *fixture) {
		ref := fx.create(east)
		fx.replicate(east, ref, west, south)
		fx.within(time.Second, "converged", func() bool { return fx.converged(ref, east, west, south) && fx.idle() })
		before := [...]int{fx.regions[east].logged(), fx.regions[west].logged(), fx.regions[south].logged()}
		began := fx.regions[east].relay.Stats()
		time.Sleep(10 * time.Minute)
		after := [...]int{fx.regions[east].logged(), fx.regions[west].logged(), fx.regions[south].logged()}
		if before != after {
			t.Errorf("ten idle minutes wrote records: %v, then %v", before, after)
		}
		stats := fx.regions[east].relay.Stats()
		if stats.Comparisons < began.Comparisons+15 || stats.Differing != began.Differing {
			t.Errorf("comparisons: %+v, then %+v", began, stats)
		}
	})
}

func TestLossyNetwork(t *testing.T) {
	for seed := range uint64(5) {
		withFixture(t, membus.Options{Seed: seed, Loss: 0.3, Duplicate: 0.2, Delay: 200 * time.Millisecond}, func(fx *fixture) {
			ref := fx.create(east)
			fx.replicate(east, ref, west, south)
			fx.within(5*time.Minute, "replicas are enabled", func() bool { return fx.converged(ref, east, west, south) })
			fx.rotate(east, ref)
			fx.handOff(east, ref, south)
			fx.within(5*time.Minute, "the primary has moved", func() bool {
				return fx.regions[south].family(ref).Record.Primary == south && fx.converged(ref, east, west, south)
			})
			fx.sameMaterials(ref, south, east, west)
		})
	}
}

func TestConvergesAfterTotalLoss(t *testing.T) {
	withFixture(t, reliable, func(fx *fixture) {
		old := fx.create(east)
		fx.replicate(east, old, west)
		fx.within(time.Second, "converged", func() bool { return fx.converged(old, east, west) })
		fx.network.SetLoss(1)
		fx.rotate(east, old)
		ref := fx.create(east)
		fx.replicate(east, ref, west, south)
		time.Sleep(5 * time.Minute)
		if l := fx.regions[west].family(ref); l.State != family.None {
			t.Fatalf("a record passed: %v", l.State)
		}
		lag := fx.regions[east].relay.Lag()
		if lag[1].To != west {
			t.Errorf("peer = %q, want %q", lag[1].To, west)
		}
		if lag[1].LinkUp {
			t.Error("the link is up, although it loses every message")
		}
		if lag[1].PendingKeys != 2 {
			t.Errorf("PendingKeys = %v, want 2", lag[1].PendingKeys)
		}
		if lag[1].OldestMillis < 4*60_000 {
			t.Errorf("the oldest update has waited %d ms, want at least 4 minutes", lag[1].OldestMillis)
		}
		fx.network.Wipe() // also drop the messages in flight
		fx.network.SetLoss(0)
		fx.within(10*time.Second, "converged after the network is back", func() bool {
			return fx.converged(ref, east, west, south) && fx.converged(old, east, west)
		})
		fx.sameMaterials(old, east, west)
	})
}

func TestOneWayPartition(t *testing.T) {
	withFixture(t, reliable, func(fx *fixture) {
		time.Sleep(time.Second)
		fx.network.Partition(east, west, true)
		ref := fx.create(east)
		fx.replicate(east, ref, west)
		time.Sleep(2 * time.Minute)
		if fx.converged(ref, east, west) {
			t.Error("the record crossed the partition")
		}
		if up := fx.regions[east].relay.Lag()[1].LinkUp; up {
			t.Error("the partitioned link is reported as up")
		}
		fx.network.Partition(east, west, false)
		fx.within(10*time.Second, "converged", func() bool { return fx.converged(ref, east, west) })
	})
}

// TestLagCountsChangeImmediately checks that a change counts as pending as soon as its request
// returns. Users wait for zero lag before they partition a Region or move a primary.
func TestLagCountsChangeImmediately(t *testing.T) {
	withFixture(t, reliable, func(fx *fixture) {
		ref := fx.create(east)
		fx.replicate(east, ref, west)
		for n := range 20 {
			fx.network.Partition(west, east, false)
			synctest.Wait()
			fx.within(time.Minute, "idle", fx.idle)
			fx.network.Partition(west, east, true)
			if n%2 == 0 {
				fx.do(west, keyengine.DisableKey{Request: &kmsapi.DisableKeyRequest{KeyId: &ref.KeyID}})
			} else {
				fx.do(west, keyengine.EnableKey{Request: &kmsapi.EnableKeyRequest{KeyId: &ref.KeyID}})
			}
			if lag := fx.regions[west].relay.Lag()[1]; lag.To != east || lag.PendingKeys != 1 {
				t.Fatalf("after change %d: %+v", n, lag)
			}
		}
	})
}

func TestHandoffAcrossPartition(t *testing.T) {
	withFixture(t, reliable, func(fx *fixture) {
		ref := fx.create(east)
		fx.replicate(east, ref, west, south)
		fx.within(time.Second, "converged", func() bool { return fx.converged(ref, east, west, south) })
		fx.handOff(east, ref, west)
		fx.within(time.Second, "east has relinquished the primary role", func() bool { return fx.regions[east].family(ref).Record.Primary == west })
		for _, pair := range [][2]string{{east, west}, {west, east}} {
			fx.network.Partition(pair[0], pair[1], true)
		}
		fx.network.Wipe()
		time.Sleep(time.Minute)
		for _, pair := range [][2]string{{east, west}, {west, east}} {
			fx.network.Partition(pair[0], pair[1], false)
		}
		fx.within(10*time.Second, "west is primary everywhere", func() bool {
			return fx.regions[west].family(ref).Record.Primary == west && fx.converged(ref, east, west, south)
		})
	})
}

// TestThirdRegionForwardsHandoffOffer checks that a handoff completes through a third Region when
// the old primary cannot reach the new one.
func TestThirdRegionForwardsHandoffOffer(t *testing.T) {
	withFixture(t, reliable, func(fx *fixture) {
		ref := fx.create(east)
		fx.replicate(east, ref, west, south)
		fx.within(time.Second, "converged", func() bool { return fx.converged(ref, east, west, south) && fx.idle() })
		fx.handOff(east, ref, west)
		fx.within(time.Second, "east has relinquished the primary role", func() bool { return fx.regions[east].family(ref).Record.Primary == west })
		fx.network.Partition(east, west, true)
		fx.network.Partition(west, east, true)
		fx.network.Wipe()
		fx.within(3*time.Minute, "west is primary, and south knows", func() bool {
			l := fx.regions[west].family(ref)
			return l.Record.Primary == west && l.Record.Version == fx.regions[south].family(ref).Record.Version
		})
		fx.network.Partition(east, west, false)
		fx.network.Partition(west, east, false)
		fx.within(10*time.Second, "all Regions agree", func() bool { return fx.converged(ref, east, west, south) })
	})
}

// TestLeaderChangeDuringReplicaCreation restarts the relays, discarding their in-memory state, at 5
// ms steps throughout a replica's creation.
func TestLeaderChangeDuringReplicaCreation(t *testing.T) {
	sizetest.Slow(t)
	for moment := range 40 {
		withFixture(t, reliable, func(fx *fixture) {
			ref := fx.create(east)
			fx.replicate(east, ref, west, south)
			time.Sleep(time.Duration(moment) * 5 * time.Millisecond)
			for _, region := range []string{east, west} {
				fx.regions[region].relay.Stop()
			}
			if lag := fx.regions[east].relay.Lag(); lag != nil {
				t.Errorf("a stopped relay has a lag: %v", lag)
			}
			time.Sleep(3 * time.Second)
			fx.startRelay(fx.regions[east])
			fx.startRelay(fx.regions[west])
			fx.within(10*time.Second, "converged", func() bool { return fx.converged(ref, east, west, south) })
			fx.sameMaterials(ref, east, west, south)
		})
	}
}

// TestNewLeaderFinishesReplica covers a leader that failed after storing a replica's key material
// but before writing FinishCreate.
func TestNewLeaderFinishesReplica(t *testing.T) {
	withFixture(t, reliable, func(fx *fixture) {
		fx.regions[east].relay.Stop()
		fx.regions[west].relay.Stop()
		ref := fx.create(east)
		fx.replicate(east, ref, west)
		rec := fx.regions[east].family(ref).Record
		m, secrets := fx.regions[west].material(t, ref)
		m.ID, secrets[0].ID = rec.Current, rec.Current
		fx.do(west, keyengine.ReceiveRecord{Record: rec, Materials: []keyengine.NewMaterial{m}}, secrets...)
		if l := fx.regions[west].family(ref); l.State != family.Creating || len(l.Held) != 1 {
			t.Fatalf("west is %v and holds %d", l.State, len(l.Held))
		}
		fx.startRelay(fx.regions[west])
		fx.within(time.Second, "west is enabled", func() bool { return fx.regions[west].family(ref).State == family.Enabled })
	})
}

func TestNewLeaderResendsStatus(t *testing.T) {
	withFixture(t, reliable, func(fx *fixture) {
		ref := fx.create(east)
		fx.replicate(east, ref, west)
		fx.within(time.Second, "converged", func() bool { return fx.converged(ref, east, west) && fx.idle() })
		// Disable west's key while its relay is stopped. No obligation covers a status change, so
		// the next leader must find it by other means.
		fx.regions[west].relay.Stop()
		fx.do(west, keyengine.DisableKey{Request: &kmsapi.DisableKeyRequest{KeyId: &ref.KeyID}})
		fx.startRelay(fx.regions[west])
		fx.within(time.Second, "east knows", func() bool {
			l := fx.regions[east].family(ref)
			return len(l.Statuses) == 1 && l.Statuses[0].State == family.Disabled
		})
	})
}

func TestAntiEntropyRepairsLostObligation(t *testing.T) {
	withFixture(t, reliable, func(fx *fixture) {
		s := fx.regions[east]
		s.relay.Stop()
		ref := fx.create(east)
		fx.replicate(east, ref, west)
		s.set(func(r *fakeRegion) {
			var lost [][]byte
			for k := range r.rows.Scan([]byte("o/"), nil) {
				lost = append(lost, append([]byte(nil), k...))
			}
			for _, k := range lost {
				r.rows.Delete(k)
			}
			if len(lost) == 0 {
				t.Error("there was no obligation to lose")
			}
		})
		fx.startRelay(s)
		fx.within(time.Second, "converged", func() bool { return fx.converged(ref, east, west) })
		if s.relay.Stats().Differing == 0 {
			t.Error("the digest found nothing")
		}
	})
}

func TestLargeBacklogConverges(t *testing.T) {
	withFixture(t, reliable, func(fx *fixture) {
		fx.regions[east].relay.Stop()
		var refs []keyengine.Ref
		for range 100 {
			refs = append(refs, fx.create(east))
			fx.replicate(east, refs[len(refs)-1], west)
		}
		fx.startRelay(fx.regions[east])
		fx.within(30*time.Second, "all converged", func() bool {
			for _, ref := range refs {
				if !fx.converged(ref, east, west) {
					return false
				}
			}
			return fx.idle()
		})
	})
}

func TestRotationWaitsForEveryMember(t *testing.T) {
	withFixture(t, reliable, func(fx *fixture) {
		ref := fx.create(east)
		fx.replicate(east, ref, west, south)
		fx.within(time.Second, "converged", func() bool { return fx.converged(ref, east, west, south) && fx.idle() })
		fx.network.Partition(east, south, true)
		id := fx.rotate(east, ref)
		time.Sleep(time.Minute)
		if l := fx.regions[east].family(ref); l.Record.Current == id || l.Record.Pending != id {
			t.Error("a material is current that south does not hold")
		}
		fx.network.Partition(east, south, false)
		fx.within(10*time.Second, "rotated everywhere", func() bool {
			return fx.regions[south].family(ref).Record.Current == id && fx.converged(ref, east, west, south)
		})
		fx.sameMaterials(ref, east, west, south)
	})
}

// TestMoreMaterialsThanFitInOneEnvelope replicates a key after 70 annual rotations.
func TestMoreMaterialsThanFitInOneEnvelope(t *testing.T) {
	withFixture(t, reliable, func(fx *fixture) {
		ref := fx.create(east)
		s := fx.regions[east]
		fx.do(east, keyengine.EnableKeyRotation{Request: &kmsapi.EnableKeyRotationRequest{KeyId: &ref.KeyID}})
		for range 70 {
			s.set(func(r *fakeRegion) { r.ahead += 366 * 24 * time.Hour })
			m, secrets := s.material(t, ref)
			fx.do(east, keyengine.RunDue{Ref: ref, Material: m}, secrets...)
		}
		if n := len(s.family(ref).Held); n != 71 {
			t.Fatalf("%d materials", n)
		}
		fx.replicate(east, ref, west)
		fx.within(5*time.Second, "converged", func() bool { return fx.converged(ref, east, west) })
		fx.sameMaterials(ref, east, west)
	})
}

func TestReplicaDeletionReachesPrimary(t *testing.T) {
	withFixture(t, reliable, func(fx *fixture) {
		ref := fx.create(east)
		fx.replicate(east, ref, west)
		fx.within(time.Second, "converged", func() bool { return fx.converged(ref, east, west) })
		for _, region := range []string{east, west} {
			fx.do(region, keyengine.ScheduleKeyDeletion{Request: &kmsapi.ScheduleKeyDeletionRequest{KeyId: &ref.KeyID, PendingWindowInDays: new(int32(7))}})
		}
		due := func(region string) {
			fx.regions[region].set(func(r *fakeRegion) { r.ahead += 8 * 24 * time.Hour })
			fx.do(region, keyengine.RunDue{Ref: ref})
		}
		due(west)
		fx.within(time.Second, "the primary's waiting period starts", func() bool { return fx.regions[east].family(ref).State == family.PendingDeletion })
		due(east)
		if l := fx.regions[east].family(ref); l.State != family.Deleted {
			t.Errorf("east is %v", l.State)
		}
		fx.within(time.Minute, "nothing is left to send", fx.idle)
	})
}

func TestPrecheck(t *testing.T) {
	withFixture(t, reliable, func(fx *fixture) {
		time.Sleep(time.Second)
		ref := fx.create(east)
		pre := precheckOf(ref)
		relay := fx.regions[east].relay
		if _, f := relay.Precheck(context.Background(), west, pre); f != nil {
			t.Errorf("refused: %v", f)
		}
		no := &kmsapi.Error{Code: kmsapi.LimitExceededException, Message: "too many keys"}
		fx.regions[west].set(func(r *fakeRegion) { r.precheckErr = no })
		if _, f := relay.Precheck(context.Background(), west, pre); f == nil || *f != *no {
			t.Errorf("a denied precheck returned %v", f)
		}
		fx.network.Partition(east, west, true)
		begin := time.Now()
		if _, f := relay.Precheck(context.Background(), west, pre); f != nil || time.Since(begin) > time.Second {
			t.Errorf("unreachable Region: got %v after %v", f, time.Since(begin))
		}
		if _, f := relay.Precheck(context.Background(), "mars-north-1", pre); f != nil {
			t.Errorf("no such Region: %v", f)
		}
	})
}

// TestPrecheckWaitsForElection checks that a Region is not skipped while either side is changing its
// leader, and that a missing decision is not taken for agreement.
func TestPrecheckWaitsForElection(t *testing.T) {
	withFixture(t, reliable, func(fx *fixture) {
		time.Sleep(time.Second)
		pre := precheckOf(fx.create(east))
		relay := fx.regions[east].relay
		decide := func(err *kmsapi.Error) { fx.regions[west].set(func(r *fakeRegion) { r.precheckErr = err }) }
		if accepted, apiErr := relay.Precheck(context.Background(), west, pre); !accepted || apiErr != nil {
			t.Errorf("a healthy Region: %t, %v", accepted, apiErr)
		}

		decide(&kmsapi.Error{Code: kmsapi.DependencyTimeoutException})
		if accepted, apiErr := relay.Precheck(context.Background(), west, pre); accepted || apiErr != nil {
			t.Errorf("a Region that cannot decide: %t, %v", accepted, apiErr)
		}

		denial := &kmsapi.Error{Code: kmsapi.AccessDeniedException}
		time.AfterFunc(500*time.Millisecond, func() { decide(denial) })
		if accepted, apiErr := relay.Precheck(context.Background(), west, pre); accepted || apiErr == nil || *apiErr != *denial {
			t.Errorf("a Region that decides after half a second: %t, %v", accepted, apiErr)
		}

		relay.Stop()
		time.AfterFunc(500*time.Millisecond, func() { _ = relay.Start(100) })
		if accepted, apiErr := relay.Precheck(context.Background(), west, pre); accepted || apiErr == nil || *apiErr != *denial {
			t.Errorf("a relay that starts after half a second: %t, %v", accepted, apiErr)
		}
	})
}

// TestPanicInHandlerDropsOnlyThatMessage checks that a panic while applying a peer's message loses
// nothing, because the peer resends it.
func TestPanicInHandlerDropsOnlyThatMessage(t *testing.T) {
	withFixture(t, reliable, func(fx *fixture) {
		time.Sleep(time.Second)
		fx.regions[west].set(func(r *fakeRegion) { r.precheckPanics = true })
		ref := fx.create(east)
		if _, f := fx.regions[east].relay.Precheck(context.Background(), west, precheckOf(ref)); f != nil {
			t.Errorf("a panic was reported as a denial: %v", f)
		}
		fx.replicate(east, ref, west)
		time.Sleep(time.Minute)
		if l := fx.regions[west].family(ref); l.State != family.None {
			t.Errorf("west is %v", l.State)
		}
		fx.regions[west].set(func(r *fakeRegion) { r.precheckPanics = false })
		fx.within(31*time.Second, "converged", func() bool { return fx.converged(ref, east, west) })
	})
}

// TestSessionRestartsAfterPanic checks that a panic in the relay restarts its session without
// losing pending updates.
func TestSessionRestartsAfterPanic(t *testing.T) {
	withFixture(t, reliable, func(fx *fixture) {
		time.Sleep(time.Second)
		ref := fx.create(east)
		fx.regions[east].set(func(r *fakeRegion) { r.viewPanics = 3 })
		fx.replicate(east, ref, west)
		time.Sleep(10 * time.Second)
		fx.regions[east].set(func(r *fakeRegion) {
			if r.viewPanics > 0 {
				t.Errorf("%d injected panics were not triggered", r.viewPanics)
			}
		})
		fx.within(31*time.Second, "converged", func() bool { return fx.converged(ref, east, west) })
	})
}

func TestDeclinedReplicaIsMarkedGone(t *testing.T) {
	withFixture(t, reliable, func(fx *fixture) {
		fx.regions[west].set(func(r *fakeRegion) {
			r.precheckErr = &kmsapi.Error{Code: kmsapi.LimitExceededException, Message: "too many keys"}
		})
		ref := fx.create(east)
		fx.replicate(east, ref, west)
		fx.within(time.Second, "the member is gone", func() bool {
			for _, m := range fx.regions[east].family(ref).Record.Members {
				if m.Region == west {
					return m.Gone
				}
			}
			return false
		})
		if l := fx.regions[west].family(ref); l.Live() {
			t.Errorf("west is %v", l.State)
		}
		fx.within(time.Minute, "nothing is left to send", fx.idle)
	})
}

func TestRetriesWhilePeerLogIsUnavailable(t *testing.T) {
	withFixture(t, reliable, func(fx *fixture) {
		fx.regions[west].set(func(r *fakeRegion) { r.proposeErr = context.DeadlineExceeded })
		ref := fx.create(east)
		fx.replicate(east, ref, west)
		time.Sleep(time.Minute)
		if l := fx.regions[west].family(ref); l.State != family.None {
			t.Errorf("west is %v", l.State)
		}
		fx.regions[west].set(func(r *fakeRegion) { r.proposeErr = nil })
		fx.within(31*time.Second, "converged", func() bool { return fx.converged(ref, east, west) })

		time.Sleep(time.Minute) // go idle, so that a retry and not anti-entropy repairs the next outage
		fx.regions[west].set(func(r *fakeRegion) { r.proposeErr = context.DeadlineExceeded })
		again := fx.create(east)
		fx.replicate(east, again, west)
		time.Sleep(2 * time.Second)
		fx.regions[west].set(func(r *fakeRegion) { r.proposeErr = nil })
		fx.within(4*time.Second, "the next one too", func() bool { return fx.converged(again, east, west) })
		if n := len(fx.regions[west].relay.Poison()); n > 0 {
			t.Errorf("%d messages were classified as poison", n)
		}
	})
}
