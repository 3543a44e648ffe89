package region_test

import (
	"log/slog"
	"testing"
	"testing/synctest"

	"github.com/meridian-kms/meridian/eventlog/memlog"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// A leader that is re-elected during CreateKey serves the same request again, and must see its tags again.
func TestCustomKeyIDSurvivesReelection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const id = "1234abcd-12ab-34cd-56ef-1234567890ab"
		fx := newFixtureWith(t, fixtureConfig{
			place:     place,
			regions:   []string{place.Region},
			logger:    slog.New(slog.DiscardHandler),
			choosable: true,
		})
		fx.lead(0)
		synctest.Wait()
		fx.group.Next(memlog.NewTerm)
		var key kmsapi.CreateKeyResponse
		fx.do(0, "CreateKey", `{"Tags":[{"TagKey":"_custom_id_","TagValue":"`+id+`"}]}`, &key)
		if got := *key.KeyMetadata.KeyId; got != id {
			t.Errorf("the key has the ID %s, want %s", got, id)
		}
	})
}
