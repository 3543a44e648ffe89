package region_test

import (
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/eventlog/memlog"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region"
	"github.com/meridian-kms/meridian/region/lease"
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

func TestFlociTagChoosesKeyID(t *testing.T) {
	const (
		id, other  = "1234abcd-12ab-34cd-56ef-1234567890ab", "9999abcd-12ab-34cd-56ef-1234567890ab"
		localStack = `{"TagKey":"_custom_id_","TagValue":"` + id + `"}`
		overridden = `{"TagKey":"floci:override-id","TagValue":"` + other + `"}`
	)
	for _, tags := range []string{
		`{"TagKey":"floci:override-id","TagValue":"` + id + `"}`, localStack + "," + overridden, overridden + "," + localStack,
	} {
		synctest.Test(t, func(t *testing.T) {
			fx := newFixtureWith(t, fixtureConfig{
				place:     place,
				regions:   []string{place.Region},
				logger:    slog.New(slog.DiscardHandler),
				choosable: true,
			})
			fx.lead(0)
			synctest.Wait()
			fx.do(0, "CreateKey", `{"Tags":[`+tags+`]}`, new(kmsapi.CreateKeyResponse))
			var kept kmsapi.ListResourceTagsResponse
			fx.do(0, "ListResourceTags", `{"KeyId":"`+id+`"}`, &kept)
			if len(kept.Tags) != 0 {
				t.Errorf("%s: the key has %d tags, want none", tags, len(kept.Tags))
			}
		})
	}
}

// A follower that lags cannot derive the ID of a new key until it has caught up.
func TestLaggingFollowerFindsChosenID(t *testing.T) {
	const uuid = "1234abcd-12ab-34cd-56ef-1234567890ab" // a multi-Region key gets another ID
	for _, id := range []string{"orders", uuid} {
		t.Run(id, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				const follower = 2
				fx := newLeasedFixture(t, func(c *region.Config) { c.Choosable = true })
				fx.group.Hold(follower)
				fx.do(0, "CreateKey", `{"MultiRegion":true,"Tags":[{"TagKey":"_custom_id_","TagValue":"`+id+`"}]}`, nil)

				time.AfterFunc(lease.Renew/2, func() { fx.group.Release(follower) })
				fx.do(follower, "DescribeKey", input("KeyId", id), nil)
			})
		})
	}
}
