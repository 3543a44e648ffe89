package integration_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/faults/eventual"
	"github.com/meridian-kms/meridian/cluster/internal/faults/rules"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/operate/seed"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/keyengine/primitive/builtin"
	"github.com/meridian-kms/meridian/region/api/stale"
)

func (f *staleFixture) advance(d time.Duration) {
	f.t.Helper()
	kmstest.OK(f.t, f.AdvanceClock(f.t.Context(), d, func(view.DueEvent) error { return nil }))
}

// neverStale checks that neither a rule nor eventual consistency changes a request's error code.
func (f *staleFixture) neverStale(code string, r staleRequest) {
	f.t.Helper()
	f.only(rules.Rule{})
	f.want(code, r)
	f.gateway.Rules().Clear()
	kmstest.OK(f.t, f.gateway.EventualConsistency().Set(eventual.Settings{Window: stale.MaxAge}))
	for range 10 {
		f.want(code, r)
	}
	f.gateway.EventualConsistency().Reset()
}

func TestStaleReadsKeepCiphertextsValid(t *testing.T) {
	sizetest.Slow(t)
	synctest.Test(t, func(t *testing.T) {
		f := newStaleFixture(t, operate.Options{StaleReads: allowStale, Regions: []string{staleEast, staleWest}}, nil)
		single := f.createKey("{}")
		multi := f.want("", staleReq("CreateKey", `{"MultiRegion":true}`)).field("KeyId")
		f.want("", staleReq("ReplicateKey", `{"KeyId":%q,"ReplicaRegion":%q}`, multi, staleWest))
		time.Sleep(10 * time.Second)
		f.advance(stale.MaxAge) // from now on, only the rotations can be hidden
		for key, regions := range map[string][]string{single: {staleEast}, multi: {staleEast, staleWest}} {
			f.want("", aboutKey("RotateKeyOnDemand", key))
			time.Sleep(10 * time.Second)
			blob := f.want("", encryptWith(key)).field("CiphertextBlob")
			for _, region := range regions {
				f.neverStale("", staleReq("Decrypt", `{"CiphertextBlob":%q}`, blob).in(region))
				f.neverStale("", staleReq("ReEncrypt", `{"CiphertextBlob":%q,"DestinationKeyId":%q}`, blob, key).in(region))
			}
			f.only(rules.Rule{})
			if !f.want("", aboutKey("ListKeyRotations", key)).stale {
				t.Error("the rotation is out of reach, so the test shows nothing")
			}
			f.gateway.Rules().Clear()
		}
	})
}

func TestStaleReadsNeverHideADestruction(t *testing.T) {
	const key, day = "00000000-0000-4000-8000-000000000001", 24 * time.Hour
	t.Run("key without material", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			f := newStaleFixture(t, operate.Options{StaleReads: allowStale}, nil)
			empty := f.createKey(`{"Origin":"EXTERNAL"}`)
			f.want("", staleReq("ScheduleKeyDeletion", `{"KeyId":%q,"PendingWindowInDays":7}`, empty))
			f.advance(7*day + time.Second)
			f.neverStale("NotFoundException", aboutKey("DescribeKey", empty))
		})
	})
	t.Run("behind an alias", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			f := newStaleFixture(t, operate.Options{StaleReads: allowStale}, nil)
			file, err := seed.Parse(fmt.Appendf(nil, "keys: [{keyId: %s, aliases: [alias/a], origin: EXTERNAL, material: %s}]",
				key, strings.Repeat("ab", 32)), builtin.Set())
			kmstest.OK(t, err)
			kmstest.OK(t, file.AssignRegions([]string{staleEast}))
			_, err = file.Apply(t.Context(), f.Client())
			kmstest.OK(t, err)
			other := f.createKey("{}")
			f.want("", staleReq("DeleteAlias", `{"AliasName":"alias/a"}`))
			f.want("", aboutKey("DeleteImportedKeyMaterial", key))
			f.neverStale("NotFoundException", aboutKey("DescribeKey", "alias/a")) // not the key as Enabled

			f.only(rules.Rule{After: "CreateKey"}) // other keys can still be stale
			f.want("NotFoundException", aboutKey("DescribeKey", other))
		})
	})
}

func TestDescribeKeySettlesOnlyItsKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newStaleFixture(t, operate.Options{StaleReads: allowStale, Regions: []string{staleEast, staleWest}}, nil)
		var keys [2]string
		for i := range keys {
			keys[i] = f.want("", staleReq("CreateKey", `{"MultiRegion":true}`)).field("KeyId")
			f.want("", staleReq("ReplicateKey", `{"KeyId":%q,"ReplicaRegion":%q}`, keys[i], staleWest))
			time.Sleep(10 * time.Second)
		}
		f.want("", aboutKey("DescribeKey", keys[1]).in(staleWest))
		f.only(rules.Rule{After: "ReplicateKey"})
		f.want("", encryptWith(keys[1]).in(staleWest))
		f.want("KMSInvalidStateException", encryptWith(keys[0]).in(staleWest))
	})
}
