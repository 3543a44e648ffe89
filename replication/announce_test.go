package replication_test

import (
	"testing"
	"time"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/replication/membus"
)

func TestAnnouncementSparesIndependentKey(t *testing.T) {
	withFixture(t, membus.Options{}, func(fx *fixture) {
		fx.raiseAllLevels()
		ref := fx.create(east)
		fx.replicate(east, ref, west)
		fx.createIndependent(south, ref)
		time.Sleep(time.Minute)

		fx.regions[east].relay.Stop()
		fx.do(west, keyengine.ForcePromote{Ref: ref})
		time.Sleep(10 * time.Second)

		announced := false
		for _, attempt := range fx.regions[west].relay.Attempts() {
			announced = announced || attempt.To == south
		}
		if !announced {
			fx.t.Error("the promotion was not announced")
		}
		if got := fx.regions[south].family(ref).Shared.Primary; got != south {
			fx.t.Errorf("the independent key in %s now follows %s", south, got)
		}
	})
}
