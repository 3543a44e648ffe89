package integration_test

import (
	"encoding/json"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/cluster/gateway"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/operate/controlapi"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/region/layout"
)

// wantFaults checks the IDs of the listed faults. Those that the server started with end in "*".
func (a api) wantFaults(want ...string) {
	a.t.Helper()
	var list controlapi.Faults
	if err := json.Unmarshal([]byte(a.want("GET /faults", "", 200, "")), &list); err != nil {
		a.t.Fatal(err)
	}
	var got []string
	for _, f := range list.Faults {
		if f.AtStart {
			f.ID += "*"
		}
		got = append(got, f.ID)
	}
	if !slices.Equal(got, want) {
		a.t.Errorf("the faults are %q, want %q", got, want)
	}
}

func TestHeal(t *testing.T) {
	flags := kmstest.Flags("--lag", "aws-like", "--throttle", "aws", "--eventual-consistency")
	a := api{t, kmstest.Start(t, kmstest.Regions(east, west), flags).URL, http.DefaultClient}
	atStart := []string{"lag*", "throttle*", "consistency*"}
	a.wantFaults(atStart...)

	a.want("POST /partitions", `{"regions": ["us-east-1", "eu-west-1"]}`, 201, "")
	a.want("POST /rules", `{"effect": "error", "region": "us-east-1"}`, 201, "")
	a.want("POST /regions/eu-west-1/stop", "", 204, "")
	a.want("POST /nodes/kill", `{"nodes": ["us-east-1/leader", "us-east-1"]}`, 200, `{"nodes":["us-east-1/1"]}`)
	a.want("POST /replication/pause", `{"region": "eu-west-1"}`, 204, "")
	a.want("PUT /lag", `{"latency": "1s"}`, 200, "")
	a.want("PUT /throttle", `{"rates": {"CreateKey": 0.5}}`, 200, "")
	a.want("PUT /consistency", `{"window": "1s"}`, 200, "")
	kept := []string{"sync-paused:eu-west-1", "lag", "throttle", "consistency"}
	a.wantFaults(append([]string{"partition:eu-west-1,us-east-1", "r1", "stopped:us-east-1", "stopped:eu-west-1"}, kept...)...)
	a.want("GET /faults", "", 200, `"text":"request quotas: CreateKey 0.5/s"`)
	a.want("GET /faults", "", 200, `"regions":["us-east-1"],"remove":"/_meridian/v1/faults/r1"`)
	a.want("GET /regions", "", 200, `{"name":"eu-west-1","nodes":["eu-west-1/1"],"stopped":true}`)

	a.want("POST /heal", "", 204, "")
	a.wantFaults(append([]string{"stopped:us-east-1"}, kept...)...)
	a.want("POST /heal", `{"all": true}`, 204, "")
	a.wantFaults(atStart...)
	a.want("GET /regions", "", 200, `{"name":"us-east-1","nodes":["us-east-1/1"],"stopped":false}`)

	for _, setting := range []string{"lag", "throttle", "consistency"} {
		a.want("DELETE /faults/"+setting, "", 200, `"atStart":true`)
		a.want("DELETE /faults/"+setting, "", 404, "no fault")
	}
	a.wantFaults()
	a.want("POST /reset", "", 204, "")
	a.wantFaults(atStart...)
}

func TestOverlappingFaultsEndSeparately(t *testing.T) {
	a := api{t, kmstest.Start(t, kmstest.Regions(east, west)).URL, http.DefaultClient}
	const delay, drop = "delay:eu-west-1/1,us-east-1:one-way", "drop:eu-west-1,us-east-1"
	a.want("POST /faults", `{"kind": "delay", "a": "eu-west-1/leader", "b": "us-east-1", "oneWay": true, "latency": "5ms"}`, 201, delay)
	a.want("POST /faults", `{"kind": "drop", "a": "us-east-1", "b": "eu-west-1", "probability": 0.5, "for": "1d"}`, 201, `"until"`)
	for _, remove := range []string{"DELETE /partitions", "DELETE /partitions?regions=eu-west-1,us-east-1"} {
		a.want("POST /partitions", `{"regions": ["us-east-1", "eu-west-1"]}`, 201, "")
		a.want("DELETE /partitions?regions=us-east-1,eu-west-1/1", "", 204, "")
		a.wantFaults(delay, drop, "partition:eu-west-1,us-east-1")
		a.want(remove, "", 204, "", "Content-Type", "")
		a.wantFaults(delay, drop)
	}
	a.want("DELETE /faults/"+strings.ReplaceAll(delay, "/", "%2F"), "", 200, "")
	a.wantFaults(drop)

	// A rule of the user outlasts a stop of the same Region, and the stop outlasts its own rule.
	a.want("POST /rules", `{"effect": "outage", "region": "eu-west-1"}`, 201, `"r1"`)
	a.want("POST /regions/eu-west-1/stop", "", 204, "")
	a.want("DELETE /faults/stopped:eu-west-1", "", 200, `"id":"r2"`)
	a.wantFaults(drop, "r1")
	a.want("POST /regions/eu-west-1/stop", "", 204, "")
	a.want("DELETE /rules/r3", "", 200, "")
	a.wantFaults(drop, "r1", "stopped:eu-west-1")
	a.want("POST /heal", "", 204, "")
	a.wantFaults()
}

