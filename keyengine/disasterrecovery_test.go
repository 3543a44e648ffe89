package keyengine_test

import (
	"errors"
	"slices"
	"testing"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/family"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// TestFenceLostReplica checks that fencing a lost replica lets the primary's scheduled deletion
// proceed.
func TestFenceLostReplica(t *testing.T) {
	w, us, _, ref := replicated(t)
	w.must(t, "us-east-1", "ScheduleKeyDeletion", `{"KeyId":"$k1","PendingWindowInDays":7}`)
	if _, err := w.decide(us, "", keyengine.FenceLost{Ref: ref, Region: "eu-west-1"}); err != nil {
		t.Fatal(err)
	}
	if l, _ := us.view().Family(ref); l.State != family.PendingDeletion {
		t.Errorf("the primary is %v", l.State)
	}
	w.check(t)
}

// TestForcePromoteReplica checks that a force-promoted replica acts as the primary.
func TestForcePromoteReplica(t *testing.T) {
	w, _, eu, ref := replicated(t)
	if _, err := w.decide(eu, "", keyengine.ForcePromote{Ref: ref}); err != nil {
		t.Fatal(err)
	}
	w.must(t, "eu-west-1", "RotateKeyOnDemand", `{"KeyId":"$k1"}`)
	if l, _ := eu.view().Family(ref); l.Record.Primary != "eu-west-1" || !l.Record.Pending.IsZero() {
		t.Errorf("primary %s, pending %v", l.Record.Primary, l.Record.Pending)
	}
	w.check(t)
}

func TestInvalidOperatorCommands(t *testing.T) {
	w, us, eu, ref := replicated(t)
	unknown := keyengine.Ref{Account: account, KeyID: "mrk-00000000000000000000000000000009"}
	for _, c := range []struct {
		at      *testRegion
		command keyengine.Command
		want    string
	}{
		{us, keyengine.FenceLost{Ref: ref, Region: "nowhere"}, kmsapi.ValidationException},
		{us, keyengine.FenceLost{Ref: ref, Region: "ap-southeast-2"}, kmsapi.KMSInvalidStateException},
		{eu, keyengine.FenceLost{Ref: ref, Region: "us-east-1"}, kmsapi.KMSInvalidStateException},
		{us, keyengine.ForcePromote{Ref: unknown}, kmsapi.KMSInvalidStateException},
		{us, keyengine.ForcePromote{}, kmsapi.ValidationException},
	} {
		if _, err := w.decide(c.at, "", c.command); codeOf(err) != c.want {
			t.Errorf("%+v: %v, want %s", c.command, err, c.want)
		}
	}
	w.check(t)
}

// TestReplicaRegions checks that ReplicateKey accepts only Regions in Facts.Regions.
func TestReplicaRegions(t *testing.T) {
	w := newFixture("us-east-1")
	w.must(t, "us-east-1", "CreateKey", `{"MultiRegion":true}`)
	id := w.names["$k1"]
	for region, want := range map[string]string{
		"eu-west-1":  "",
		"eu-north-1": kmsapi.ValidationException,
		"cn-north-1": kmsapi.ValidationException,
		"no-Region":  kmsapi.ValidationException,
	} {
		f := w.facts(account)
		f.Regions = []string{"us-east-1", "eu-west-1"}
		in := &kmsapi.ReplicateKeyRequest{KeyId: &id, ReplicaRegion: &region}
		_, err := keyengine.Decide(w.byRegion["us-east-1"].view(), f, keyengine.ReplicateKey{Request: in})
		if codeOf(err) != want {
			t.Errorf("%s: %v, want %q", region, err, want)
		}
	}
}

// A Region that the backup marks as lost may have rejoined since.
func TestRecoveryWaitsForFencedRegion(t *testing.T) {
	w, us, _, ref := replicated(t)
	w.cluster = []string{"us-east-1", "eu-west-1"}
	fence := keyengine.FenceLost{Ref: ref, Region: "eu-west-1"}
	for _, c := range []keyengine.Command{fence, keyengine.BeginLife{Life: 2}} {
		if _, err := w.decide(us, "", c); err != nil {
			t.Fatal(err)
		}
	}
	if wait := us.view().RecoveryWait(); wait == nil || !slices.Contains(wait.Awaited, fence.Region) {
		t.Fatalf("the recovery waits for %v, want %s too", wait, fence.Region)
	}

	_, err := w.decide(us, "", fence)
	if apiErr, ok := errors.AsType[*kmsapi.Error](err); !ok || apiErr.Code != kmsapi.ConflictException {
		t.Errorf("a fence without AcceptDataLoss returned %v, want ConflictException", err)
	}
	for _, region := range us.view().RecoveryWait().Awaited {
		if _, err := w.decide(us, "", keyengine.FenceLost{Ref: ref, Region: region, AcceptDataLoss: true}); err != nil {
			t.Fatal(err)
		}
	}
	if l, _ := us.view().Family(ref); l.Suspended || l.Record.Version.GenBy != "us-east-1" {
		t.Errorf("after the fences, the key is at %v and suspended: %v", l.Record.Version, l.Suspended)
	}
	w.check(t)
}
