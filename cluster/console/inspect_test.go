package console

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"slices"
	"testing"

	"github.com/meridian-kms/meridian/cluster/view"
	"github.com/meridian-kms/meridian/cluster/view/timeline"
	"github.com/meridian-kms/meridian/region/control"
)

func TestInspectorRequiresConsoleAccess(t *testing.T) {
	h, c := newConsole(t)
	if err := os.WriteFile(c.Dir.IdentityFile(), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	code, err := Code(c.Dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, route := range [][2]string{
		{"GET", "regions"},
		{"GET", "nodes"},
		{"GET", "events"},
		{"GET", "record"},
		{"GET", "messages"},
		{"GET", "keys"},
		{"GET", "key"},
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
		if w := serve(h, request(route[0], host, path, "", Header, "1")); w.Code != http.StatusUnauthorized {
			t.Errorf("%v without the access code: %d %s", route, w.Code, w.Body)
		}
	}
	if w := serve(h, request("GET", host, inspectPath+"/api/nodes", "", Header, code)); w.Code != http.StatusOK {
		t.Errorf("with the access code: %d %s", w.Code, w.Body)
	}
}

func TestInspectorRejectsInvalidQueries(t *testing.T) {
	h, _ := newConsole(t)
	for _, route := range []string{
		"events?page=0", "events?page=99999999999", "events?region=mars-1", "events?key=alias/orders", "record?region=us-east-1", "record?seq=1", "key?key=x",
	} {
		if w := serve(h, request("GET", host, inspectPath+"/api/"+route, "", Header, "1")); w.Code != http.StatusBadRequest {
			t.Errorf("%s: %d %s", route, w.Code, w.Body)
		}
	}
}

func TestInspectorReportsUnreadableLogs(t *testing.T) {
	h, _ := newConsole(t)
	w := serve(h, request("GET", host, inspectPath+"/api/events", "", Header, "1"))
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

func TestMessageStates(t *testing.T) {
	x, merger := newEventIndex(), timeline.New("a", "b")
	seq := uint64(0)
	log := func(region, event, data string) {
		seq++
		merger.Push(control.Event{Region: region, Seq: seq, Type: event, Key: "k", Data: json.RawMessage(data)})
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
		"a>b record 1.1 dropped (superseded by record 1.2)",
		"a>b record 1.2 delivered ()",
		"b>a status 1 dropped (no longer queued, and changed nothing in a)",
		"a>b record 1.3 pending (the link is down; the sender retries)",
	}
	if !slices.Equal(got, want) {
		t.Errorf("messages:\n got %q\nwant %q", got, want)
	}
}
