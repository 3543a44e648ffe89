//go:build browser

package browser

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/internal/endpoint"
	"github.com/meridian-kms/meridian/cluster/study/console"
	"github.com/meridian-kms/meridian/cluster/study/scenario"
	"github.com/meridian-kms/meridian/cluster/study/scenario/live"
)

// TestHistoryListsActionsOnce uses the actions that both the event log and the history of faults record.
func TestHistoryListsActionsOnce(t *testing.T) {
	s, err := scenario.Parse("test", `title test
regions us-east-1 eu-west-1
in us-east-1 CreateKey MultiRegion=true
save $k = KeyMetadata.KeyId
in us-east-1 ReplicateKey KeyId=$k ReplicaRegion=eu-west-1
wait until converged
clock advance 1m
force-promote $k in eu-west-1 by force
partition us-east-1 eu-west-1`)
	if err != nil {
		t.Fatal(err)
	}
	w, err := live.InProcess(t.Context(), live.Options{Regions: s.Regions, Console: console.New})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = w.Close() })
	if report := scenario.Run(t.Context(), s, w, t.Output(), scenario.Options{}); report.Verdict != scenario.Passed {
		t.Fatalf("verdict = %s (%s), want passed", report.Verdict, report.Reason)
	}

	p := open(t, w.Address()+"/_meridian/#/overview", 1280, 900)
	p.waitText(".history", "becomes the primary by force")
	p.waitText(".history", "is partitioned")
	history := value[string](p, `state.lines.map((l) => l.says).join('\n')`)
	for _, word := range []string{"force", "clock"} {
		if n := strings.Count(history, word); n != 1 {
			t.Errorf("%q occurs %d times, want once:\n%s", word, n, history)
		}
	}
}

// TestTimelineEndsAtItsEdge shows a key whose last event is long before a fault.
func TestTimelineEndsAtItsEdge(t *testing.T) {
	address := startServer(t, "serve")
	p := inspector{open(t, address+"/_meridian/#/overview", 1280, 900)}
	p.createKey()
	control(t, address, `POST /clock/advance {"by": "1m"}`)
	control(t, address, `POST /faults {"kind": "partition", "a": "us-east-1", "b": "eu-west-1"}`)
	control(t, address, `POST /heal {}`)
	p.waitText(".history", "is healed")
	p.waitText("#sentence", "All Regions are in sync.")

	p.click(".keys .name a")
	p.waitText("#key-says", "in sync")
	if width := value[int](p.page, "document.documentElement.scrollWidth"); width > 1280 {
		t.Errorf("the page is %d pixels wide, want at most 1280", width)
	}
}

func TestHistoryFollowsNewLeader(t *testing.T) {
	address, _ := startBinary(t, "up", []string{"us-east-1"}, 3)
	p := inspector{open(t, address+"/_meridian/#/overview", 1280, 900)}
	// The request goes to the leader itself, because the gateway can keep using a paused node after the election.
	showsNewKey := func() {
		endpoint := value[string](p.page, "state.status.regions.map((r) => r.nodes.find((n) => n.name === r.leader))[0].endpoint")
		key := createKeyAt(t, endpoint)
		p.until("History has the new key", fmt.Sprintf("state.lines.some((l) => l.key === %q)", key))
	}
	p.until("a node leads", "state.status?.regions[0].leader")
	showsNewKey()

	for _, fault := range []string{
		`POST /faults {"kind": "partition", "a": %q, "b": "us-east-1"}`,
		`POST /nodes/pause {"nodes": [%q]}`,
	} {
		const leader = "state.status.regions[0].leader"
		p.until("all nodes are ready", leader+" && state.status.regions[0].nodes.every((n) => n.ready)")
		old := value[string](p.page, leader)
		control(t, address, fmt.Sprintf(fault, old))
		p.until("another node leads", fmt.Sprintf("%s && %[1]s !== %q", leader, old))
		showsNewKey()
		control(t, address, `POST /heal {"all": true}`)
	}
}

// createKeyAt creates a key in the first Region through the endpoint at url, and returns its ID.
func createKeyAt(t *testing.T, url string) string {
	t.Helper()
	addr := strings.TrimPrefix(url, "http://")
	request, err := client.NewSignedRequest(t.Context(), addr, east, "CreateKey", []byte("{}"), endpoint.DevelopmentKey(""))
	if err != nil {
		t.Fatal(err)
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()

	var body struct {
		KeyMetadata struct{ KeyID string }
		Message     string
	}
	if err := json.NewDecoder(response.Body).Decode(&body); err != nil {
		t.Fatal(err)
	}
	if response.StatusCode != http.StatusOK {
		t.Fatalf("CreateKey at %s: %s: %s", url, response.Status, body.Message)
	}
	return body.KeyMetadata.KeyID
}

func TestHistoryReportsThatItStartsOver(t *testing.T) {
	w, err := live.InProcess(t.Context(), live.Options{Regions: []string{"us-east-1"}, Console: console.New})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = w.Close() })
	p := inspector{open(t, w.Address()+"/_meridian/#/overview", 1280, 900)}
	p.createKey()
	p.waitText(".history", "CreateKey")
	if value[bool](p.page, "state.startedOver") {
		t.Error("History has started over without a reset")
	}
	control(t, w.Address(), "POST /reset")
	p.waitText(".history", "has started over")
}
