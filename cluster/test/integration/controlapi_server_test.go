package integration_test

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/kms"

	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/operate/controlapi"
	"github.com/meridian-kms/meridian/internal/sizetest"
)

// api sends raw requests to the control API of a server started by the test.
type api struct {
	t    *testing.T
	url  string
	http *http.Client
}

// send sends a request such as "GET /rules" with headers given as name, value pairs.
func (a api) send(request, body string, headers ...string) (*http.Response, string) {
	a.t.Helper()
	method, path, _ := strings.Cut(request, " ")
	r, err := http.NewRequestWithContext(a.t.Context(), method, a.url+controlapi.Prefix+path, strings.NewReader(body))
	if err != nil {
		a.t.Fatal(err)
	}
	r.Close = true
	r.Header.Set("Content-Type", "application/json")
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	r.Host = cmp.Or(r.Header.Get("Host"), r.Host)
	resp, err := a.http.Do(r)
	if err != nil {
		a.t.Fatal(err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		a.t.Fatal(err)
	}
	return resp, string(text)
}

// want checks the status and a substring of the response, and returns the response body.
func (a api) want(request, body string, status int, contains string, headers ...string) string {
	a.t.Helper()
	resp, text := a.send(request, body, headers...)
	if resp.StatusCode != status || !strings.Contains(text, contains) {
		a.t.Errorf("%s %.100s %q: got %d %.300s, want %d with %q", request, body, headers, resp.StatusCode, text, status, contains)
	}
	return text
}

// requests returns one request for each operation in the served OpenAPI document.
func (a api) requests(headers ...string) (all []string) {
	var doc struct{ Paths map[string]map[string]any }
	if err := json.Unmarshal([]byte(a.want("GET /openapi.json", "", 200, `"openapi":"3.`, headers...)), &doc); err != nil || len(doc.Paths) == 0 {
		a.t.Fatalf("the OpenAPI document has no paths: %v", err)
	}
	for path, methods := range doc.Paths {
		for method := range methods {
			all = append(all, strings.ToUpper(method)+" "+strings.NewReplacer("{id}", "r1", "{region}", east).Replace(path))
		}
	}
	return all
}

// listKeys makes one attempt of ListKeys and checks its error code.
func listKeys(t *testing.T, server *kmstest.KMS, region, code string) {
	t.Helper()
	config := server.Config(region)
	config.RetryMaxAttempts = 1
	_, err := kms.NewFromConfig(config).ListKeys(t.Context(), nil)
	if (err == nil) != (code == "") || kmstest.Code(err) != code {
		t.Errorf("ListKeys in %s: got %v, want error code %q", region, err, code)
	}
}

func TestRoutes(t *testing.T) {
	sizetest.Slow(t)
	server := kmstest.Start(t, kmstest.Regions(east, west))
	run := func(name string, test func(*testing.T, api)) {
		t.Run(name, func(t *testing.T) { test(t, api{t, server.URL, http.DefaultClient}) })
	}
	run("rules and calls", func(t *testing.T, a api) {
		a.want("POST /rules", `{"effect": "throttle", "operation": "ListKeys", "count": 1}`, 201, `"id":"r1"`)
		listKeys(t, server, east, "ThrottlingException")
		listKeys(t, server, east, "")
		a.want("GET /rules", "", 200, `"hits":1`)
		a.want("GET /rules/r1", "", 200, `"hits":1`)
		a.want("DELETE /rules/r1", "", 200, `"hits":1`)
		a.want("GET /rules/r1", "", 404, "no rule")
		a.want("GET /calls?operation=ListKeys&account=000000000000", "", 200, `"injected":"throttle"`)
		a.want("POST /rules", `{"effect": "error", "operation": ["Sign", "Verify"], "region": ["us-east-1"], "for": "1h"}`, 201,
			`"operation":"Sign,Verify","region":"us-east-1","for":"1h"`)
		a.want("DELETE /rules/r2", "", 200, "")
		a.want("GET /calls?after=2", "", 200, `"calls":[]`)
		a.want("GET /calls?region="+west, "", 200, `"calls":[]`)
	})
	run("throttle", func(t *testing.T, a api) {
		a.want("PUT /throttle", `{"rates": {"ListKeys": 0}}`, 200, "")
		listKeys(t, server, west, "ThrottlingException")
		saved := a.want("GET /throttle", "", 200, `"ListKeys":0`)
		a.want("DELETE /throttle", "", 200, `{"profile":"off"}`)
		listKeys(t, server, west, "")
		a.want("PUT /throttle", saved, 200, "")
		listKeys(t, server, west, "ThrottlingException")
		a.want("PUT /throttle", `{"profile": "aws"}`, 200, "")
		listKeys(t, server, west, "")
	})
	run("consistency", func(_ *testing.T, a api) {
		a.want("PUT /consistency", `{"window": "2s", "seed": 7}`, 200, "")
		a.want("GET /consistency", "", 200, `{"window":"2s","seed":7}`)
		a.want("PUT /consistency", `{"window": "1000h"}`, 400, "window")
		a.want("DELETE /consistency", "", 200, `{"window":"0s"}`)
	})
	run("lag and clock", func(t *testing.T, a api) {
		initial := a.want("GET /lag", "", 200, "")
		a.want("PUT /lag", `{"profile": "aws-like"}`, 200, "aws-like")
		a.want("DELETE /lag", "", 200, initial)
		a.want("PUT /lag", `{"latency": "1d", "class": "creation"}`, 200, "creation")
		client := kms.NewFromConfig(server.Config(east))
		key, err := client.CreateKey(t.Context(), &kms.CreateKeyInput{MultiRegion: new(true)})
		if err == nil {
			_, err = client.ReplicateKey(t.Context(), &kms.ReplicateKeyInput{KeyId: key.KeyMetadata.KeyId, ReplicaRegion: new(west)})
		}
		if err != nil {
			t.Fatal(err)
		}
		a.want("POST /converge", `{"timeout": "200ms"}`, 504, "not converged")
		var before, after controlapi.Clock
		err = cmp.Or(json.Unmarshal([]byte(a.want("GET /clock", "", 200, "")), &before),
			json.Unmarshal([]byte(a.want("POST /clock/advance", `{"by": "2d"}`, 200, "")), &after))
		if err != nil || after.Now.Sub(before.Now).Hours() < 48 {
			t.Errorf("the clock went from %v to %v (%v), want two days", before.Now, after.Now, err)
		}
		a.want("POST /converge", `{"timeout": "5m"}`, 204, "")
		a.want("PUT /lag", initial, 200, initial)
	})
	run("partitions and outages", func(t *testing.T, a api) {
		const partition = `{"regions":["us-east-1","eu-west-1"]}`
		for _, heal := range []string{"DELETE /partitions", "DELETE /partitions?regions=eu-west-1,us-east-1", "POST /heal"} {
			a.want("POST /partitions", partition, 201, "")
			a.want("GET /partitions", "", 200, partition)
			a.want(heal, "", 204, "")
			a.want("GET /partitions", "", 200, `"partitions":[]`)
		}
		for _, end := range []string{"POST /regions/eu-west-1/start", "POST /heal"} {
			a.want("POST /regions/eu-west-1/stop", `{"mode": "refuse"}`, 204, "")
			a.want("POST /regions/eu-west-1/stop", "", 204, "")
			listKeys(t, server, west, "KMSInternalException")
			listKeys(t, server, east, "")
			a.want("POST /converge", `{"timeout": "0s"}`, 504, west)
			a.want(end, "", 204, "")
			listKeys(t, server, west, "")
		}
	})
	run("reset", func(t *testing.T, a api) {
		a.want("POST /rules", `{"effect": "error"}`, 201, "")
		a.want("PUT /throttle", `{"rates": {"ListKeys": 0}}`, 200, "")
		a.want("POST /regions/eu-west-1/stop", "", 204, "")
		a.want("PUT /consistency", `{"window": "2s"}`, 200, "")
		a.want("POST /reset?fixed-clock=2030-01-31", "", 204, "")
		a.want("GET /consistency", "", 200, `"0s"`)
		a.want("GET /calls", "", 200, `"calls":[]`)
		a.want("GET /clock", "", 200, "2030-01-31T00:00:00Z")
		listKeys(t, server, west, "")
	})
	run("bad input", func(_ *testing.T, a api) {
		for _, c := range [][3]string{
			{"POST /rules", `{"effect": "error", "opertion": "Decrypt"}`, "opertion"},
			{"POST /rules", `{"effect": "error"} {}`, "after the JSON"},
			{"POST /rules", `{"effect": "melt"}`, "unknown effect"},
			{"POST /partitions", `{"regions": ["us-east-1"]}`, "two different"},
			{"POST /partitions", `{"regions": ["us-east-1", "us-east-1"]}`, "two different"},
			{"POST /partitions", `{"regions": ["us-east-1", "mars-1"]}`, "mars-1"},
			{"DELETE /partitions?regions=us-east-1,", "", "two Regions"},
			{"DELETE /partitions?regions=", "", "two Regions"},
			{"POST /faults", `{"kind": "melt", "a": "us-east-1", "b": "eu-west-1"}`, "unknown kind"},
			{"POST /faults", `{"kind": "partition", "a": "us-east-1", "b": "us-east-1/2"}`, "no node"},
			{"POST /faults", `{"kind": "partition", "a": "us-east-1", "b": "eu-west-1", "for": "0s"}`, "greater than zero"},
			{"POST /faults", `{"kind": "partition", "a": "us-east-1", "b": "eu-west-1", "for": "-1s"}`, "positive duration"},
			{"POST /faults", `{"kind": "partition", "a": "us-east-1", "b": "eu-west-1", "jitter": "1s"}`, "only to the kind delay"},
			{"POST /faults", `{"kind": "partition", "a": "us-east-1", "b": "eu-west-1", "probability": 1}`, "drop and duplicate"},
			{"POST /heal", `{"between": ["us-east-1"]}`, "two Regions"},
			{"POST /heal", `{"between": ["", ""]}`, "no Region"},
			{"POST /heal", `{"between": ["us-east-1", "eu-west-1"], "all": true}`, "with all"},
			{"POST /nodes/kill", "", "at least one"},
			{"POST /nodes/kill", `{"nodes": ["us-east-1", "mars-1"]}`, "mars-1"},
			{"POST /nodes/pause", `{"nodes": ["us-east-1"]}`, "share one process"},
			{"POST /replication/pause", `{"region": "mars-1"}`, "mars-1"},
			{"POST /converge", `{"timeout": "11m"}`, "from 0s to 10m0s"},
			{"POST /converge", `{"key": "orders"}`, "not a key ID"},
			{"POST /regions/mars-1/stop", "", "mars-1"},
			{"POST /regions/us-east-1/stop", `{"mode": "melt"}`, "mode must be"},
			{"PUT /lag", `{"profile": "aws-like", "class": "creation"}`, "exactly one"},
			{"PUT /lag", `{"profile": "aws-like", "latency": "1s"}`, "exactly one"},
			{"PUT /lag", `{"definition": {}, "latency": "1s"}`, "exactly one"},
			{"PUT /lag", `{"latency": "1s", "class": "aliases", "to": "eu-west-1"}`, "applies within a Region"},
			{"PUT /lag", `{"profile": "slow"}`, "slow"},
			{"PUT /throttle", `{"profile": "none"}`, "must be aws or off"},
			{"GET /calls?account=1", "", "12 digits"},
			{"GET /calls?after=x", "", "seq of a call"},
			{"PUT /lag", `{"latency": "-1s"}`, "must be a duration"},
			{"PUT /lag", `{"latency": "1s", "class": "melt"}`, "melt"},
			{"PUT /lag", `{"latency": "1s", "to": "mars-1"}`, "mars-1"},
			{"PUT /throttle", `{"rates": {"melt": 1}}`, "unknown quota"},
			{"POST /clock/advance", `{"by": "soon"}`, "not a duration"},
			{"POST /clock/advance", `{"by": "` + strings.Repeat("x", 1000) + `"}`, `"` + strings.Repeat("x", 80) + `\" is not`},
			{"GET /calls?operation=decrypt", "", "unknown operation"},
			{"GET /calls?acount=1", "", "acount"},
			{"POST /reset?fixed-clock=soon", "", "Nothing was reset"},
		} {
			a.want(c[0], c[1], 400, c[2])
		}
		var rates []string
		for i := range 1001 {
			rates = append(rates, fmt.Sprintf(`"q%d": 1`, i))
		}
		a.want("PUT /throttle", `{"rates": {`+strings.Join(rates, ",")+`}}`, 400, "1001 entries")
		a.want("GET /heal", "", 405, "use POST")
		a.want("GET /melt", "", 404, "openapi.json")
		a.want("GET /faults", "", 200, `"faults":[]`)
	})
	run("foreign pages", func(t *testing.T, a api) {
		a.want("POST /rules", `{"effect": "error"}`, 201, "", "Origin", server.URL, "Sec-Fetch-Site", "same-origin")
		for _, request := range a.requests() {
			a.want(request, "", 403, "", "Origin", "https://other.example")
			a.want(request, "", 403, "", "Origin", "null")
			a.want(request, "", 403, "", "Origin", "http://127.0.0.1:1")
			a.want(request, "", 403, "cross-origin", "Sec-Fetch-Site", "cross-site")
			a.want(request, "", 403, "cross-origin", "Sec-Fetch-Site", "same-site")
			a.want(request, "", 403, "DNS rebinding", "Host", "rebound.example", "Origin", "http://rebound.example", "Sec-Fetch-Site", "same-origin")
			if !strings.HasPrefix(request, "GET") {
				for _, media := range []string{"", "text/plain", "application/x-www-form-urlencoded", "text/plain; application/json"} {
					a.want(request, "{}", 415, "Content-Type", "Content-Type", media)
				}
			}
		}
		if resp, _ := a.send("OPTIONS /heal", "", "Origin", "https://other.example", "Access-Control-Request-Method", "POST"); resp.Header.Get("Access-Control-Allow-Origin") != "" {
			t.Error("the server grants a CORS preflight")
		}
		a.want("GET /rules", "", 200, `"effect":"error"`)
	})
}
