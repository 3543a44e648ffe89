package region_test

import (
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/eventlog/memlog"
	"github.com/meridian-kms/meridian/keyengine/customkey"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region"
	"github.com/meridian-kms/meridian/region/peer/lease"
	"github.com/meridian-kms/meridian/region/storage/statedb"
)

func newDropInFixture(t *testing.T) *fixture {
	logger := slog.New(slog.DiscardHandler)
	return newFixtureWith(t, fixtureConfig{place: place, regions: []string{place.Region}, logger: logger, choosable: true})
}

func TestChosenIDNamesOneKey(t *testing.T) {
	for _, id := range []string{"orders", "1234abcd-12ab-34cd-56ef-1234567890ab", "mrk-1234abcd12ab34cd56ef1234567890ab"} {
		for _, multi := range []bool{false, true} {
			synctest.Test(t, func(t *testing.T) {
				fx := newDropInFixture(t)
				fx.lead(0)
				tags := []map[string]string{{"TagKey": "_custom_id_", "TagValue": id}}
				var created kmsapi.CreateKeyResponse
				fx.do(0, "CreateKey", input("Tags", tags, "MultiRegion", multi), &created)
				fx.wantError(kmsapi.AlreadyExistsException, "CreateKey", input("Tags", tags, "MultiRegion", multi))
				fx.wantError(kmsapi.AlreadyExistsException, "CreateKey", input("Tags", tags, "MultiRegion", !multi))

				var described kmsapi.DescribeKeyResponse
				fx.do(0, "DescribeKey", input("KeyId", id), &described)
				if got, want := *described.KeyMetadata.Arn, *created.KeyMetadata.Arn; got != want {
					t.Errorf("%s names %s, want %s", id, got, want)
				}

				// The token must name the stored key.
				const root = "arn:aws:iam::000000000000:root"
				var grant kmsapi.CreateGrantResponse
				fx.do(0, "CreateGrant", input("KeyId", id, "GranteePrincipal", root, "Operations", []string{"Decrypt"}), &grant)
				fx.do(0, "RetireGrant", input("GrantToken", *grant.GrantToken), nil)
			})
		}
	}
}

// An earlier release could give one chosen ID to both kinds of key.
func TestAmbiguousChosenIDIsRejected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fx := newDropInFixture(t)
		fx.lead(0)
		for _, multi := range []bool{false, true} {
			tags := []map[string]string{{"TagKey": "_custom_id_", "TagValue": customkey.ID("orders", multi)}}
			fx.do(0, "CreateKey", input("Tags", tags, "MultiRegion", multi), nil)
		}
		fx.wantError(kmsapi.NotFoundException, "ScheduleKeyDeletion", input("KeyId", "orders"))
		fx.do(0, "DescribeKey", input("KeyId", customkey.ID("orders", false)), nil)
		fx.do(0, "DescribeKey", input("KeyId", customkey.ID("orders", true)), nil)
	})
}

// A leader that is re-elected during CreateKey serves the same request again, and must see its tags again.
func TestCustomKeyIDSurvivesReelection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const id = "1234abcd-12ab-34cd-56ef-1234567890ab"
		fx := newDropInFixture(t)
		fx.lead(0)
		synctest.Wait()
		fx.group.QueueOutcomes(memlog.NewTerm)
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
			fx := newDropInFixture(t)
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
				fx := newLeasedFixture(t, func(c *region.Config) { c.Place.DropIn = true })
				fx.group.PauseApply(follower)
				fx.do(0, "CreateKey", `{"MultiRegion":true,"Tags":[{"TagKey":"_custom_id_","TagValue":"`+id+`"}]}`, nil)

				time.AfterFunc(lease.Renew/2, func() { fx.group.ResumeApply(follower) })
				fx.do(follower, "DescribeKey", input("KeyId", id), nil)
			})
		})
	}
}

// firstTermLog reports its term without the lock that memlog holds while the nodes apply a log record.
type firstTermLog struct{ eventlog.Log }

func (firstTermLog) Term() uint64 { return 1 }

// A follower can apply a CreateKey before the leader does. A client that has seen the key there can write to it.
func TestWriteFindsChosenIDThatFollowerServed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const follower, slowFollower, leader = 0, 1, 2 // in the order in which they apply a log record
		pauses := make(chan chan struct{}, 1)
		fx := newFixtureWith(t, fixtureConfig{
			place:     place,
			regions:   []string{place.Region},
			logger:    slog.New(slog.DiscardHandler),
			choosable: true,
			wrap:      func(log eventlog.Log) eventlog.Log { return firstTermLog{log} },
			applied: func(i int, _ statedb.Change) {
				if i == slowFollower && len(pauses) > 0 {
					resume := <-pauses
					<-resume
				}
			},
		})
		fx.lead(leader)
		synctest.Wait()

		resume := make(chan struct{})
		pauses <- resume
		go fx.call(leader, "CreateKey", "", `{"Tags":[{"TagKey":"_custom_id_","TagValue":"orders"}]}`)
		synctest.Wait()
		body := input("KeyId", "orders")
		if _, _, err := fx.callAt(follower, "DescribeKey", "eventual", body); err != nil {
			t.Errorf("DescribeKey failed on the follower: %v", err)
		}

		disabled := make(chan error)
		go func() {
			_, _, err := fx.call(leader, "DisableKey", "", body)
			disabled <- err
		}()
		synctest.Wait()
		close(resume)
		if err := <-disabled; err != nil {
			t.Errorf("DisableKey failed: %v", err)
		}
	})
}
