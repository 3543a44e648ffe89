package view

import (
	"testing"

	"github.com/meridian-kms/meridian/eventlog/codec"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/family"
	"github.com/meridian-kms/meridian/region/adminapi"
)

func TestDueEventDescriptions(t *testing.T) {
	const key = "mrk-1234abcd12ab34cd56ef1234567890ab"
	ref := keyengine.Ref{Account: "111122223333", KeyID: key}
	event := func(e keyengine.Event) adminapi.Event {
		name, key, data, err := codec.Describe(codec.Encode(e))
		if err != nil {
			t.Fatal(err)
		}
		return adminapi.Event{Region: "us-east-1", Time: "2026-01-01T00:00:00.000Z", Type: string(name), Key: key.KeyID, Data: data}
	}
	for _, tc := range []struct {
		event keyengine.Event
		what  string // expected description; empty if the event is hidden
	}{
		{keyengine.FamilyEvent{Ref: ref, Event: family.KeyDeleted{}}, "deleted"},
		{
			keyengine.FamilyEvent{Ref: ref, Event: family.DeletionScheduled{At: 1767225600000, WindowDays: 7}},
			"last replica deleted; the primary will be deleted at 2026-01-01T00:00:00.000Z",
		},
		{keyengine.FamilyEvent{Ref: ref, Event: family.MemberGone{Region: "eu-west-1"}}, "replica in eu-west-1 gone"},
		{keyengine.FamilyEvent{Ref: ref, Event: family.RotationStarted{}}, "automatic rotation started"},
		{keyengine.FamilyEvent{Ref: ref, Event: family.RotationActivated{}}, "new key material in use"},
		{keyengine.FamilyEvent{Ref: ref, Event: family.HandoffAborted{}}, "handoff of the primary role aborted"},
		{keyengine.FamilyEvent{Ref: ref, Event: family.HandoffAborted{Reason: "too late"}}, "handoff of the primary role aborted: too late"},
		{keyengine.FamilyEvent{Ref: ref, Event: family.PrimaryTaken{}}, "became the primary"},
		{keyengine.FamilyEvent{Ref: ref, Event: family.Orphaned{}}, "Orphaned"}, // event types without a description are shown by name
		{keyengine.FamilyEvent{Ref: ref, Event: family.StatusAdvanced{}}, ""},
		{keyengine.FamilyEvent{Ref: ref, Event: family.RecordAccepted{}}, ""},
		{keyengine.MaterialsWrapped{Account: ref.Account, KeyID: key}, ""},
		{keyengine.ClockAdvanced{OffsetMillis: 1000}, ""},
		{keyengine.PeerSeen{Region: "eu-west-1", Life: 2}, ""},
	} {
		e := event(tc.event)
		f, shown := DueEventOf(e)
		if want := tc.what != ""; shown != want {
			t.Errorf("%s: shown = %t, want %t", e.Type, shown, want)
		}
		if shown {
			if f.What != tc.what {
				t.Errorf("%s: What = %q, want %q", e.Type, f.What, tc.what)
			}
			if f.Key != key {
				t.Errorf("%s: Key = %q, want %q", e.Type, f.Key, key)
			}
			if f.Region != e.Region {
				t.Errorf("%s: Region = %q, want %q", e.Type, f.Region, e.Region)
			}
			if f.Time != e.Time {
				t.Errorf("%s: Time = %v, want %v", e.Type, f.Time, e.Time)
			}
			if f.Event != e.Type {
				t.Errorf("%s: Event = %q, want %q", e.Type, f.Event, e.Type)
			}
		}
		e.RequestID = "r"
		if _, shown := DueEventOf(e); shown {
			t.Errorf("%s was caused by a request, but is shown as due", e.Type)
		}
	}
	for _, name := range bookkeepingEvents() {
		if _, shown := DueEventOf(adminapi.Event{Type: string(name), Key: key}); shown {
			t.Errorf("%s is shown", name)
		}
	}
}
