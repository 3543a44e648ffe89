package console

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/internal/view/timeline"
	"github.com/meridian-kms/meridian/cluster/operate/controlapi"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/peer/fault"
	"github.com/meridian-kms/meridian/replication"
)

func TestInspectorRequiresConsoleAccess(t *testing.T) {
	h, c := newConsole(t)
	if err := os.WriteFile(c.Dir.IdentityFile(), []byte("developmentKeys: false"), 0o600); err != nil {
		t.Fatal(err)
	}
	code, err := controlapi.IssueAccessCode(c.Dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, route := range [][2]string{
		{"GET", "regions"},
		{"GET", "nodes"},
		{"GET", "logs"},
		{"GET", "events"},
		{"GET", "record"},
		{"GET", "sequence"},
		{"GET", "messages"},
		{"GET", "keys"},
		{"GET", "key"},
		{"GET", "key-ids"},
		{"POST", "slow-motion"},
		{"DELETE", "slow-motion"},
		{"GET", "requests"},
		{"GET", "audit"},
		{"GET", "rules"},
		{"POST", "rules"},
		{"DELETE", "rules/r1"},
	} {
		path := inspectPath + "/api/" + route[1]
		if w := serve(h, request(route[0], host, path, "")); w.Code != http.StatusForbidden {
			t.Errorf("%v without the console header: %d %s", route, w.Code, w.Body)
		}
		if w := serve(h, request(route[0], host, path, "", CSRFHeader, "1")); w.Code != http.StatusUnauthorized {
			t.Errorf("%v without the access code: %d %s", route, w.Code, w.Body)
		}
	}
	if w := serve(h, request("GET", host, inspectPath+"/api/nodes", "", CSRFHeader, code)); w.Code != http.StatusOK {
		t.Errorf("with the access code: %d %s", w.Code, w.Body)
	}
}

func TestInspectorRejectsInvalidQueries(t *testing.T) {
	h, _ := newConsole(t)
	for _, route := range []string{
		"events?page=0", "events?page=99999999999", "events?region=mars-1",
		"record?region=us-east-1", "record?seq=1", "key?key=x", "events?cause=us-east-1/x",
	} {
		if w := serve(h, request("GET", host, inspectPath+"/api/"+route, "", CSRFHeader, "1")); w.Code != http.StatusBadRequest {
			t.Errorf("%s: response = %d %s, want 400", route, w.Code, w.Body)
		}
	}
}

func TestInspectorReportsUnreadableLogs(t *testing.T) {
	h, _ := newConsole(t)
	w := serve(h, request("GET", host, inspectPath+"/api/events", "", CSRFHeader, "1"))
	var list struct{ Gaps []string }
	if err := json.Unmarshal(w.Body.Bytes(), &list); err != nil || len(list.Gaps) != 2 {
		t.Errorf("want one gap per stopped Region, got %d %s", w.Code, w.Body)
	}
}

func TestListPage(t *testing.T) {
	for page, want := range []int{pageSize, 1, 0} {
		list := newListPage[int](page)
		for i := range pageSize + 1 {
			list.add(i)
		}
		if len(list.Rows) != want || list.Total != pageSize+1 || want > 0 && list.Rows[0] != page*pageSize {
			t.Errorf("page %d: %+v", page, list)
		}
	}
}

func TestMessagesOfAHandoff(t *testing.T) {
	events := eventCache{index: newEventIndex(), merger: timeline.New("a", "b")}
	log := func(region string, seq uint64, event, data string) {
		events.merger.Push(adminapi.Event{Region: region, Seq: seq, Type: event, Key: "k", Data: json.RawMessage(data)})
		events.drain()
	}
	record := func(version, writer, primary string) string {
		return fmt.Sprintf(`{"record": {"version": %q, "writer": %q, "primary": %q, "handoff": {"to": "b"},
			"members": [{"region": "a"}, {"region": "b"}, {"region": "c"}]}}`, version, writer, primary)
	}
	log("a", 1, "HandoffBegun", record("1.1", "a", "a"))
	log("a", 2, "HandoffAborted", record("1.2", "a", "a"))
	log("a", 3, "HandoffBegun", record("1.3", "a", "a"))
	log("b", 1, "RecordAccepted", record("1.3", "a", "a"))
	log("b", 1, "Frozen", `{}`)
	log("b", 1, "StatusAdvanced", `{"sv": 3}`)
	log("a", 4, "PrimaryRelinquished", record("2.0", "a", "b"))
	log("a", 4, "StatusAdvanced", `{"sv": 1}`)
	log("b", 2, "RecordAccepted", record("2.0", "a", "b"))
	log("b", 2, "PrimaryTaken", record("2.1", "b", "b"))

	var got []string
	for _, m := range events.index.messages {
		if m.Handoff != "" {
			got = append(got, fmt.Sprintf("%s>%s %s %s", m.From, m.To, m.Kind, m.Handoff))
		}
	}
	want := []string{"a>b record proposal", "b>a status consent", "a>b record offer", "b>a record completion"}
	if !slices.Equal(got, want) {
		t.Errorf("messages:\n got %q\nwant %q", got, want)
	}
}

func TestMessageStates(t *testing.T) {
	x, merger := newEventIndex(), timeline.New("a", "b")
	seq := uint64(0)
	log := func(region, event, data string) {
		seq++
		merger.Push(adminapi.Event{Region: region, Seq: seq, Type: event, Key: "k", Data: json.RawMessage(data)})
		e, ok := merger.Next(timeline.WaitCauses)
		if !ok {
			t.Fatalf("%s has no cause", event)
		}
		x.add(e)
	}
	record := func(version string) string {
		return fmt.Sprintf(`{"record": {"version": %q, "writer": "a", "primary": "a", "members": [{"region": "a"}, {"region": "b"}, {"region": "c", "gone": true}]}}`, version)
	}
	log("a", "ReplicaAdded", record("1.1"))
	log("a", "RotationStarted", record("1.2"))
	log("b", "ReplicaCreated", record("1.2"))
	log("b", "StatusAdvanced", `{"sv": 1}`)
	log("a", "RotationActivated", record("1.3"))

	links := linkStates{Links: view.Lags{{From: "a", To: "b", PendingKeys: 1}, {From: "b", To: "a", LinkUp: true}}}
	var got []string
	for _, m := range x.messages {
		m = links.resolve(*m)
		got = append(got, fmt.Sprintf("%s>%s %s %s (%s)", m.From, m.To, m.Name, m.State, m.Reason))
	}
	want := []string{
		"a>b record 1.1 superseded (replaced by record 1.2)",
		"a>b record 1.2 delivered ()",
		"b>a status 1 superseded (no longer queued, and changed nothing in a)",
		"a>b record 1.3 pending (the link is down; the sender retries)",
	}
	if !slices.Equal(got, want) {
		t.Errorf("messages:\n got %q\nwant %q", got, want)
	}
}

func TestFailedAttemptsAreListedAsDropped(t *testing.T) {
	sentAt := func(millis int64) *eventRef { return &eventRef{Time: adminapi.Time(millis)} }
	attempt := func(millis int64, name, subject string, result replication.AttemptResult) adminapi.Attempt {
		return adminapi.Attempt{From: "a", Subject: subject, Attempt: replication.Attempt{SentMillis: millis, To: "b", KeyID: "k", Name: name, Result: result}}
	}
	messages := []*message{
		{From: "a", To: "b", Key: "k", Name: "record 1.1", State: messageDelivered, Sent: sentAt(10)},
		{From: "a", To: "b", Key: "k", Name: "record 1.2", State: messagePending, Sent: sentAt(30)},
	}
	attempts := []adminapi.Attempt{
		attempt(20, "record 1.1", "par", replication.AttemptAcknowledged),
		attempt(15, "record 1.1", "rec", replication.AttemptUnreachable),
		attempt(10, "record 1.1", "rec", replication.AttemptNoResponse),
		attempt(5, "record 1.0", "rec", replication.AttemptRejected),
	}
	var got []string
	for _, m := range withAttempts(messages, attempts, &linkStates{}) {
		got = append(got, fmt.Sprintf("%s %s on %q, attempt %d, %d failures", m.Name, m.State, m.Subject, m.Attempt, m.Failures))
	}
	want := []string{
		`record 1.2 pending on "", attempt 0, 0 failures`,
		`record 1.1 dropped on "rec", attempt 2, 0 failures`,
		`record 1.1 dropped on "rec", attempt 1, 0 failures`,
		`record 1.1 delivered on "par", attempt 0, 2 failures`,
		`record 1.0 dropped on "rec", attempt 1, 0 failures`,
	}
	if !slices.Equal(got, want) {
		t.Errorf("messages:\n got %q\nwant %q", got, want)
	}
}

func TestMarkPartitions(t *testing.T) {
	for want, rule := range map[string]fault.Rule{
		"true [a/2 a/3], false [a/1], false [a/1]":  {Kind: fault.Partition, A: "a/1", B: "a"},
		"false [a/2 a/3], false [a/1], false [a/1]": {Kind: fault.Partition, A: "a/1", B: "a", OneWay: true},
		"false [], false [a/3], false [a/2]":        {Kind: fault.Partition, A: "a/2", B: "a/3"},
		"false [], false [], false []":              {Kind: fault.Partition, A: "a", B: "b"},
	} {
		group := raftGroup{Nodes: []raftNode{{Name: "a/1"}, {Name: "a/2"}, {Name: "a/3"}}}
		group.markPartitions([]fault.Rule{rule})
		var marks []string
		for _, n := range group.Nodes {
			marks = append(marks, fmt.Sprint(n.Isolated, n.PartitionedFrom))
		}
		if got := strings.Join(marks, ", "); got != want {
			t.Errorf("%s: got %s, want %s", rule, got, want)
		}
	}
}
