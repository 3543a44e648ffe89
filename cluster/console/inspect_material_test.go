package console

import (
	"encoding/json"
	"fmt"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/meridian-kms/meridian/cluster/view/timeline"
	"github.com/meridian-kms/meridian/region/control"
)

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
				events.merger.Push(control.Event{Region: region, Seq: uint64(seq), Type: name, Key: "k", Data: data})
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
