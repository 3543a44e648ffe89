package explore

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"

	"github.com/meridian-kms/meridian/cluster/operate/controlapi"
	"github.com/meridian-kms/meridian/internal/jsonpath"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

const (
	east, west = "us-east-1", "eu-west-1"

	byID      = `{"KeyId": "` + globalKey + `"}`
	byAlias   = `{"KeyId": "alias/orders"}`
	encrypt   = `{"KeyId": "alias/orders", "Plaintext": "AA=="}`
	addAlias  = `{"AliasName": "alias/orders", "TargetKeyId": "` + globalKey + `"}`
	oneByte   = `{"NumberOfBytes": 1}`
	markBegin = explorePath + "/setup/begin"
	markEnd   = explorePath + "/setup/end"
)

// A fixture is the server of one run. The test takes the place of --setup and of the command.
type fixture struct {
	*server
	t            *testing.T
	invocationID string // of the following requests
	userAgent    string // likewise
}

func newFixture(t *testing.T, o Options) *fixture {
	t.Helper()
	s, err := startServer(t.Context(), &o)
	must(t, err)
	t.Cleanup(func() { must(t, s.cluster.Close()) })
	return &fixture{server: s, t: t}
}

// replicated returns options with globalKey and alias/orders in east and west.
func replicated(t *testing.T) Options {
	o := pairOptions(t, "", "")
	o.Regions = []string{east, west}
	return o
}

// start ends the --setup phase. An empty ID starts a run without faults.
func (f *fixture) start(id string, baseline ...Call) *recording {
	f.t.Helper()
	r := newRecording(Fault{}, baseline)
	if id != "" {
		r.fault = fault(id)
	}
	must(f.t, f.begin(f.t.Context(), r))
	return r
}

// A response is the decoded result of a KMS request.
type response struct {
	status int
	body   any
}

func (r response) at(path string) string {
	value, _ := jsonpath.At(r.body, path)
	return fmt.Sprint(value)
}

// try sends a KMS request through the gateway.
func (f *fixture) try(region, operation, body string) response {
	f.t.Helper()
	req, err := http.NewRequestWithContext(f.t.Context(), http.MethodPost, f.url(), strings.NewReader(body))
	must(f.t, err)
	req.Header.Set("Content-Type", "application/x-amz-json-1.1")
	req.Header.Set("X-Amz-Target", "TrentService."+operation)
	req.Header.Set("Amz-Sdk-Invocation-Id", f.invocationID)
	req.Header.Set("User-Agent", f.userAgent)
	key := aws.Credentials{AccessKeyID: "test", SecretAccessKey: "test"}
	digest := fmt.Sprintf("%x", sha256.Sum256([]byte(body)))
	must(f.t, v4.NewSigner().SignHTTP(f.t.Context(), key, req, digest, "kms", region, time.Now()))
	resp, err := http.DefaultClient.Do(req)
	must(f.t, err)
	defer resp.Body.Close()
	r := response{status: resp.StatusCode}
	_ = json.NewDecoder(resp.Body).Decode(&r.body) // some responses are empty
	return r
}

// send is like try for a request that must succeed.
func (f *fixture) send(region, operation, body string) response {
	f.t.Helper()
	r := f.try(region, operation, body)
	if r.status != http.StatusOK {
		f.t.Fatalf("%s %s in %s: %v", operation, body, region, r)
	}
	return r
}

func (f *fixture) createKey(body string) string {
	f.t.Helper()
	return f.send(east, "CreateKey", body).at("KeyMetadata.KeyId")
}

func (f *fixture) createAlias(region, name, key string) {
	f.t.Helper()
	f.send(region, "CreateAlias", fmt.Sprintf(`{"AliasName": %q, "TargetKeyId": %q}`, name, key))
}

