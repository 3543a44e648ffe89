package region_test

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/family"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region"
	"github.com/meridian-kms/meridian/replication"
	"github.com/meridian-kms/meridian/replication/relay"
)

// agreeingRelay is a fake Relay whose peer agrees to every precheck.
type agreeingRelay struct {
	recordingRelay
	onConsent func(replication.PrecheckRequest)
}

func (r *agreeingRelay) Precheck(_ context.Context, _ string, p replication.PrecheckRequest) (bool, *kmsapi.Error) {
	r.onConsent(p)
	return true, nil
}

func (*agreeingRelay) Lag() []relay.Lag { return nil }

func TestPrecheckNamesKey(t *testing.T) {
	var got replication.PrecheckRequest
	peer := &agreeingRelay{onConsent: func(r replication.PrecheckRequest) { got = r }}
	fx := newFixtureWith(t, fixtureConfig{
		place: place, regions: []string{place.Region, "eu-west-1"}, logger: slog.New(slog.DiscardHandler),
		relay: func(replication.Region) region.Relay { return peer },
	})
	fx.lead(0)
	var created kmsapi.CreateKeyResponse
	fx.do(0, "CreateKey", `{"MultiRegion":true}`, &created)
	key := created.KeyMetadata
	fx.do(0, "ReplicateKey", input("KeyId", *key.KeyId, "ReplicaRegion", "eu-west-1"), nil)

	if got.Partition != place.Partition || got.Account != *key.AWSAccountId || got.KeyID != *key.KeyId {
		t.Errorf("the precheck %+v does not name the key %s", got, *key.Arn)
	}
}

// A replica that shows Enabled can be promoted, at whichever point of the request its status reaches the primary.
func TestStatusArrivesDuringTrialRun(t *testing.T) {
	arrived := true
	for read := 1; arrived; read++ {
		synctest.Test(t, func(t *testing.T) { arrived = promoteWithStatusAtRead(t, read) })
		if read == 1 && !arrived {
			t.Fatal("the request did not read the key before its precheck")
		}
	}
}

// promoteWithStatusAtRead calls UpdatePrimaryRegion, and applies the replica's first status just before the primary
// reads the key for the nth time. It reports whether there were that many reads before the precheck.
func promoteWithStatusAtRead(t *testing.T, n int) (arrived bool) {
	var beforeRead func(row string)
	var primary replication.Region
	peer := &agreeingRelay{onConsent: func(replication.PrecheckRequest) { beforeRead = nil }}
	fx := newFixtureWith(t, fixtureConfig{
		place: place, regions: []string{place.Region, "eu-west-1"}, logger: slog.New(slog.DiscardHandler),
		relay: func(r replication.Region) region.Relay {
			if primary == nil {
				primary = r
			}
			return peer
		},
		reads: func(i int, s region.Store) region.Store {
			return hookedStore{s, func(row string) {
				if i == 0 && strings.HasPrefix(row, "k/") && beforeRead != nil {
					beforeRead(row)
				}
			}}
		},
	})
	fx.lead(0)
	var key kmsapi.CreateKeyResponse
	fx.do(0, "CreateKey", `{"MultiRegion":true}`, &key)
	ref := keyengine.Ref{Account: *key.KeyMetadata.AWSAccountId, KeyID: *key.KeyMetadata.KeyId}
	fx.do(0, "ReplicateKey", input("KeyId", ref.KeyID, "ReplicaRegion", "eu-west-1"), nil)

	status := family.Status{From: "eu-west-1", SV: 1, State: family.Enabled, Complete: true}
	primary.View(func(v *keyengine.View) {
		local, _ := v.Family(ref)
		status.Applied, status.Held = local.Record.Version, local.Held
		for _, m := range local.Record.Members {
			if m.Region == status.From {
				status.Inc = m.Inc
			}
		}
	})

	synctest.Wait()
	fx.nodes[0].OnApply(nil, nil, 0, true) // empties the row cache
	beforeRead = func(row string) {
		fx.nodes[0].OnApply([][]byte{[]byte(row)}, nil, 0, false) // keeps the row out of it
		n--
		if n > 0 {
			return
		}
		beforeRead, arrived = nil, true
		if err := primary.Propose(t.Context(), keyengine.ReceiveStatus{Ref: ref, Status: status}, nil); err != nil {
			t.Errorf("apply the status: %v", err)
		}
	}
	fx.do(0, "UpdatePrimaryRegion", input("KeyId", ref.KeyID, "PrimaryRegion", "eu-west-1"), nil)
	return arrived
}
