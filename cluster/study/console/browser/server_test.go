//go:build browser

package browser

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/cluster/test/clustertest"
	"github.com/meridian-kms/meridian/region/layout"
)

// startServer runs `meridian serve` or `meridian up` with two Regions and those in more, and returns its URL.
func startServer(t *testing.T, command string, more ...string) string {
	t.Helper()
	address, _ := startBinary(t, command, append([]string{east, west}, more...), 1, "--allow-stale-reads")
	return address
}

// startBinary runs `meridian serve` or `meridian up`, and returns its URL and data directory.
func startBinary(t *testing.T, command string, regions []string, nodes int, flags ...string) (string, layout.Dir) {
	t.Helper()
	binary := os.Getenv("MERIDIAN_BINARY")
	if binary == "" {
		t.Skip("MERIDIAN_BINARY is not set: run `make browser`")
	}
	data := filepath.Join(t.TempDir(), "data")
	port := strconv.Itoa(clustertest.FreePort(t, len(regions), nodes))
	meridian := func(args ...string) {
		if out, err := exec.Command(binary, append(args, "--data", data)...).CombinedOutput(); err != nil {
			t.Fatalf("meridian %s: %v\n%s", args[0], err, out)
		}
	}
	t.Cleanup(func() { meridian("down") })
	args := append([]string{command, "--detach", "--port", port, "--regions", strings.Join(regions, ",")}, flags...)
	if command == "up" {
		args = append(args, "--nodes", strconv.Itoa(nodes))
	}
	meridian(args...)
	return "http://127.0.0.1:" + port, layout.Dir(data)
}

// control sends "METHOD PATH BODY" to the control API, and returns the response body.
func control(t *testing.T, address, request string) []byte {
	t.Helper()
	method, rest, _ := strings.Cut(request, " ")
	path, body, _ := strings.Cut(rest, " ")
	r, err := http.NewRequestWithContext(t.Context(), method, address+"/_meridian/v1"+path, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	r.Header.Set("Content-Type", "application/json")
	response, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err != nil || response.StatusCode >= http.StatusMultipleChoices {
		t.Fatalf("%s: response = %s %s, %v; want a 2xx status", request, response.Status, text, err)
	}
	return text
}

func TestServe(t *testing.T) { testServer(t, "serve") }

func TestUp(t *testing.T) { testServer(t, "up") }

// testServer checks the first view, every other view and every kind of fault on the real binary.
func testServer(t *testing.T, command string) {
	address := startServer(t, command)
	p := inspector{open(t, address+"/_meridian/", 1440, 900)}
	unused, used := "Lessons", "Requests"
	if command == "up" {
		unused, used = "Raft", "Raft"
	}
	p.waitText(currentTab, unused)
	p.follow("nav", "Lessons", "All Regions are in sync.")
	p.waitText(".shelf", "Follow one ReplicateKey")
	p.waitText("#sentence", "All Regions are in sync.")

	p.load(address + "/_meridian/")
	p.waitText(currentTab, unused) // the console's own polling is not a client's request
	key := p.createKey()
	p.kms("ReplicateKey", map[string]any{"KeyId": key, "ReplicaRegion": west}, nil)
	p.load(address + "/_meridian/console/inspect#/key?key=" + key)
	p.waitRegion(west, "Enabled")
	p.load(address + "/_meridian/")
	p.waitText(currentTab, used)

	control(t, address, `POST /rules {"effect": "throttle", "operation": "Sign"}`)
	for _, view := range []struct{ tab, heading, text string }{
		{"Overview", "A fault rule", "throttle rule"},
		{"Requests", "Requests", "ReplicateKey"},
		{"Keys", "Keys", key},
		{"Replication", "Replication messages", "delivered"},
		{"Raft", "Raft nodes", "leader"},
		{"Event log", "Event log", "replica is Enabled"},
		{"Lessons", "A fault rule", "Follow one ReplicateKey"},
		{"Editor", "Scenario editor", "Race example"},
	} {
		p.follow("nav", view.tab, view.heading)
		p.waitText(currentTab, view.tab)
		p.waitText("#page", view.text)
		p.audit(view.tab)
	}
	p.follow("nav", "Requests", "Requests")
	p.waitText("#banner", "A fault rule (throttle)")
	p.submit("#banner button")
	p.until("the banner is gone", `!document.getElementById('banner')`)

	p.follow("nav", "Overview", "All Regions are in sync.")
	p.everyFault(address, command)
}

const currentTab = "nav [aria-current]"

// everyFault injects each kind of fault through the control API, finds it in the headline, on the
// map and in the list, and removes it there.
func (ins inspector) everyFault(address, command string) {
	const between = `"a": "us-east-1", "b": "eu-west-1"`
	faults := []struct{ kind, request, headline, mark string }{
		{"partition", `POST /faults {"kind": "partition", ` + between + `}`, "are partitioned", "partition"},
		{"delay", `POST /faults {"kind": "delay", "latency": "100ms", ` + between + `}`, "has a fault", "100 ms delay"},
		{"drop", `POST /faults {"kind": "drop", "probability": 0.1, ` + between + `}`, "has a fault", "10% loss"},
		{"duplicate", `POST /faults {"kind": "duplicate", "probability": 0.5, ` + between + `}`, "has a fault", "50% duplicates"},
		{"request", `POST /rules {"effect": "outage", "region": "us-east-1"}`, "Requests to us-east-1 are failing.", "outage rule"},
		{"request", `POST /rules {"effect": "error", "operation": "Decrypt"}`, "A fault rule (error)", "error rule"},
		{"sync-paused", `POST /replication/pause {"region": "eu-west-1"}`, "Replication is paused in eu-west-1.", "replication paused"},
		{"lag", `PUT /lag {"latency": "1s"}`, "A lag profile is active.", "lag profile"},
		{"throttle", `PUT /throttle {"profile": "aws"}`, "Request quotas are enforced.", "quotas"},
		{"consistency", `PUT /consistency {"window": "2s"}`, "Reads may return stale state.", "stale reads"},
		{"stopped", `POST /regions/eu-west-1/stop {}`, "eu-west-1 is unavailable.", "stopped"},
		{"paused", `POST /nodes/pause {"nodes": ["eu-west-1"]}`, "eu-west-1 is unavailable.", "paused"},
	}
	for _, f := range faults {
		if f.kind == "paused" && command == "serve" {
			continue // its nodes are not processes
		}
		control(ins.T, address, f.request)
		ins.waitText("#sentence", f.headline)
		ins.until("the map shows "+f.mark, fmt.Sprintf(
			`[...document.querySelectorAll('.map li p, .regions .mark')].some((e) => e.textContent.includes(%q))`, f.mark,
		))
		if f.mark == "outage rule" {
			ins.audit("outage")
		}
		ins.submit(fmt.Sprintf(`#injected-faults [data-kind=%q] button`, f.kind))
		ins.waitText("#sentence", "All Regions are in sync.")
		var left struct{ Faults []json.RawMessage }
		if err := json.Unmarshal(control(ins.T, address, "GET /faults"), &left); err != nil || len(left.Faults) > 0 {
			ins.Fatalf("after removing the %s fault: %s %v", f.kind, left.Faults, err)
		}
	}
}