func (f *fixture) request(method, path, body string, wantStatus int) {
	f.t.Helper()
	req, err := http.NewRequestWithContext(f.t.Context(), method, f.url()+path, strings.NewReader(body))
	must(f.t, err)
	req.Header.Set("Content-Type", "application/json")
	resp, err := http.DefaultClient.Do(req)
	must(f.t, err)
	defer resp.Body.Close()
	if resp.StatusCode != wantStatus && (wantStatus != 0 || resp.StatusCode >= 300) {
		f.t.Fatalf("%s %s: %s, want %d", method, path, resp.Status, wantStatus)
	}
}

// control sends a request such as "POST /heal" to the control API. It must succeed.
func (f *fixture) control(route, body string) {
	f.t.Helper()
	method, path, _ := strings.Cut(route, " ")
	f.request(method, controlapi.Prefix+path, body, 0)
}

// marked runs code as marked set-up code.
func (f *fixture) marked(code func()) {
	f.t.Helper()
	f.request(http.MethodPost, markBegin, "", http.StatusNoContent)
	code()
	f.request(http.MethodPost, markEnd, "", http.StatusNoContent)
}

// finish ends the command, and returns the final state.
func (f *fixture) finish() snapshot {
	f.t.Helper()
	must(f.t, f.end(f.t.Context()))
	snap, err := f.readSnapshot(f.t.Context())
	must(f.t, err)
	return snap
}

// hitPattern has an x for each call that the fault has hit, and a dot for each other call.
func hitPattern(r *recording) (pattern string) {
	for _, c := range r.calls {
		if c.Faulted {
			pattern += "x"
		} else {
			pattern += "."
		}
	}
	return pattern
}

func TestSetupMarks(t *testing.T) {
	t.Parallel()
	f := newFixture(t, testOptions(t, nil))
	f.request(http.MethodPost, markBegin, "", http.StatusNoContent) // by a --setup that omits the end
	r := f.start("")
	for _, step := range []struct {
		path     string
		status   int
		recorded bool // the next request
	}{
		{markEnd, http.StatusConflict, true},
		{markBegin + "?account=12", http.StatusBadRequest, true},
		{markBegin + "?account=111122223333", http.StatusNoContent, true},
		{markBegin, http.StatusNoContent, false},
		{markBegin, http.StatusNoContent, false},
		{markEnd, http.StatusNoContent, false},
		{markEnd, http.StatusNoContent, true},
		{markBegin + "?account=" + defaultAccount, http.StatusNoContent, false},
	} {
		before := len(r.calls)
		f.request(http.MethodPost, step.path, "", step.status)
		f.send(east, "GenerateRandom", oneByte)
		if recorded := len(r.calls) > before; recorded != step.recorded {
			t.Errorf("%+v: recorded is %t", step, recorded)
		}
	}

	f.finish() // the command dies in set-up code
	calls := len(r.calls)
	if key := f.createKey("{}"); f.setup.labels[ref{defaultAccount, key}] != "" || len(r.calls) != calls {
		t.Error("a request of the rerun counts as set-up code, or is recorded")
	}
}

func TestExistingKeysAreThoseOfSetupCode(t *testing.T) {
	t.Parallel()
	f := newFixture(t, replicated(t))
	f.createKey(`{"Description": "twin"}`)
	f.createKey(`{"Description": "twin"}`)
	must(t, f.sendAsRoot(t.Context(), west, defaultAccount, "CreateKey", new(kmsapi.CreateKeyRequest), nil)) // not through the gateway
	f.start("")
	f.send(east, "DescribeKey", `{"KeyId": "alias/aws/s3"}`) // creates an AWS managed key
	f.createKey(`{"Description": "command"}`)
	f.marked(func() {
		f.createKey(`{"Description": "marked"}`)
		f.createAlias(west, "alias/marked", globalKey)
	})
	f.createAlias(west, "alias/command", globalKey)

	short := strings.NewReplacer("SYMMETRIC_DEFAULT, ", "", globalKey, "SEEDED").Replace
	const existing = `
existing key ("") in eu-west-1
existing key ("marked") in us-east-1
existing key ("twin") in us-east-1
existing key 2 ("twin") in us-east-1
key SEEDED ("") in eu-west-1
key SEEDED ("") in us-east-1
`
	wantText(t, short(factsOf(f.finish().state, keyFact)), existing+`new key ("command") in us-east-1`)
	wantText(t, short(factsOf(f.existingKeys().state, keyFact)), existing)
	wantText(t, short(factsOf(f.existingKeys().state, "alias")), `
alias/marked of key SEEDED ("") in eu-west-1
alias/orders of key SEEDED ("") in eu-west-1
alias/orders of key SEEDED ("") in us-east-1`)
}

