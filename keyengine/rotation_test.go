package keyengine_test

import (
	"slices"
	"testing"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/family"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

func TestRotationNeedsKeyMaterial(t *testing.T) {
	w := newFixture("us-east-1")
	w.must(t, "us-east-1", "CreateKey", `{}`)
	request := &kmsapi.RotateKeyOnDemandRequest{KeyId: new(w.names["$k1"])}

	d, err := w.decide(w.byRegion["us-east-1"], account, keyengine.RotateKeyOnDemand{Request: request})
	if codeOf(err) != kmsapi.KMSInternalException {
		t.Errorf("Decide returned the events %v and the error %v, want KMSInternalException", d.Events, err)
	}
}

// startEmptyRotation applies the event with which releases up to 1.9.0 could start a rotation without key material.
func startEmptyRotation(region *testRegion, ref keyengine.Ref) {
	member, _ := region.view().Family(ref)
	r := member.Record
	r.Version.Seq++
	r.PendingAt = start
	r.Materials = append(slices.Clone(r.Materials), family.Material{Number: 2, CreatedAt: start, Type: family.OnDemand})
	keyengine.Evolve(region.rows, region.place, keyengine.FamilyEvent{Ref: ref, Event: family.RotationStarted{Record: r}})
}

// startAutomaticRotation applies the event with which those releases then started the next automatic rotation.
func startAutomaticRotation(region *testRegion, ref keyengine.Ref, id family.MaterialID) {
	member, _ := region.view().Family(ref)
	r := member.Record
	r.Version.Seq++
	r.Pending = id
	r.Materials = append(slices.Clone(r.Materials), family.Material{ID: id, Number: 3, Type: family.Automatic})
	keyengine.Evolve(region.rows, region.place, keyengine.FamilyEvent{Ref: ref, Event: family.RotationStarted{Record: r}})
}

func TestRotatingAgainRepairsEmptyRotation(t *testing.T) {
	for name, automatic := range map[string]bool{"alone": false, "with an automatic rotation": true} {
		t.Run(name, func(t *testing.T) {
			w := newFixture("us-east-1", "eu-west-1")
			primary := w.byRegion["us-east-1"]
			w.must(t, "us-east-1", "CreateKey", `{"MultiRegion":true}`)
			w.must(t, "us-east-1", "ReplicateKey", `{"KeyId":"$k1","ReplicaRegion":"eu-west-1"}`)
			w.converge(t)
			ref := keyengine.Ref{Account: account, KeyID: w.names["$k1"]}
			startEmptyRotation(primary, ref)
			if automatic {
				startAutomaticRotation(primary, ref, w.newMaterial(primary).ID)
			}

			w.must(t, "us-east-1", "RotateKeyOnDemand", `{"KeyId":"$k1"}`)
			if member, _ := primary.view().Family(ref); member.Record.PendingAt == 0 {
				t.Error("the rotation in progress has no start date")
			}
			w.converge(t)

			for region, s := range w.byRegion {
				member, _ := s.view().Family(ref)
				if got, want := member.Record.Current.String(), w.names["$m2"]; got != want {
					t.Errorf("%s has the current material %s, want %s", region, got, want)
				}
				if len(member.Held) != 2 || len(member.Record.Materials) != 2 {
					t.Errorf("%s holds %v and lists %v, want two materials", region, member.Held, member.Record.Materials)
				}
			}
		})
	}
}

func TestAnyChangeEndsEmptyRotation(t *testing.T) {
	w := newFixture("us-east-1")
	s := w.byRegion["us-east-1"]
	w.must(t, "us-east-1", "CreateKey", `{}`)
	ref := keyengine.Ref{Account: account, KeyID: w.names["$k1"]}
	startEmptyRotation(s, ref)

	w.must(t, "us-east-1", "DisableKey", `{"KeyId":"$k1"}`)
	member, _ := s.view().Family(ref)
	if member.Record.RotatingOnDemand() || member.Record.PendingAt != 0 {
		t.Errorf("the key is still rotating: %+v", member.Record)
	}
	if missing := s.view().Unstored(member.Held); len(missing) > 0 {
		t.Errorf("the key still refers to the missing material %v", missing)
	}
}

// A recovering key takes no command, so a rotation must not claim to have repaired it.
func TestRecoveringKeyRejectsRepair(t *testing.T) {
	w := newFixture("us-east-1")
	s := w.byRegion["us-east-1"]
	w.must(t, "us-east-1", "CreateKey", `{"MultiRegion":true}`)
	ref := keyengine.Ref{Account: account, KeyID: w.names["$k1"]}
	startEmptyRotation(s, ref)
	suspended := family.FamilySuspended{Awaits: []string{"eu-west-1"}}
	keyengine.Evolve(s.rows, s.place, keyengine.FamilyEvent{Ref: ref, Event: suspended})

	_, _, err := w.call(s, account, "RotateKeyOnDemand", `{"KeyId":"`+ref.KeyID+`"}`)
	if codeOf(err) != kmsapi.KMSInvalidStateException {
		t.Errorf("RotateKeyOnDemand returned the error %v, want KMSInvalidStateException", err)
	}
}

// The key record of a recovering or halted key may be stale, so it cannot show that a request needs no change.
func TestStaleKeyRejectsRotationRequests(t *testing.T) {
	conditions := map[string]family.Event{
		"recovering": family.FamilySuspended{Awaits: []string{"eu-west-1"}},
		"halted":     family.AlarmRaised{Reason: "a record in this Region's name that it did not write"},
	}
	for name, condition := range conditions {
		for _, op := range []string{"EnableKeyRotation", "DisableKeyRotation", "RotateKeyOnDemand"} {
			t.Run(name+"/"+op, func(t *testing.T) {
				w := newFixture("us-east-1", "eu-west-1")
				s := w.byRegion["us-east-1"]
				w.must(t, "us-east-1", "CreateKey", `{"MultiRegion":true}`)
				w.must(t, "us-east-1", "ReplicateKey", `{"KeyId":"$k1","ReplicaRegion":"eu-west-1"}`)
				w.must(t, "us-east-1", op, `{"KeyId":"$k1"}`)
				ref := keyengine.Ref{Account: account, KeyID: w.names["$k1"]}
				keyengine.Evolve(s.rows, s.place, keyengine.FamilyEvent{Ref: ref, Event: condition})

				_, _, err := w.call(s, account, op, `{"KeyId":"`+ref.KeyID+`"}`)
				if codeOf(err) != kmsapi.KMSInvalidStateException {
					t.Errorf("the repeated request returned the error %v, want KMSInvalidStateException", err)
				}
			})
		}
	}
}

// A recovery with no Region to wait for ends with the next command, which must first repair the key.
func TestResumingKeyAcceptsRepair(t *testing.T) {
	w := newFixture("us-east-1")
	s := w.byRegion["us-east-1"]
	w.must(t, "us-east-1", "CreateKey", `{"MultiRegion":true}`)
	ref := keyengine.Ref{Account: account, KeyID: w.names["$k1"]}
	startEmptyRotation(s, ref)
	keyengine.Evolve(s.rows, s.place, keyengine.FamilyEvent{Ref: ref, Event: family.FamilySuspended{}})

	w.must(t, "us-east-1", "RotateKeyOnDemand", `{"KeyId":"$k1"}`)
	member, _ := s.view().Family(ref)
	if got, want := member.Record.Current.String(), w.names["$m2"]; got != want {
		t.Errorf("the key has the current material %s, want %s", got, want)
	}
}
