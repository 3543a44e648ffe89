package console

import (
	"encoding/json"
	"fmt"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/meridian-kms/meridian/cluster/internal/view/timeline"
	"github.com/meridian-kms/meridian/region/adminapi"
)

func TestRotationSendsKeyMaterial(t *testing.T) {
	for _, c := range []struct {
		name, origin string
		importSeq    uint64 // of the replica's MaterialImported, or 0; it stores the key record at 2
		want         []string
	}{
		{"with the key record", "AWS_KMS", 2, []string{"record 1.2 delivered", "key material delivered"}},
		{"after the key record", "AWS_KMS", 3, []string{"record 1.2 delivered", "key material delivered"}},
		{"not yet", "AWS_KMS", 0, []string{"record 1.2 delivered", "key material pending"}},
		{"imported", "EXTERNAL", 0, []string{"record 1.2 delivered"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			events := eventCache{index: newEventIndex(), merger: timeline.New("a", "b")}
			push := func(region string, seq uint64, name, version, materials string) {
				e := adminapi.Event{Region: region, Seq: seq, Index: seq + 10, Type: name, Key: "k"}
				if version != "" {
					e.Data = fmt.Appendf(nil, `{"record": {"version": %q, "writer": "a", "origin": %q, "materials": %s,
						"members": [{"region": "a"}, {"region": "b"}]}}`, version, c.origin, materials)
				}
				events.merger.Push(e)
				events.drain()
			}
			push("a", 1, "ReplicaAdded", "1.1", "[{}]")
			push("b", 1, "ReplicaCreated", "1.1", "[{}]")
			push("b", 1, "ReplicaCompleted", "", "")
			push("a", 2, "RotationStarted", "1.2", "[{}, {}]")
			rotation := events.index.events[len(events.index.events)-1]
			push("b", 2, "RecordAccepted", "1.2", "[{}, {}]")
			if c.importSeq > 0 {
				push("b", c.importSeq, "MaterialImported", "", "")
			}

			var got []string
			for _, m := range rotation.Sends {
				got = append(got, m.Name+" "+m.State)
				if m.Sent.Index != rotation.Index {
					t.Errorf("%s was sent by the Raft entry %d, want %d", m.Name, m.Sent.Index, rotation.Index)
				}
			}
			if diff := cmp.Diff(c.want, got); diff != "" {
				t.Errorf("messages of RotationStarted (-want +got):\n%s", diff)
			}
		})
	}
}

func TestKeyMaterialMessage(t *testing.T) {
	for _, c := range []struct {
		name, origin string
		later        []string // the replica's events after ReplicaCreated
		want         []string // the states of the messages with key material
	}{
		{"Creating", "AWS_KMS", nil, []string{"pending"}},
		{"Enabled", "AWS_KMS", []string{"MaterialImported", "ReplicaCompleted"}, []string{"delivered"}},
		{"in parts", "AWS_KMS", []string{"MaterialImported", "MaterialImported"}, []string{"delivered", "delivered"}},
		{"deleted first", "AWS_KMS", []string{"KeyDeleted"}, []string{"superseded"}},
		{"imported", "EXTERNAL", nil, nil},
	} {
		t.Run(c.name, func(t *testing.T) {
			record := fmt.Appendf(nil,
				`{"record": {"version": "1.1", "writer": "a", "origin": %q, "materials": [{}]}}`, c.origin)
			events := eventCache{index: newEventIndex(), merger: timeline.New("a", "b")}
			push := func(region string, seq int, name string, data json.RawMessage) {
				events.merger.Push(adminapi.Event{Region: region, Seq: uint64(seq), Type: name, Key: "k", Data: data})
			}
			push("a", 1, "ReplicaAdded", record)
			push("b", 1, "ReplicaCreated", record)
			for i, name := range c.later {
				push("b", 2+i, name, nil)
			}
			events.drain()

			var got []string
			for _, m := range events.index.events[0].Sends {
				got = append(got, m.State)
			}
			if diff := cmp.Diff(c.want, got); diff != "" {
				t.Errorf("messages of ReplicaAdded (-want +got):\n%s", diff)
			}
		})
	}
}
