package region_test

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"testing"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region"
	"github.com/meridian-kms/meridian/replication"
)

// recordingRelay is a fake Relay that records the key IDs passed to Changed.
type recordingRelay struct {
	region.Relay
	mu   sync.Mutex
	keys []string
}

func (*recordingRelay) Start(uint64) error { return nil }
func (*recordingRelay) Stop()              {}
func (*recordingRelay) LevelRaised()       {}

func (*recordingRelay) AwaitDelivery(context.Context, string, keyengine.Ref) {}
func (*recordingRelay) HandoffProgress(keyengine.Ref) (int64, bool)          { return 0, true }
func (*recordingRelay) LinkTrace(string, ...string)                          {}

func (r *recordingRelay) Changed(_ int64, refs ...keyengine.Ref) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, ref := range refs {
		r.keys = append(r.keys, ref.KeyID)
	}
}

// Single-Region keys must not be reported to the relay, which would load and track each of them.
func TestRelaySeesOnlyMultiRegionKeys(t *testing.T) {
	h := new(recordingRelay)
	fx := newFixtureWith(t, fixtureConfig{
		place: place, regions: []string{place.Region, "eu-west-1"}, logger: slog.New(slog.DiscardHandler),
		relay: func(replication.Region) region.Relay { return h },
	})
	fx.lead(0)
	var single, multi kmsapi.CreateKeyResponse
	fx.do(0, "CreateKey", `{}`, &single)
	fx.do(0, "CreateKey", `{"MultiRegion":true}`, &multi)
	fx.do(0, "DisableKey", `{"KeyId":"`+*single.KeyMetadata.KeyId+`"}`, nil)
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.keys = slices.Compact(h.keys); !slices.Equal(h.keys, []string{*multi.KeyMetadata.KeyId}) {
		t.Errorf("relay was notified of keys %q, want only the multi-Region key", h.keys)
	}
}

// precheckRelay is a fake Relay that calls a function in place of asking the other Region.
type precheckRelay struct {
	recordingRelay
	onConsent func() *kmsapi.Error
}

func (r *precheckRelay) Precheck(context.Context, string, replication.PrecheckRequest) (bool, *kmsapi.Error) {
	return false, r.onConsent()
}

// A request's earlier attempt can commit while its retry waits for the replica Region, which then reports
// the replica that this very request has created.
func TestRetryIsNotRejectedForItsOwnReplica(t *testing.T) {
	relay := new(precheckRelay)
	fx := newFixtureWith(t, fixtureConfig{
		place: place, regions: []string{place.Region, "eu-west-1"}, logger: slog.New(slog.DiscardHandler),
		relay: func(replication.Region) region.Relay { return relay },
	})
	fx.lead(0)
	var key kmsapi.CreateKeyResponse
	fx.do(0, "CreateKey", `{"MultiRegion":true}`, &key)
	replicate := func() error {
		body := `{"ReplicaRegion":"eu-west-1","KeyId":"` + *key.KeyMetadata.KeyId + `"}`
		_, _, err := fx.call(0, "ReplicateKey", "one invocation", body)
		return err
	}
	exists := kmsapi.Errorf(kmsapi.AlreadyExistsException, "The replica exists.")
	relay.onConsent = func() *kmsapi.Error { return exists }
	if err := replicate(); !errors.Is(err, exists) {
		t.Fatalf("before any attempt committed: got %v, want the replica Region's rejection", err)
	}

	relay.onConsent = func() *kmsapi.Error {
		relay.onConsent = func() *kmsapi.Error { return nil }
		if err := replicate(); err != nil {
			t.Errorf("the earlier attempt failed: %v", err)
		}
		return exists
	}
	if err := replicate(); err != nil {
		t.Errorf("the retry of a committed request failed: %v", err)
	}
}

// Only a rejection that rests on the target's last status can be overruled, so no other may reach the target.
func TestFinalRejectionSkipsPrecheck(t *testing.T) {
	relay := &precheckRelay{onConsent: func() *kmsapi.Error {
		t.Error("the target Region got a precheck, want none")
		return nil
	}}
	fx := newFixtureWith(t, fixtureConfig{
		place: place, regions: []string{place.Region, "eu-west-1"}, logger: slog.New(slog.DiscardHandler),
		relay: func(replication.Region) region.Relay { return relay },
	})
	fx.lead(0)
	var key kmsapi.CreateKeyResponse
	fx.do(0, "CreateKey", `{"MultiRegion":true}`, &key)
	id := *key.KeyMetadata.KeyId
	fx.do(0, "DisableKey", input("KeyId", id), nil)

	fx.wantError(kmsapi.DisabledException, "ReplicateKey", input("KeyId", id, "ReplicaRegion", "eu-west-1"))
}
