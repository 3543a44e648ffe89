package replication_test

import (
	"testing"
	"time"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/family"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/replication"
	"github.com/meridian-kms/meridian/replication/lagprofile"
	"github.com/meridian-kms/meridian/replication/membus"
)

// updateSettings changes the replication settings of all Regions.
func (fx *fixture) updateSettings(change func(*replication.Settings)) {
	fx.t.Helper()
	d := fx.settings.Current()
	d.Format, d.Version = replication.SettingsFormat, d.Version+1
	change(&d)
	if err := fx.settings.Set(d); err != nil {
		fx.t.Fatal(err)
	}
}

// lag sets a lag profile with a constant delay for each given class.
func (fx *fixture) lag(classes map[lagprofile.Class]time.Duration) {
	fx.updateSettings(func(s *replication.Settings) {
		s.Lag = lagprofile.Profile{Seed: 7, Classes: map[lagprofile.Class]lagprofile.Dist{}}
		for c, delay := range classes {
			s.Lag.Classes[c] = lagprofile.Fixed(delay)
		}
	})
}

// quick is a network whose latency is negligible compared with the tests' lag profiles.
var quick = membus.Options{Seed: 1, Delay: 5 * time.Millisecond}

// checkDuration checks that took, in virtual time, is close to the lag profile's delay want.
func (fx *fixture) checkDuration(what string, took, want time.Duration) {
	fx.t.Helper()
	if took < want-10*time.Millisecond || took > want+300*time.Millisecond {
		fx.t.Errorf("%s took %v, want %v", what, took, want)
	}
}

func (fx *fixture) member(region string, ref keyengine.Ref) *family.MemberState {
	return fx.regions[region].family(ref)
}

func TestLagDelaysReplicaCreation(t *testing.T) {
	withFixture(t, quick, func(fx *fixture) {
		fx.lag(map[lagprofile.Class]time.Duration{lagprofile.Appearance: 2 * time.Second, lagprofile.Creation: 9 * time.Second})
		time.Sleep(time.Second)
		ref := fx.create(east)
		fx.replicate(east, ref, west)
		took := fx.within(time.Minute, "the replica is seen", func() bool { return fx.member(west, ref).State == family.Creating })
		fx.checkDuration("its appearance", took, 2*time.Second)
		took += fx.within(time.Minute, "the replica is enabled", func() bool { return fx.member(west, ref).State == family.Enabled })
		fx.checkDuration("its creation", took, 9*time.Second)
		fx.sameMaterials(ref, east, west)
		fx.within(time.Second, "replication is idle", fx.idle)
	})
}

func TestLagDelaysHandoff(t *testing.T) {
	withFixture(t, quick, func(fx *fixture) {
		ref := fx.create(east)
		fx.replicate(east, ref, west, south)
		fx.within(time.Second, "converged", func() bool { return fx.converged(ref, east, west, south) && fx.idle() })
		fx.lag(map[lagprofile.Class]time.Duration{lagprofile.Primary: 4 * time.Second, lagprofile.Status: time.Second})
		fx.handOff(east, ref, west)
		took := fx.within(time.Minute, "both are Updating", func() bool { return fx.member(east, ref).Updating && fx.member(west, ref).Updating })
		fx.checkDuration("the proposal", took, 4*time.Second)
		took = fx.within(time.Minute, "neither acts as the primary", func() bool {
			return fx.member(east, ref).Record.Primary == west && fx.member(west, ref).Record.Primary == east
		})
		fx.checkDuration("the precheck", took, time.Second)
		took = fx.within(time.Minute, "west is primary", func() bool { return fx.member(west, ref).Record.Writer == west })
		fx.checkDuration("the transfer of the primary role", took, 4*time.Second)
		fx.within(time.Minute, "all agree", func() bool { return fx.converged(ref, east, west, south) && fx.idle() })
	})
}

