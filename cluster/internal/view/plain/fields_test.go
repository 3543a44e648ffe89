package plain

import (
	"testing"

	"github.com/meridian-kms/meridian/cluster/internal/testkit"
	"github.com/meridian-kms/meridian/eventlog/codec"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/family"
)

// A replica logs every change of a shared property as RecordAccepted. If the heading ignores a field, the change
// appears as "receives an update", and `events --brief` omits it.
func TestReplicaHeadingUsesEveryField(t *testing.T) {
	accept := func(n *Narrator, r *family.Record) string {
		name, _, data, err := codec.Describe(codec.Encode(keyengine.FamilyEvent{
			Ref:   keyengine.Ref{Account: "111122223333", KeyID: "mrk-1234abcd12ab34cd56ef1234567890ab"},
			Event: family.RecordAccepted{Record: *r},
		}))
		if err != nil {
			t.Fatal(err)
		}
		_, heading, _ := n.Heading(command("ReceiveRecord", name, string(data)))
		return heading
	}
	prepare := func(r *family.Record) {
		r.Multi = true
		r.Rotation.Enabled = true
	}
	var unchanged *family.Record // the first sample
	view := func(r *family.Record) any {
		if unchanged == nil {
			unchanged = r
		}
		var n Narrator
		accept(&n, unchanged)
		return accept(&n, r)
	}

	const (
		fixed    = "never changes"
		protocol = "a detail of the replication protocol"
		rotation = "a detail of a rotation, whose heading names the new material or settings"
	)
	testkit.CheckFieldsAreUsed(t, prepare, view, map[string]string{
		"Account":             fixed,
		"KeyID":               fixed,
		"Multi":               fixed,
		"Origin":              fixed,
		"Partition":           fixed,
		"Spec":                fixed,
		"Usage":               fixed,
		"Materials.CreatedAt": fixed,
		"Materials.Number":    fixed,
		"Attempt":             protocol,
		"Confirmed":           protocol,
		"Ended":               protocol,
		"Handoff":             protocol,
		"Members.Fenced":      protocol,
		"Members.Inc":         protocol,
		"Members.Init":        protocol,
		"Members.Life":        protocol,
		"PendingSince":        protocol,
		"Version":             protocol,
		"Writer":              protocol,
		"Materials.RotatedAt": rotation,
		"Materials.Type":      rotation,
		"Pending":             rotation,
		"PendingAt":           rotation,
		"RotateAt":            rotation,
		"Rotation.NextAt":     rotation,
	})
	if t.Failed() {
		t.Log("to use a field, add it to logevent.Record, and compare it in recordChanges")
	}
}
