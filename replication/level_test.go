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
					if got := lag.FeatureLevel; got != max(want[[2]string{from, lag.To}], keyengine.BaseLevel) {
						t.Errorf("%s: level %d from %s to %s", when, got, from, lag.To)
					}
				}
			}
		}
		raise := func(region string, level uint32) {
			fx.regions[region].set(func(r *fakeRegion) { keyengine.Evolve(&r.rows, r.place, keyengine.LevelRaised{Level: level}) })
		}
		const base = keyengine.BaseLevel
		holds("at first", nil)
		raise(east, base+2)
		holds("one Region alone", nil)
		raise(west, base+1)
		holds("two of three", map[[2]string]uint32{{east, west}: base + 1, {west, east}: base + 1})
		raise(west, base+3)
		holds("the other one is ahead", map[[2]string]uint32{{east, west}: base + 2, {west, east}: base + 2})
	})
}

// TestLevelIsAnnouncedImmediately checks that peers learn of a raised feature level without waiting
// for the next periodic probe.
func TestLevelIsAnnouncedImmediately(t *testing.T) {
	withFixture(t, reliable, func(fx *fixture) {
		time.Sleep(time.Second) // let the links come up
		for _, region := range []string{east, west} {
			raise := keyengine.LevelRaised{Level: keyengine.BaseLevel + 1}
			fx.regions[region].set(func(r *fakeRegion) { keyengine.Evolve(&r.rows, r.place, raise) })
			fx.regions[region].relay.LevelRaised()
		}
		fx.within(time.Second, "both know", func() bool {
			know := 0
			for _, pair := range [][2]string{{east, west}, {west, east}} {
				fx.regions[pair[0]].View(func(v *keyengine.View) { know += int(v.PeerLevel(pair[1])) - keyengine.BaseLevel })
			}
			return know == 2
		})
	})
}

// TestUndecodablePrecheckFails checks that the client gets KMSInternalException if the peer cannot decode the precheck.
func TestUndecodablePrecheckFails(t *testing.T) {
	withFixture(t, reliable, func(fx *fixture) {
		time.Sleep(time.Second)
		ref, relay := fx.create(east), fx.regions[east].relay
		pre := precheckOf(ref)
		pre.Init.Caller = make([]byte, family.MaxCaller+1) // over the limit
		if _, f := relay.Precheck(context.Background(), west, pre); f == nil || f.Code != kmsapi.KMSInternalException {
			t.Errorf("got %v, want KMSInternalException", f)
		}
	})
}

// TestUnreadableMessageSuggestsUpgrade checks that rejecting a newer release's message names the
// Region that needs an upgrade.
func TestUnreadableMessageSuggestsUpgrade(t *testing.T) {
	withFixture(t, reliable, func(fx *fixture) {
		fx.regions[west].set(func(r *fakeRegion) {
			keyengine.Evolve(&r.rows, r.place, keyengine.LevelRaised{Level: keyengine.FeatureLevel + 1})
		})
		time.Sleep(10 * time.Second)
		beyond := canonical.Marshal(map[int]string{1: "of the next level"})
		for from, want := range map[string]bool{west: true, south: false} {
			a := fx.sendSigned(from, east, replication.KindRecord, beyond)
			if a.Code != replication.CodeRejected || strings.Contains(a.Reason, "Region us-east-1 supports only") != want {
				t.Errorf("from %s: %d %q", from, a.Code, a.Reason)
			}
		}
	})
}

// A Region of the last release can be below BaseLevel. It gets a key record that it cannot log once it is upgraded.
func TestNewerRecordWaitsForUpgrade(t *testing.T) {
	withFixture(t, reliable, func(fx *fixture) {
		ref := fx.create(east)
		fx.regions[west].set(func(r *fakeRegion) { r.stuckAtLevel = keyengine.Level13 })
		fx.replicate(east, ref, west)
		time.Sleep(10 * time.Second)
		if fx.regions[west].family(ref).Live() {
			t.Error("the replica exists before its Region's upgrade")
		}
		fx.regions[west].set(func(r *fakeRegion) { r.stuckAtLevel = 0 })
		fx.within(time.Minute, "the replica exists", func() bool { return fx.converged(ref, east, west) })
	})
}