func TestRoutesStartRegionsOnDemand(t *testing.T) {
	sizetest.Slow(t)
	a := api{t, kmstest.Start(t).URL, http.DefaultClient}
	a.want("POST /faults", `{"kind": "delay", "a": "us-east-1", "b": "us-west-1"}`, 400, "latency")
	for region, c := range map[string][2]string{
		"us-west-1":      {"POST /faults", `{"kind": "partition", "a": "us-east-1", "b": "REGION/1"}`},
		"ca-central-1":   {"POST /faults", `{"kind": "partition", "a": "us-east-1", "b": "eu-west-1,REGION"}`},
		"us-west-2":      {"POST /partitions", `{"regions": ["REGION", "us-east-1"]}`},
		"us-east-2":      {"DELETE /partitions?regions=us-east-1,REGION", ""},
		"eu-west-2":      {"POST /heal", `{"between": ["us-east-1", "REGION"]}`},
		"eu-west-3":      {"POST /nodes/kill", `{"nodes": ["REGION/leader"]}`},
		"eu-north-1":     {"POST /regions/REGION/start", ""},
		"eu-central-1":   {"POST /replication/pause", `{"region": "REGION"}`},
		"sa-east-1":      {"PUT /lag", `{"latency": "1s", "to": "REGION"}`},
		"ap-northeast-1": {"PUT /lag", `{"definition": {"links": [{"from": "REGION", "to": "*", "classes": {}}]}}`},
	} {
		if strings.Contains(a.want("GET /regions", "", 200, `"onDemand":true`), region) {
			t.Errorf("%s is running already", region)
		}
		resp, text := a.send(strings.ReplaceAll(c[0], "REGION", region), strings.ReplaceAll(c[1], "REGION", region))
		if resp.StatusCode >= 300 {
			t.Errorf("%s: response = %s %s, want a 2xx status", c, resp.Status, text)
		}
		a.want("GET /regions", "", 200, region)
	}
	a.want("GET /faults", "", 200, `"id":"stopped:eu-west-3"`)
	a.want("POST /reset", "", 204, "")
	a.wantFaults()
}

func TestNoRouteRevealsTheAccessCode(t *testing.T) {
	identity := filepath.Join(t.TempDir(), "identity.yaml")
	if err := os.WriteFile(identity, []byte("developmentKeys: false"), 0o600); err != nil {
		t.Fatal(err)
	}
	server := kmstest.Start(t, kmstest.Regions(east), kmstest.IdentityFile(identity))
	overview, err := gateway.FetchOverviewAt(t.Context(), server.URL)
	if err != nil {
		t.Fatal(err)
	}
	code, err := controlapi.IssueAccessCode(layout.Dir(overview.Dir))
	if err != nil {
		t.Fatal(err)
	}
	a := api{t, server.URL, http.DefaultClient}
	if resp, _ := a.send("GET /clock", ""); resp.Header.Get("WWW-Authenticate") != "Bearer" {
		t.Errorf("the response %s does not name the authentication scheme", resp.Status)
	}
	reset, err := http.Post(server.URL+controlapi.ResetPath, "", nil)
	kmstest.OK(t, err)
	reset.Body.Close()
	if reset.Header.Get("WWW-Authenticate") != "Bearer" {
		t.Errorf("the response %s to a reset does not name the authentication scheme", reset.Status)
	}
	for _, request := range a.requests("Authorization", "Bearer "+code) {
		if text := a.want(request, "", 401, "access code"); strings.Contains(text, code) {
			t.Errorf("%s reveals the code to a stranger", request)
		}
		a.want(request, "", 401, "access code", "Authorization", "Bearer x"+code)
		if !strings.HasPrefix(request, "GET") {
			continue
		}
		if _, text := a.send(request, "", "Authorization", "Bearer "+code); strings.Contains(text, code) {
			t.Errorf("%s reveals the code", request)
		}
	}
}

// Status 500 is for malfunctions, not for a stopped node or an unknown key.
func TestStatusOfImpossibleRequests(t *testing.T) {
	a := api{t, kmstest.Start(t, kmstest.Regions(east)).URL, http.DefaultClient}
	const unknown = "mrk-00000000000000000000000000000000"
	a.want("POST /converge", `{"key": "`+unknown+`"}`, 404, "was not found in any Region")
	a.want("GET /replication/keys?key=alias/none", "", 404, "there is no alias")
	a.want("GET /keys/resolve?name=alias/none", "", 404, "there is no alias")

	a.want("POST /nodes/kill", `{"nodes": ["us-east-1"]}`, 200, "")
	a.want("POST /nodes/pause", `{"nodes": ["us-east-1"]}`, 409, "not running")
	a.want("POST /nodes/resume", `{"nodes": ["us-east-1"]}`, 409, "not running")
	a.want("POST /nodes/start", `{"nodes": ["us-east-1/leader"]}`, 400, "(us-east-1/1)")
	a.want("POST /explain", `{"action": "kms:CreateKey", "principal": "arn:aws:iam::000000000000:root"}`, 409, "no node")
	a.want("POST /clock/advance", `{"by": "1h"}`, 409, "no Region responds")
}