// possible names the faults other than those of rules that a call allows.
func possible(c Call) string {
	return fmt.Sprintf("alias=%t primary=%t lag=%t", c.aliases != nil, c.seesRole, c.canLag)
}

func TestSurveyFindsTheFaultsThatACallAllows(t *testing.T) {
	t.Parallel()
	f := newFixture(t, replicated(t))
	single := f.createKey("{}")
	f.createAlias(east, "alias/single", single)
	r := f.start("")
	const none = "alias=false primary=false lag=false"
	for _, c := range []struct{ region, operation, body, want string }{
		{east, "Encrypt", encrypt, "alias=true primary=false lag=false"},
		{west, "DescribeKey", byAlias, "alias=true primary=true lag=false"},
		{east, "EnableKeyRotation", byID, "alias=false primary=true lag=true"},
		{east, "DescribeKey", `{"KeyId": "alias/single"}`, "alias=true primary=false lag=false"},
		{west, "DescribeKey", `{"KeyId": "alias/single"}`, none},
		{east, "DescribeKey", `{"KeyId": "arn:aws:kms:us-east-1:111122223333:alias/orders"}`, none},
		{east, "UpdateAlias", addAlias, none}, // from now on, the command manages the alias itself
		{east, "Encrypt", encrypt, none},
	} {
		f.try(c.region, c.operation, c.body)
		if got := possible(r.calls[len(r.calls)-1]); got != c.want {
			t.Errorf("%s %s in %s: possible faults = %q, want %q", c.operation, c.body, c.region, got, c.want)
		}
	}
}

func TestCommandsOwnFaultsAreLeftAlone(t *testing.T) {
	t.Parallel()
	f := newFixture(t, replicated(t))
	r := f.start("")
	for _, c := range []struct{ route, body string }{
		{"PUT /lag", `{"latency": "1h"}`},
		{"POST /partitions", `{"regions": ["us-east-1", "eu-west-1"]}`},
		{"POST /replication/pause", `{}`},
		{"POST /nodes/stop", `{"nodes": ["eu-west-1"]}`},
	} {
		f.control("POST /heal", `{"all": true}`)
		if f.isReplicationImpaired() {
			t.Fatalf("replication is disturbed before %s", c.route)
		}
		f.control(c.route, c.body)
		r.calls = nil
		f.send(east, "Encrypt", encrypt)
		f.send(east, "DescribeKey", byID)
		f.try(east, "RotateKeyOnDemand", `{"KeyId": "none"}`)
		for _, call := range r.calls {
			if got := possible(call); strings.Contains(got, "true") {
				t.Errorf("%s after %s: %s", call.Operation, c.route, got)
			}
		}
	}

	f.send(east, "EnableKeyRotation", byID)
	f.control("POST /rules", `{"effect": "error"}`)
	must(t, f.end(t.Context()))
	if f.send(west, "GetKeyRotationStatus", byID).at("KeyRotationEnabled") != "true" {
		t.Error("the stopped Region has not caught up for the rerun")
	}
	f.control("POST /nodes/stop", `{"nodes": ["eu-west-1"]}`) // by the rerun
	if snap, err := f.readSnapshot(t.Context()); err != nil || len(snap.keys) != 2 {
		t.Errorf("got %d keys, %v; want the primary and the replica", len(snap.keys), err)
	}
}
