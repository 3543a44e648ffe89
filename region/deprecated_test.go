package region

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region/forward"
	"github.com/meridian-kms/meridian/replication"
)

// minimalRelay has only the methods of Relay.
type minimalRelay struct {
	Relay
	rejection *kmsapi.Error
}

func (r minimalRelay) Precheck(context.Context, string, replication.ConsentRequest) *kmsapi.Error {
	return r.rejection
}

// extendedRelay also has the optional methods.
type extendedRelay struct {
	Relay
	linked []string
}

func (*extendedRelay) Consent(context.Context, string, replication.ConsentRequest) (bool, *kmsapi.Error) {
	return true, nil
}

func (*extendedRelay) HandoffProgress(keyengine.Ref) (int64, bool) { return 7, false }

func (r *extendedRelay) Caused(_ string, keyIDs ...string) { r.linked = keyIDs }

func TestAdaptRelayKeepsNilAndRealRelay(t *testing.T) {
	if got := adaptRelay(nil); got != nil {
		t.Errorf("adaptRelay(nil) = %T, want nil, which turns replication off", got)
	}
	relay := new(replication.Relay)
	if got := adaptRelay(relay); got != relay {
		t.Errorf("adaptRelay returned a %T, want the replication.Relay itself", got)
	}
}

func TestMinimalRelayGetsFallbacks(t *testing.T) {
	for _, rejection := range []*kmsapi.Error{nil, {Message: "denied"}} {
		r := adaptRelay(minimalRelay{rejection: rejection})
		agreed, apiErr := r.Consent(t.Context(), "eu-west-1", replication.ConsentRequest{})
		if agreed || apiErr != rejection {
			t.Errorf("Consent = %t, %v; want false, %v", agreed, apiErr, rejection)
		}
	}

	at, known := adaptRelay(minimalRelay{}).HandoffProgress(keyengine.Ref{})
	if at != 0 || !known {
		t.Errorf("HandoffProgress = %d, %t; want 0, true, which does not extend a handoff", at, known)
	}
}

func TestOptionalRelayMethodsAreUsed(t *testing.T) {
	extended := new(extendedRelay)
	r := adaptRelay(extended)

	agreed, _ := r.Consent(t.Context(), "eu-west-1", replication.ConsentRequest{})
	if !agreed {
		t.Error("Consent lost the peer's agreement")
	}
	at, known := r.HandoffProgress(keyengine.Ref{})
	if at != 7 || known {
		t.Errorf("HandoffProgress = %d, %t; want 7, false", at, known)
	}
	r.LinkTrace("parent", "key")
	if !slices.Equal(extended.linked, []string{"key"}) {
		t.Errorf("Caused got the keys %q, want only key", extended.linked)
	}
}

// minimalPeers has only the methods of Peers.
type minimalPeers struct {
	Peers
	err error
}

func (p minimalPeers) Clock(context.Context, string) (int64, error) { return 1234, p.err }

func TestAdaptPeers(t *testing.T) {
	client := new(forward.Client)
	if got := adaptPeers(client); got != client {
		t.Errorf("adaptPeers returned a %T, want the forward.Client itself", got)
	}

	got, err := adaptPeers(minimalPeers{}).Clocks(t.Context(), "node-2")
	want := forward.Clocks{Node: "node-2", Wall: time.UnixMilli(1234)}
	if err != nil || got != want {
		t.Errorf("Clocks = %+v, %v; want %+v", got, err, want)
	}

	unreachable := errors.New("unreachable")
	_, err = adaptPeers(minimalPeers{err: unreachable}).Clocks(t.Context(), "node-2")
	if !errors.Is(err, unreachable) {
		t.Errorf("Clocks returned the error %v, want %v", err, unreachable)
	}
}