// With a short appearance delay, both keys are Updating almost at once, and only the offer is slow.
func TestOnlyHandoffOfferIsSlow(t *testing.T) {
	withFixture(t, quick, func(fx *fixture) {
		ref := fx.create(east)
		fx.replicate(east, ref, west)
		fx.within(time.Second, "converged", func() bool { return fx.converged(ref, east, west) && fx.idle() })
		fx.lag(map[lagprofile.Class]time.Duration{lagprofile.Appearance: time.Second, lagprofile.Primary: 8 * time.Second})
		fx.handOff(east, ref, west)
		took := fx.within(time.Minute, "west is Updating", func() bool { return fx.member(west, ref).Updating })
		fx.checkDuration("the proposal", took, time.Second)
		took += fx.within(time.Minute, "west is primary", func() bool { return !fx.member(west, ref).Updating })
		fx.checkDuration("the proposal and the offer", took, 9*time.Second)
		took += fx.within(time.Minute, "east is a replica", func() bool { return !fx.member(east, ref).Updating })
		fx.checkDuration("the whole handoff", took, 10*time.Second)
	})
}

func TestLagDelaysRotation(t *testing.T) {
	withFixture(t, quick, func(fx *fixture) {
		ref := fx.create(east)
		fx.replicate(east, ref, west)
		fx.within(time.Second, "converged", func() bool { return fx.converged(ref, east, west) && fx.idle() })
		fx.lag(map[lagprofile.Class]time.Duration{lagprofile.Material: 30 * time.Second, lagprofile.Properties: 3 * time.Second})
		old := fx.member(west, ref).Record.Current
		began := time.Now()
		fx.rotate(east, ref)
		fx.within(time.Minute, "the material is in the west", func() bool { return len(fx.member(west, ref).Held) == 2 })
		fx.checkDuration("the material", time.Since(began), 30*time.Second)
		if l := fx.member(west, ref); l.Record.Current != old {
			t.Error("the west uses the new material before its primary does")
		}
		fx.within(time.Minute, "the new material is current everywhere", func() bool {
			return fx.member(west, ref).Record.Current != old && fx.converged(ref, east, west)
		})
		fx.checkDuration("all", time.Since(began), 33*time.Second)
	})
}

// TestAdvancingTimeReleasesDelayedMessages checks that moving Region time forward sends the
// messages that the lag profile delayed until then.
func TestAdvancingTimeReleasesDelayedMessages(t *testing.T) {
	withFixture(t, quick, func(fx *fixture) {
		fx.lag(map[lagprofile.Class]time.Duration{lagprofile.Appearance: 3 * time.Hour})
		time.Sleep(time.Second)
		ref := fx.create(east)
		started := fx.regions[east].Now()
		fx.replicate(east, ref, west)
		time.Sleep(time.Minute)
		lag := fx.regions[east].relay.Lag()[1]
		if lag.To != west {
			t.Errorf("peer = %q, want %q", lag.To, west)
		}
		if lag.PendingKeys != 1 {
			t.Errorf("PendingKeys = %v, want 1", lag.PendingKeys)
		}
		if lag.DelayedKeys != 1 {
			t.Errorf("DelayedKeys = %v, want 1", lag.DelayedKeys)
		}
		if got, want := lag.NextDueMillis, started+3*time.Hour.Milliseconds(); got != want {
			t.Errorf("NextDueMillis = %v, want %v", got, want)
		}
		fx.regions[east].set(func(r *fakeRegion) { r.ahead = 3 * time.Hour })
		fx.regions[east].relay.TimeMoved()
		fx.within(time.Second, "the replica is there", func() bool { return fx.converged(ref, east, west) })
	})
}

