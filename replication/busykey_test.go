package replication_test

import (
	"testing"
	"time"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/family"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/replication"
	"github.com/meridian-kms/meridian/replication/lagprofile"
)

// busyLag is longer than the intervals of anti-entropy and of resending, which both discard acknowledgments.
const busyLag = 100 * time.Second

type delays = map[lagprofile.Class]time.Duration

// replicated returns a key with its primary in east and a replica in west, once nothing is pending.
func (fx *fixture) replicated() keyengine.Ref {
	fx.t.Helper()
	ref := fx.create(east)
	fx.replicate(east, ref, west)
	fx.within(time.Minute, "converged", func() bool { return fx.converged(ref, east, west) && fx.idle() })
	return ref
}

// changeRecord changes the key record of the primary in region.
func (fx *fixture) changeRecord(region string, ref keyengine.Ref) {
	fx.t.Helper()
	days := int32(90 + fx.regions[region].logged())
	request := kmsapi.EnableKeyRotationRequest{KeyId: &ref.KeyID, RotationPeriodInDays: &days}
	fx.do(region, keyengine.EnableKeyRotation{Request: &request})
}

// changeStatus changes the status of the replica in region.
func (fx *fixture) changeStatus(region string, ref keyengine.Ref) {
	fx.t.Helper()
	if fx.member(region, ref).State == family.Enabled {
		fx.do(region, keyengine.DisableKey{Request: &kmsapi.DisableKeyRequest{KeyId: &ref.KeyID}})
	} else {
		fx.do(region, keyengine.EnableKey{Request: &kmsapi.EnableKeyRequest{KeyId: &ref.KeyID}})
	}
}

// checkArrival calls change once a second, and checks that arrived becomes true when the delay want has passed.
func (fx *fixture) checkArrival(what string, want time.Duration, change func(), arrived func() bool) {
	fx.t.Helper()
	began := time.Now()
	for !arrived() {
		if time.Since(began) > want {
			fx.t.Fatalf("%s has not arrived after %v, want %v\n%s", what, time.Since(began), want, fx.describe())
		}
		change()
		time.Sleep(time.Second)
	}
	if took := time.Since(began); took < want-time.Second {
		fx.t.Errorf("%s arrived after %v, want %v", what, took, want)
	}
}

func TestBusyKeyReachesReplica(t *testing.T) {
	withFixture(t, quick, func(fx *fixture) {
		ref := fx.replicated()
		fx.lag(delays{lagprofile.Properties: busyLag})
		for range 2 {
			before := fx.member(west, ref).Record.Version
			fx.checkArrival("the record", busyLag, func() { fx.changeRecord(east, ref) }, func() bool {
				return fx.member(west, ref).Record.Version != before
			})
			got, newest := fx.member(west, ref).Record.Version, fx.member(east, ref).Record.Version
			if got.Seq < newest.Seq-1 {
				fx.t.Errorf("the replica got record %v, but the newest is %v", got, newest)
			}
		}
	})
}

func TestBusyKeyGetsNewReplica(t *testing.T) {
	for name, lag := range map[string]delays{
		"appearance": {lagprofile.Appearance: busyLag},
		"creation":   {lagprofile.Creation: busyLag},
		"both":       {lagprofile.Appearance: busyLag / 2, lagprofile.Creation: busyLag},
		// The records are sent after 70 and 140 seconds.
		"creation and properties": {lagprofile.Creation: busyLag, lagprofile.Properties: 70 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			withFixture(t, quick, func(fx *fixture) {
				ref := fx.replicated()
				fx.lag(lag)
				fx.changeRecord(east, ref)
				time.Sleep(5 * time.Second)
				fx.replicate(east, ref, south)
				fx.checkArrival("the replica", busyLag, func() { fx.changeRecord(east, ref) }, func() bool {
					return fx.member(south, ref).State == family.Enabled
				})
			})
		})
	}
}

