package replication_test

import (
	"testing"
	"time"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/replication/relay"
)

// A message can wait to be sent while its Region begins a new life.
func TestRequestKeepsItsLife(t *testing.T) {
	withFixture(t, reliable, func(fx *fixture) {
		ref := fx.create(east)
		fx.do(east, keyengine.BeginLife{Life: 2})
		time.Sleep(time.Minute)
		for life, want := range map[uint64]relay.Code{1: relay.Rejected, 2: relay.OK} {
			m := &relay.Message{From: east, To: west, Life: life, Ref: ref, Body: relay.RecoveryQuery{}}
			resp, err := fx.regions[east].relay.RoundTrip(fx.t.Context(), m)
			if err != nil || resp.Code != want {
				fx.t.Errorf("a message of life %d got %+v, %v", life, resp, err)
			}
		}
	})
}

func TestResponseOfEarlierLifeIsWithheld(t *testing.T) {
	withFixture(t, reliable, func(fx *fixture) {
		time.Sleep(time.Second)
		target := fx.regions[west]
		target.set(func(r *fakeRegion) {
			r.precheckErr = kmsapi.Errorf(kmsapi.AccessDeniedException, "decided in life 1")
			r.afterPrecheck = func() { r.life, r.precheckErr = 2, nil }
		})
		if _, denial := fx.regions[east].relay.Precheck(fx.t.Context(), west, precheckOf(fx.create(east))); denial != nil {
			fx.t.Errorf("the response of life 2 was %v", denial)
		}
	})
}

// Regions that have not been in contact must not take their first replica for one that a recovery has lost.
func TestReplicaAfterPrecheckIsNotTakenForLost(t *testing.T) {
	withFixture(t, reliable, func(fx *fixture) {
		time.Sleep(time.Second)
		fx.do(west, keyengine.BeginLife{Life: 2})
		ref := fx.create(east)
		if accepted, denial := fx.regions[east].relay.Precheck(fx.t.Context(), west, precheckOf(ref)); !accepted {
			fx.t.Fatalf("the precheck has no agreement: %v", denial)
		}
		fx.replicate(east, ref, west)
		fx.within(10*time.Second, "the replica is enabled", func() bool { return fx.converged(ref, east, west) })
	})
}
