package plain

import (
	"encoding/json"
	"os"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/cluster/internal/view/logevent"
	"github.com/meridian-kms/meridian/cluster/internal/view/timeline"
	"github.com/meridian-kms/meridian/region/adminapi"
)

func TestEveryEventTypeHasAHeading(t *testing.T) {
	files, err := os.ReadDir("../../../../eventlog/codec/testdata/events") // such as 001-KeyCreated.v1.txt
	if err != nil || len(files) == 0 {
		t.Fatalf("no golden events: %v", err)
	}
	for _, file := range files {
		name, _, _ := strings.Cut(file.Name()[len("001-"):], ".")
		if (observableHeadings[logevent.Type(name)] == "") == (internalHeadings[logevent.Type(name)] == "") {
			t.Errorf("%s must be in either observableHeadings or internalHeadings", name)
		}
	}
}

// command returns a command of Region b that has one event.
func command(operation, event, data string) []timeline.Entry {
	e := adminapi.Event{Region: "b", Key: "k", Operation: operation, Type: event, Data: json.RawMessage(data)}
	return []timeline.Entry{{Event: e}}
}

func TestHeading(t *testing.T) {
	for _, c := range []struct{ operation, event, data, want string }{
		{"DeleteAlias", "AliasDeleted", `{"name":"orders"}`, "DeleteAlias alias/orders"},
		{"UpdatePrimaryRegion", "HandoffBegun", `{"record":{"handoff":{"to":"a"}}}`, "UpdatePrimaryRegion to a"},
		{"UpdatePrimaryRegion", "HandoffBegun", `unreadable`, "UpdatePrimaryRegion"},
		{"RunDue", "HandoffAborted", `{"reason":"time-out"}`, "UpdatePrimaryRegion is rolled back (time-out)"},
		{"FinishCreate", "ReplicaCompleted", `{"state":"PendingImport"}`, "replica is PendingImport"},
		{"ReceiveRecord", "RecordAccepted", `{"record":{}}`, "shared properties are synchronized"},
		{"", "ReplicaAdded", `{"region":"a"}`, "lists the replica in a"}, // from a node of an earlier release
		{"Future", "FromALaterRelease", `{}`, "FromALaterRelease"},
	} {
		_, got, observable := new(Narrator).Heading(command(c.operation, c.event, c.data))
		if got != c.want || !observable {
			t.Errorf("%s: got %q, observable %v; want %q", c.event, got, observable, c.want)
		}
	}
}

func TestHeadingComparesKeyRecords(t *testing.T) {
	const unobservable = "receives an update"
	for _, c := range []struct{ before, after, want string }{
		{`"version":"1.1"`, `"version":"1.2"`, unobservable},
		{`"version":"1.1"`, `unreadable`, "shared properties are synchronized"},
		{`"primary":"a"`, `"primary":"b"`, unobservable}, // PrimaryTaken reports it
		{`"primary":"a"`, `"primary":"c"`, "learns that c is the primary"},
		{`"members":[{"region":"a"}]`, `"members":[{"region":"a"},{"region":"b"},{"region":"c"}]`, "lists the replica in c"},
		{`"members":[{"region":"c"}]`, `"members":[{"region":"c","gone":true}]`, "no longer lists the key in c"},
		{`"members":[]`, `"members":[{"region":"c","gone":true}]`, unobservable},
		{`"materials":[]`, `"materials":[{"id":"1"}]`, "learns of new key material"},
		{`"materials":[{"id":"1"}]`, `"materials":[]`, "list of key materials changes"},
		{`"current":"1"`, `"current":"2"`, "new key material is current"},
		{`"rotation":{}`, `"rotation":{"enabled":true,"periodDays":90}`, "key rotates every 90 days"},
		{`"rotation":{"enabled":true}`, `"rotation":{}`, "automatic rotation is disabled"},
	} {
		var n Narrator
		n.Heading(command("ReceiveRecord", "ReplicaCreated", `{"record":{"multi":true,`+c.before+`}}`))
		_, got, observable := n.Heading(command("ReceiveRecord", "RecordAccepted", `{"record":{"multi":true,`+c.after+`}}`))
		if got != c.want || observable != (c.want != unobservable) {
			t.Errorf("%s to %s: got %q, observable %v; want %q", c.before, c.after, got, observable, c.want)
		}
	}
}