func TestBusyReplicaReportsStatus(t *testing.T) {
	for name, prepare := range map[string]func(*fixture){
		"same leader": func(*fixture) {},
		"new leader": func(fx *fixture) {
			fx.regions[west].relay.Stop()
			fx.startRelay(fx.regions[west])
		},
	} {
		t.Run(name, func(t *testing.T) {
			withFixture(t, quick, func(fx *fixture) {
				ref := fx.replicated()
				fx.lag(delays{lagprofile.Status: busyLag})
				reported := func() uint64 { return fx.member(east, ref).Statuses[0].SV }
				for range 2 {
					fx.changeStatus(west, ref)
					time.Sleep(2 * busyLag) // a delay must not run from this change, which is then acknowledged
					prepare(fx)
					before := reported()
					fx.checkArrival("the status", busyLag, func() { fx.changeStatus(west, ref) }, func() bool {
						return reported() != before
					})
				}
			})
		})
	}
}

// A new primary has no status of the old one, and announces itself to a replica that it does not know.
func TestBusyKeyReportsPromotion(t *testing.T) {
	for _, region := range []string{east, south} {
		t.Run(region, func(t *testing.T) {
			withFixture(t, quick, func(fx *fixture) {
				ref := fx.replicated()
				fx.lag(delays{lagprofile.Properties: time.Hour})
				fx.replicate(east, ref, south)
				time.Sleep(10 * time.Second)

				fx.lag(delays{lagprofile.Properties: time.Hour, lagprofile.Primary: busyLag})
				fx.do(west, keyengine.ForcePromote{Ref: ref})
				if region == south { // the old primary must not forward the record
					fx.regions[east].relay.Stop()
				}
				fx.checkArrival("the promotion", busyLag, func() { fx.changeRecord(west, ref) }, func() bool {
					return fx.member(region, ref).Record.Primary == west
				})
			})
		})
	}
}

// The replica's status names a record that is long past. The delay of the material runs from the change after that.
func TestLateStatusDoesNotRestartDelay(t *testing.T) {
	withFixture(t, quick, func(fx *fixture) {
		ref := fx.replicated()
		fx.lag(delays{lagprofile.Status: busyLag / 2, lagprofile.Material: busyLag})
		fx.changeRecord(east, ref)
		time.Sleep(time.Second / 2)
		fx.rotate(east, ref)
		fx.checkArrival("the material", busyLag, func() { fx.changeRecord(east, ref) }, func() bool {
			return len(fx.member(west, ref).Held) == 2
		})
	})
}

// The old primary acknowledges each key record, but its status arrives much later.
func TestChangesAreDelayedBeforeFirstStatus(t *testing.T) {
	for name, prepare := range map[string]func(*fixture, keyengine.Ref){
		"same leader": func(*fixture, keyengine.Ref) {},
		"new leader": func(fx *fixture, ref keyengine.Ref) {
			fx.regions[west].relay.Stop()
			fx.changeRecord(west, ref) // as far as this node knows, another leader sends this record
			time.Sleep(2 * busyLag)
			fx.changeRecord(west, ref)
			fx.startRelay(fx.regions[west])
		},
	} {
		t.Run(name, func(t *testing.T) {
			withFixture(t, quick, func(fx *fixture) {
				ref := fx.replicated()
				fx.updateSettings(func(s *replication.Settings) {
					s.Lag = s.Lag.With(lagprofile.Link{}, false, lagprofile.Primary, lagprofile.Fixed(busyLag))
					s.Lag = s.Lag.With(lagprofile.Link{}, false, lagprofile.Properties, lagprofile.Fixed(busyLag))
					toWest := lagprofile.Link{From: east, To: west}
					s.Lag = s.Lag.With(toWest, false, lagprofile.Status, lagprofile.Fixed(time.Hour))
				})
				fx.handOff(east, ref, west)
				fx.within(4*busyLag, "the handoff is complete", func() bool {
					return fx.member(east, ref).Record.Writer == west
				})

				for range 2 {
					time.Sleep(2 * busyLag)
					prepare(fx, ref)
					before := fx.member(east, ref).Record.Version
					fx.checkArrival("the record", busyLag, func() { fx.changeRecord(west, ref) }, func() bool {
						return fx.member(east, ref).Record.Version != before
					})
				}
			})
		})
	}
}
