package replication_test

import (
	"testing"
	"time"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/replication/membus"
)

func TestAnnouncementSparesIndependentKey(t *testing.T) {
	withFixture(t, membus.Options{}, func(fx *fixture) {
		for region := range fx.regions {
			fx.do(region, keyengine.RaiseLevel{Level: keyengine.FeatureLevel})
		}
		ref := fx.create(east)
		fx.replicate(east, ref, west)
		material, secrets := fx.regions[south].material(fx.t, ref)
		request := &kmsapi.CreateKeyRequest{MultiRegion: new(true)}
		fx.do(south, keyengine.CreateKey{Request: request, KeyID: ref.KeyID, Material: material}, secrets...)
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
