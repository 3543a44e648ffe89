package region_test

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region"
	"github.com/meridian-kms/meridian/region/api/httpserver"
)

// slotSpy is a context that records when its fair-queue slot is first released.
type slotSpy struct {
	context.Context
	key        any // the context key that httpserver looks up
	releasedAt atomic.Pointer[time.Time]
}

func newSlotSpy(ctx context.Context) *slotSpy {
	spy := &slotSpy{Context: ctx}
	httpserver.ReleaseSlot(spy) // captures the key
	return spy
}

func (s *slotSpy) Value(key any) any {
	if s.key == nil {
		s.key = key
	} else if key == s.key {
		s.releasedAt.CompareAndSwap(nil, new(time.Now()))
	}
	return s.Context.Value(key)
}

// TestWaitingRequestReleasesSlot checks that a request releases its fair-queue slot before each kind
// of wait, and that requests served from local state keep it.
func TestWaitingRequestReleasesSlot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fx, backend := newStoreFixture(t)
		backend.set(func() { backend.secret = "" }) // accept any credential
		var created kmsapi.CreateKeyResponse
		fx.do(0, "CreateKey", `{}`, &created)
		key := *created.KeyMetadata.KeyId
		externalKey, hsm := fx.externalKey(fx.store(xksStore), "key-1"), fx.store(hsmStore)
		_, last, err := fx.call(1, "ListKeys", "", `{}`)
		if err != nil {
			t.Fatal(err)
		}
		ahead, err := region.ParseSession(last.ResponseHeader(region.HeaderSession))
		if err != nil {
			t.Fatal(err)
		}
		ahead.Seq += 1000
		time.Sleep(10 * time.Millisecond) // exceed the staleness bound used below

		// send reports whether a request to a follower released its slot.
		send := func(operation, level, session, body string) bool {
			ctx, start := newSlotSpy(t.Context()), time.Now()
			_, err := fx.dispatch(ctx, 1, operation, &kmsapi.Call{
				RequestID: "r", Caller: last.Caller, Consistency: level, Session: session,
				Raw: kmsapi.Raw{Header: map[string][]string{"X-Operation": {operation}, "X-Level": {level}}, Body: []byte(body)},
			})
			if err != nil {
				t.Errorf("%s at %q: %v", operation, level, err)
			}
			at := ctx.releasedAt.Load()
			if at != nil && at.After(start) {
				t.Errorf("%s at %q held its slot while waiting for %v", operation, level, at.Sub(start))
			}
			return at != nil
		}
		for _, tt := range []struct {
			name, operation, level, session, body string
			want                                  bool
		}{
			{"local read", "ListKeys", "eventual", "", `{}`, false},
			{"local cryptography", "Encrypt", "eventual", "", input("KeyId", key, "Plaintext", "AA=="), false},
			{"catch-up", "ListKeys", "bounded=1", "", `{}`, true},
			{"read barrier without a lease", "ListKeys", "", "", `{}`, true},
			{"strong read", "ListKeys", "strong", "", `{}`, true},
			{"write", "CreateKey", "", "", `{}`, true},
			{"session token ahead", "ListKeys", "eventual", ahead.String(), `{}`, true},
			{"key pair generation", "GenerateDataKeyPair", "eventual", "", input("KeyId", key, "KeyPairSpec", "RSA_2048"), true},
			{"external key store", "Encrypt", "eventual", "", input("KeyId", externalKey, "Plaintext", "AA=="), true},
			{"HSM random bytes", "GenerateRandom", "eventual", "", `{"NumberOfBytes":8,"CustomKeyStoreId":"` + hsm + `"}`, true},
		} {
			if got := send(tt.operation, tt.level, tt.session, tt.body); got != tt.want {
				t.Errorf("%s: slot released = %v, want %v", tt.name, got, tt.want)
			}
		}
		forwarded := false
		for range 20 {
			forwarded = send("ListKeys", "flapping=1", "", `{}`) || forwarded
		}
		if !forwarded {
			t.Error("no flapping read released its slot")
		}
	})
}