// TestNewLeaderKeepsDelay checks that a new leader sends delayed messages when the old one would
// have.
func TestNewLeaderKeepsDelay(t *testing.T) {
	for _, changes := range []int{0, 3} {
		withFixture(t, quick, func(fx *fixture) {
			fx.updateSettings(func(s *replication.Settings) {
				p, err := lagprofile.Preset("azure-mhsm-like")
				if err != nil {
					t.Fatal(err)
				}
				p.Seed, s.Lag = 99, p
			})
			time.Sleep(time.Second)
			ref := fx.create(east)
			fx.replicate(east, ref, west)
			time.Sleep(time.Second)
			due := fx.regions[east].relay.Lag()[1].NextDueMillis
			for range changes {
				fx.regions[east].relay.Stop()
				time.Sleep(200 * time.Millisecond)
				fx.startRelay(fx.regions[east])
				time.Sleep(200 * time.Millisecond)
			}
			if again := fx.regions[east].relay.Lag()[1].NextDueMillis; again != due || due == 0 {
				t.Errorf("after %d more leaders the record leaves at %d, before at %d", changes, again, due)
			}
			fx.within(20*time.Minute, "the replica is there", func() bool { return fx.converged(ref, east, west) })
		})
	}
}

// TestFrequentChangesAreNotDelayedForever checks that a lag profile's delay runs from a key's first
// unsent change, not its latest.
func TestFrequentChangesAreNotDelayedForever(t *testing.T) {
	withFixture(t, quick, func(fx *fixture) {
		ref := fx.create(east)
		fx.replicate(east, ref, west)
		fx.within(time.Second, "converged", func() bool { return fx.converged(ref, east, west) && fx.idle() })
		fx.lag(map[lagprofile.Class]time.Duration{lagprofile.Properties: 10 * time.Second})
		before := fx.member(west, ref).Record.Version
		for i := range 12 {
			if i%2 == 0 {
				fx.rotation(east, ref, true)
			} else {
				fx.rotation(east, ref, false)
			}
			time.Sleep(time.Second)
		}
		if !before.Less(fx.member(west, ref).Record.Version) {
			t.Error("no change arrived in 12s despite a delay of 10s")
		}
	})
}

func TestPausedReplication(t *testing.T) {
	withFixture(t, quick, func(fx *fixture) {
		ref := fx.create(east)
		fx.replicate(east, ref, west, south)
		fx.within(time.Second, "converged", func() bool { return fx.converged(ref, east, west, south) && fx.idle() })
		fx.updateSettings(func(s *replication.Settings) { s.Paused = []string{west} })
		other := fx.create(east)
		fx.replicate(east, other, west, south)
		fx.rotate(west, fx.create(west))
		time.Sleep(5 * time.Minute)
		if l := fx.member(west, other); l.State != family.None {
			t.Errorf("paused west received a key: %v", l.State)
		}
		if l := fx.member(south, other); l.State != family.Enabled {
			t.Errorf("south is not paused, but its replica is %v", l.State)
		}
		if lag := fx.regions[east].relay.Lag()[1]; !lag.Paused || lag.LinkUp || lag.PendingKeys != 1 {
			t.Errorf("lag of a paused Region: %+v", lag)
		}
		for _, s := range fx.regions { // the pause must survive a leader change
			s.relay.Stop()
			fx.startRelay(s)
		}
		time.Sleep(time.Minute)
		if l := fx.member(west, other); l.State != family.None {
			t.Errorf("another leader ended the pause: %v", l.State)
		}
		fx.updateSettings(func(s *replication.Settings) { s.Paused = nil })
		fx.within(2*time.Second, "the west has caught up", func() bool { return fx.converged(other, east, west, south) })
	})
}

func (fx *fixture) rotation(region string, ref keyengine.Ref, on bool) {
	fx.t.Helper()
	if on {
		fx.do(region, keyengine.EnableKeyRotation{Request: &kmsapi.EnableKeyRotationRequest{KeyId: &ref.KeyID}})
	} else {
		fx.do(region, keyengine.DisableKeyRotation{Request: &kmsapi.DisableKeyRotationRequest{KeyId: &ref.KeyID}})
	}
}
