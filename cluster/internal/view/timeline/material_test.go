package timeline

import (
	"encoding/json"
	"fmt"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/meridian-kms/meridian/region/adminapi"
)

func TestKeyMaterialHasASender(t *testing.T) {
	event := func(region string, seq uint64, name, version string) adminapi.Event {
		data := "{}"
		if version != "" {
			data = fmt.Sprintf(`{"record": {"version": %q, "writer": "a"}}`, version)
		}
		return adminapi.Event{Region: region, Seq: seq, Type: name, Key: "k", Data: json.RawMessage(data)}
	}
	events := []adminapi.Event{
		// A new replica gets its material after a further key record.
		event("a", 1, "ReplicaAdded", "1.1"),
		event("b", 1, "ReplicaCreated", "1.1"),
		event("a", 2, "ReplicaReported", "1.2"),
		event("b", 2, "RecordAccepted", "1.2"),
		event("b", 3, "MaterialImported", ""),
		event("b", 3, "ReplicaCompleted", ""),
		// One commit stores a key record and its material, and needs only the record's arrow.
		event("a", 3, "RotationStarted", "1.3"),
		event("b", 4, "RecordAccepted", "1.3"),
		event("b", 4, "MaterialImported", ""),
		// The material of a rotation is late.
		event("a", 4, "RotationStarted", "1.4"),
		event("b", 5, "RecordAccepted", "1.4"),
		event("b", 6, "MaterialImported", ""),
		// A recovering primary gets material back, and its log does not say from whom.
		event("a", 5, "MaterialImported", ""),
	}
	got := map[string]*Origin{}
	for _, e := range merge(t, events, []string{"a", "b"}) {
		if e.Type == "MaterialImported" {
			got[fmt.Sprint(e.Region, e.Seq)] = e.From
		}
	}
	want := map[string]*Origin{
		"b3": {Region: "a", Message: "key material", Seq: 1},
		"b4": nil,
		"b6": {Region: "a", Message: "key material", Seq: 4},
		"a5": nil,
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("senders (-want +got):\n%s", diff)
	}
}
