package node

import (
	"testing"

	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/eventlog/codec"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/canonical"
	"github.com/meridian-kms/meridian/keyengine/family"
	"github.com/meridian-kms/meridian/region/api/audit"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/storage/statedb"
)

// TestEventsOf checks the audit events derived from a log record that has one event of each type.
func TestEventsOf(t *testing.T) {
	ref := keyengine.Ref{Account: "111122223333", KeyID: "mrk-1234abcd12ab34cd56ef1234567890ab"}
	current, next := family.MaterialID{1}, family.MaterialID{2}
	rotated := family.Record{Current: next, Materials: []family.Material{{ID: current, Type: family.OnDemand}, {ID: next, Type: family.Automatic}}}
	byCaller := family.Record{Current: current, Materials: rotated.Materials}
	const local = "arn:aws:kms:eu-west-1:111122223333:key/"
	due := keyengine.RunDue{}.Operation()
	table := []struct {
		operation string
		event     family.Event
		want      string // name, key, rotation type and error code; empty if not audited
	}{
		{"ReceiveRecord", family.ReplicaCreated{}, "CreateKey " + local + "  "},
		{"ReceiveRecord", family.ReplicaRefused{Reason: "LimitExceededException: too many"}, "CreateKey " + local + "  LimitExceededException"},
		{"ReceiveRecord", family.RecordAccepted{Record: family.Record{Primary: "us-east-1"}}, ""},
		{"ReceiveStatus", family.StatusReceived{}, "SynchronizeMultiRegionKey " + local + "  "},
		{"ReceiveStatus", family.StatusReceived{Status: family.Status{State: family.Deleted}}, ""},
		{"ReceiveStatus", family.StatusReceived{LocalChange: true}, ""},
		{"ReceiveRecord", family.PrimaryTaken{}, ""},
		{"ReceiveRecord", family.Frozen{Attempt: 1}, "UpdatePrimaryRegion " + local + "  "},
		{"ReceiveRecord", family.HandoffRefused{Attempt: 1, Reason: "AccessDeniedException: no"}, "UpdatePrimaryRegion " + local + "  AccessDeniedException"},
		{"ReceiveRecord", family.HandoffRefused{Attempt: 1, Reason: "Disabled"}, "UpdatePrimaryRegion " + local + "  KMSInvalidStateException"},
		{due, family.RotationActivated{Record: rotated}, "RotateKey " + local + " AUTOMATIC "},
		{"RotateKeyOnDemand", family.RotationActivated{Record: byCaller}, "RotateKey " + local + " ON_DEMAND "},
		{due, family.KeyDeleted{}, "DeleteKey " + local + "  "},
		{due, family.MaterialErased{Materials: []family.MaterialID{current}}, "DeleteExpiredKeyMaterial " + local + "  "},
		{"DeleteImportedKeyMaterial", family.MaterialErased{Materials: []family.MaterialID{current}}, ""},
		{due, family.MaterialErased{Materials: []family.MaterialID{{}}}, ""}, // ends a rotation without key material
		{"EnableKey", family.KeyEnabled{}, ""},
	}
	record := eventlog.Record{Version: eventlog.RecordVersion, Term: 3, At: 1_700_000_000_000}
	var want []string
	for _, row := range table {
		record.Commands = append(record.Commands, eventlog.Command{RequestID: "r", Operation: row.operation, Events: 1})
		record.Events = append(record.Events, codec.Encode(keyengine.FamilyEvent{Ref: ref, Event: row.event}))
		if row.want != "" {
			want = append(want, row.want)
		}
	}
	n := &auditor{config: &Config{Cluster: layout.Cluster{ID: "c"}, Region: layout.Region{Name: "eu-west-1"}}}
	stored := statedb.Stored{Seq: 7, Record: canonical.Marshal(record)}
	events := n.eventsOf(stored)
	if len(events) != len(want) {
		t.Fatalf("%d events are recorded, want %d: %+v", len(events), len(want), events)
	}
	ids := map[string]bool{}
	for i, e := range events {
		code := ""
		if e.Err != nil {
			code = e.Err.Code
		}
		key := e.Key
		key.ID = ""
		if got := e.Name + " " + key.String() + " " + e.RotationType + " " + code; got != want[i] || e.Key.ID != ref.KeyID || e.At != record.At {
			t.Errorf("got audit event %q, want %q: %+v", got, want[i], e)
		}
		ids[e.ID] = true
	}
	if len(ids) != len(events) {
		t.Errorf("%d ids for %d events", len(ids), len(events))
	}
	for i, e := range (&auditor{config: n.config}).eventsOf(stored) {
		if e.ID != events[i].ID {
			t.Errorf("another node gives %s the id %s, not %s", e.Name, e.ID, events[i].ID)
		}
	}
}

func TestRotateKeyNamesBothMaterials(t *testing.T) {
	first, second := family.MaterialID{1}, family.MaterialID{2}
	salvaged, third := family.MaterialID{3}, family.MaterialID{4}
	materials := []family.Material{{ID: first}, {ID: second, RotatedAt: 5}, {ID: salvaged}, {ID: third, RotatedAt: 9}}
	for n, previous := range map[int]family.MaterialID{2: first, 4: second} {
		var e audit.Event
		current := materials[n-1].ID
		fillRotateKey(&e, &family.Record{Current: current, Materials: materials[:n]})
		if e.PreviousMaterial != previous.String() || e.Material != current.String() {
			t.Errorf("with %d materials, the rotation is from %s to %s", n, e.PreviousMaterial, e.Material)
		}
	}
}

func TestEachExpiredMaterialHasItsOwnEvent(t *testing.T) {
	events := perMaterial(audit.Event{ID: "id"}, family.MaterialErased{Materials: []family.MaterialID{{1}, {2}}})
	if len(events) != 2 {
		t.Fatalf("events = %+v, want exactly 2", events)
	}
	if events[0].ID == events[1].ID {
		t.Errorf("both events have the ID %v, want distinct ones", events[0].ID)
	}
	if events[0].Material == events[1].Material {
		t.Errorf("both events name the material %v, want one each", events[0].Material)
	}
}
