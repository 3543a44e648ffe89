package replication_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/canonical"
	"github.com/meridian-kms/meridian/keyengine/family"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/replication"
)

// TestLinkUsesLowerFeatureLevel checks that a link's feature level is the lower of its two Regions'
// levels.
func TestLinkUsesLowerFeatureLevel(t *testing.T) {
	withFixture(t, reliable, func(fx *fixture) {
		holds := func(when string, want map[[2]string]uint32) {
			time.Sleep(10 * time.Second) // let probes exchange the feature levels
			for from, s := range fx.regions {
				for _, lag := range s.relay.Lag() {
					if got := lag.FeatureLevel; got != max(want[[2]string{from, lag.To}], 1) {
						t.Errorf("%s: level %d from %s to %s", when, got, from, lag.To)
					}
				}
			}
		}
		raise := func(region string, level uint32) {
			fx.regions[region].set(func(s *fakeRegion) { keyengine.Evolve(&s.rows, s.place, keyengine.LevelRaised{Level: level}) })
		}
		holds("at first", nil)
		raise(east, 3)
		holds("one Region alone", nil)
		raise(west, 2)
		holds("two of three", map[[2]string]uint32{{east, west}: 2, {west, east}: 2})
		raise(west, 4)
		holds("the other one is ahead", map[[2]string]uint32{{east, west}: 3, {west, east}: 3})
	})
}

// TestLevelIsAnnouncedImmediately checks that peers learn of a raised feature level without waiting
// for the next periodic probe.
func TestLevelIsAnnouncedImmediately(t *testing.T) {
	withFixture(t, reliable, func(fx *fixture) {
		time.Sleep(time.Second) // let the links come up
		for _, region := range []string{east, west} {
			fx.do(region, keyengine.RaiseLevel{Level: keyengine.Level2})
			fx.regions[region].relay.LevelRaised()
		}
		fx.within(time.Second, "both know", func() bool {
			know := 0
			for _, pair := range [][2]string{{east, west}, {west, east}} {
				fx.regions[pair[0]].View(func(v *keyengine.View) { know += int(v.PeerLevel(pair[1])) - 1 })
			}
			return know == 2
		})
	})
}

// TestRecordsUseLowestClusterLevel checks that a key record omits newer fields until every Region
// supports them, since any Region may later receive it. Operations must not block on the upgrade,
// and peers' feature levels must survive a leader change.
func TestRecordsUseLowestClusterLevel(t *testing.T) {
	withFixture(t, reliable, func(fx *fixture) {
		raise := func(region string, level uint32) { fx.do(region, keyengine.RaiseLevel{Level: level}) }
		asked := func() (named bool) {
			ref := fx.create(east)
			fx.do(east, keyengine.ReplicateKey{Request: &kmsapi.ReplicateKeyRequest{KeyId: &ref.KeyID, ReplicaRegion: new(south)}, Caller: []byte("who asks")})
			for _, m := range fx.regions[east].family(ref).Shared.Members {
				named = named || m.Init != nil && len(m.Init.Caller) > 0
			}
			fx.within(5*time.Second, "the replica is there", func() bool { return fx.regions[south].family(ref).State == family.Enabled })
			fx.within(5*time.Second, "both agree", func() bool { return fx.converged(ref, east, south) })
			fx.do(east, keyengine.UpdatePrimaryRegion{Request: &kmsapi.UpdatePrimaryRegionRequest{KeyId: &ref.KeyID, PrimaryRegion: new(south)}, Caller: []byte("who asks")})
			if h := fx.regions[east].family(ref).Shared.Handoff; named != (h != nil && len(h.Caller) > 0) {
				t.Errorf("the replica's record names the caller: %t, the hand-off's: %+v", named, h)
			}
			fx.within(5*time.Second, "the primary has moved", func() bool { return fx.regions[south].family(ref).Shared.Primary == south })
			return named
		}
		for _, step := range []struct {
			region string
			named  bool
		}{{east, false}, {south, false}, {west, true}} {
			raise(step.region, keyengine.Level2)
			time.Sleep(10 * time.Second) // let probes exchange the feature levels
			if named := asked(); named != step.named {
				t.Errorf("after %s was upgraded a record names the caller: %t", step.region, named)
			}
		}
		s := fx.regions[east]
		s.relay.Stop()
		fx.network.Cut(east, west, true)
		fx.network.Cut(west, east, true)
		fx.lead(s) // a new leader starts with no in-memory state
		time.Sleep(time.Second)
		if !asked() {
			t.Error("the new leader lost the feature level of an unreachable Region")
		}
	})
}

// TestUndecodablePrecheckFails checks that the client gets KMSInternalException if the peer cannot decode the precheck.
func TestUndecodablePrecheckFails(t *testing.T) {
	withFixture(t, reliable, func(fx *fixture) {
		time.Sleep(time.Second)
		ref, relay := fx.create(east), fx.regions[east].relay
		pre := preOf(ref)
		pre.Init.Caller = make([]byte, family.MaxCaller+1) // over the limit
		if _, f := relay.Consent(context.Background(), west, pre); f == nil || f.Code != kmsapi.KMSInternalException {
			t.Errorf("got %v, want KMSInternalException", f)
		}
	})
}

// TestUnreadableMessageSuggestsUpgrade checks that rejecting a newer release's message names the
// Region that needs an upgrade.
func TestUnreadableMessageSuggestsUpgrade(t *testing.T) {
	withFixture(t, reliable, func(fx *fixture) {
		fx.regions[west].set(func(s *fakeRegion) {
			keyengine.Evolve(&s.rows, s.place, keyengine.LevelRaised{Level: keyengine.FeatureLevel + 1})
		})
		time.Sleep(10 * time.Second)
		beyond := canonical.Marshal(map[int]string{1: "of the next level"})
		for from, want := range map[string]bool{west: true, south: false} {
			a := fx.sendSigned(from, east, replication.KindRecord, beyond)
			if a.Code != replication.CodeRefused || strings.Contains(a.Reason, "Region us-east-1 supports only") != want {
				t.Errorf("from %s: %d %q", from, a.Code, a.Reason)
			}
		}
	})
}

// TestRejoinWaitsForUpgrade checks that a fenced replica logs no event that an older node could not apply.
func TestRejoinWaitsForUpgrade(t *testing.T) {
	withFixture(t, reliable, func(fx *fixture) {
		ref := fx.create(east)
		fx.replicate(east, ref, west)
		converged := func() bool { return fx.converged(ref, east, west) }
		fx.within(time.Minute, "the replica exists", converged)
		time.Sleep(time.Second) // for the primary's response to the replica's report
		before := fx.member(west, ref).Shared.Version
		fx.do(east, keyengine.FenceLost{Ref: ref, Region: west})
		time.Sleep(10 * time.Second)
		if got := fx.member(west, ref).Shared.Version; got != before {
			t.Errorf("the replica has accepted record %v before its upgrade", got)
		}
		fx.upgrade()
		fx.within(time.Minute, "the replica has rejoined", func() bool {
			return fx.member(east, ref).Shared.Lists(west, fx.member(west, ref).Inc)
		})
	})
}
