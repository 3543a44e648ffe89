package chaos_test

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"time"

	"github.com/meridian-kms/meridian/cluster/chaos/requestgen"
	"github.com/meridian-kms/meridian/cluster/check/history"
	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/internal/endpoint"
	"github.com/meridian-kms/meridian/cluster/internal/faults/rules"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/operate/controlapi"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region/api/stale"
)

var accounts = []string{"111111111111", "222222222222"}

// keySlots is the number of keys in use. The accounts own them in turn, and the last one is a
// single-Region key.
const keySlots = 4

// workflows are the sequences of operations that a client sends for one key.
var workflows = [][]string{
	{"ReplicateKey"},
	{"ReplicateKey", "DescribeKey"},
	{"ReplicateKey", "Encrypt", "Decrypt"},
	{"UpdatePrimaryRegion"},
	{"UpdatePrimaryRegion", "DescribeKey"},
	{"RotateKeyOnDemand", "Encrypt", "Decrypt"},
	{"RotateKeyOnDemand", "GenerateDataKey", "Decrypt"},
	{"EnableKeyRotation", "GetKeyRotationStatus"},
	{"Encrypt", "Decrypt"},
	{"Decrypt"},
	{"UpdateKeyDescription", "DescribeKey"},
	{"DisableKey", "Encrypt", "EnableKey"},
	{"ScheduleKeyDeletion"},
	{"CancelKeyDeletion", "EnableKey"},
	{"CreateAlias", "ListAliases", "DeleteAlias"},
	{"CreateGrant", "ListGrants"},
	{"TagResource", "ListResourceTags"},
	{"CreateKey", "DescribeKey"},
	{"ListKeys"},
}

// kmsRequest is a KMS request for the key in a slot. If the slot is empty, the client first creates a
// key in region and replicates it to other.
type kmsRequest struct {
	operation string
	slot      int
	region    string
	atPrimary bool   // send the request to the key's last known primary instead of region
	other     string // the Region of a new replica
	pick      int    // selects the replica to promote
	seed      uint64 // decides the other parameters
}

func (k *kmsRequest) String() string {
	text := fmt.Sprintf("%s $key%d in %s", k.operation, k.slot, k.region)
	if k.atPrimary {
		text += " or its primary's Region"
	}
	return text + " (other Region: " + k.other + ")"
}

func (g generator) kmsSteps() (steps []step) {
	slot := g.IntN(keySlots)
	for _, operation := range oneOf(g, workflows...) {
		k := &kmsRequest{operation: operation, slot: slot, region: g.region(), other: g.region(), pick: g.IntN(6)}
		if k.other == k.region {
			k.other = g.region()
		}
		k.atPrimary = g.chance(0.7)
		steps = append(steps, step{kms: k})
	}
	return steps
}

// key is what the clients know about a key. fixture.mu guards the fields after Key.
type key struct {
	*requestgen.Key

	members    []string          // the Regions in which CreateKey or ReplicateKey succeeded
	deletable  bool              // its deletion may have been scheduled in some Region
	plaintexts map[string]string // by ciphertext
	writing    int               // writes in flight
	changed    int64             // fixture.ticks at the start or end of the latest write
	// uncertainUntil is when a write without a definite response can no longer take effect.
	uncertainUntil time.Time
}

// exchange is a KMS request with its outcome.
type exchange struct {
	account, region, operation string

	start    time.Time
	took     time.Duration
	status   int // 0 if there was no response
	code     string
	body     []byte
	output   any
	timedOut bool
	stale    bool
	logged   *rules.Call // the entry in the server's request log, if any
}

func (e *exchange) String() string {
	return fmt.Sprintf("%s by %s in %s: status %d after %v: %.300s", e.operation, e.account, e.region, e.status, e.took, e.body)
}

func (e *exchange) ok() bool { return e.status == http.StatusOK }

func (e *exchange) text(path string) string { return endpoint.Text(e.output, path) }

// injected returns the effect of the rule that the server says it applied.
func (e *exchange) injected() rules.Effect {
	if e.logged == nil {
		return ""
	}
	return rules.Effect(e.logged.Injected)
}

// genuine reports whether the response tells the Region's current state.
func (e *exchange) genuine() bool {
	injected := e.injected() != "" && e.injected() != rules.Latency
	return e.status != 0 && e.status < 500 && e.code != kmsapi.ThrottlingException && !e.stale && !injected
}

// kmsTimeout is longer than the gateway's wait for a node plus its timeouts for three nodes.
const kmsTimeout = 30 * time.Second

// call sends one KMS request through the gateway, without retries. The outcome is checked when the
// round ends.
func (fx *fixture) call(account, region, operation string, input map[string]any, headers ...string) *exchange {
	id := fmt.Sprintf("00000000-0000-4000-8000-%012d", fx.ticks.Add(1))
	body, err := json.Marshal(input)
	kmstest.OK(fx.t, err)
	ctx, cancel := context.WithTimeout(fx.ctx, fx.clientTimeout(account, region, operation))
	defer cancel()
	headers = append(headers, "Amz-Sdk-Invocation-Id", id)
	r, err := client.NewSignedRequest(ctx, fx.url, region, operation, body, endpoint.DevelopmentKey(account), headers...)
	kmstest.OK(fx.t, err)

	x := &exchange{account: account, region: region, operation: operation, start: time.Now()}
	record := history.Exchange{
		Client: id, Account: account, Region: region, Operation: operation,
		Start: fx.recorder.Now(), RequestHeader: r.Header, RequestBody: body, DefaultLevel: fx.mode.level,
	}
	resp, err := fx.server.HTTP.Do(r)
	if err == nil {
		x.body, err = io.ReadAll(resp.Body)
		resp.Body.Close()
	}
	if err == nil {
		x.status = resp.StatusCode
		x.stale = resp.Header.Get(stale.PositionHeader) != ""
		_ = json.Unmarshal(x.body, &x.output) // an error without a code is reported later
		x.code = x.text("__type")
		record.ResponseHeader = resp.Header
	}
	x.took = time.Since(x.start)
	x.timedOut = ctx.Err() != nil
	x.logged = fx.findCall(account, id)
	fx.logf("%v", x)

	record.Status = x.status
	record.ResponseBody = x.body
	record.Injected = string(x.injected())
	fx.recorder.Observe(record)
	fx.stats.count("KMS requests")
	if record.Injected != "" {
		fx.stats.count("injected responses")
	}
	fx.mu.Lock()
	defer fx.mu.Unlock()
	fx.exchanges = append(fx.exchanges, x)
	return x
}

// findCall returns the request log's entry for an invocation ID, or nil.
func (fx *fixture) findCall(account, id string) *rules.Call {
	var log controlapi.Calls
	fx.must(reported, "GET", fmt.Sprintf("/calls?account=%s&after=%d", account, fx.lastCall), "", &log)
	for _, c := range log.Calls {
		if c.InvocationID == id {
			return &c
		}
	}
	return nil
}

// requests returns a generator of requests, which calls observe for each one that has ended.
func (fx *fixture) requests(observe func(requestgen.Request, *exchange)) *requestgen.Generator {
	send := func(_ context.Context, r requestgen.Request) requestgen.Response {
		x := fx.call(r.Account, r.Region, r.Operation, r.Input)
		observe(r, x)
		if !x.ok() {
			return requestgen.Response{Code: x.code}
		}
		return requestgen.Response{OK: true, Output: x.output}
	}
	return &requestgen.Generator{Send: send, Accounts: [2]string(accounts), Unpaged: fx.unpaged}
}

// kms takes a step on the KMS API, and returns its last request. It returns nil if the step needs a key that does
// not exist.
func (fx *fixture) kms(req *kmsRequest) (last *exchange) {
	if req.operation == "CreateKey" {
		_, x := fx.createKey(req)
		return x
	}
	k := fx.keyFor(req)
	if k == nil {
		return nil
	}
	if op, _ := kmsapi.Lookup(req.operation); op.Mutating() {
		fx.noteWrite(k, +1)
		defer fx.noteWrite(k, -1)
	}
	fx.requests(func(r requestgen.Request, e *exchange) {
		last = e
		fx.learn(k, r.Input, e)
	}).Do(fx.ctx, k.Key, fx.prepare(req, k))
	return last
}

// keyFor returns the key in the request's slot, and tries to fill the slot if it is empty.
func (fx *fixture) keyFor(req *kmsRequest) *key {
	fx.mu.Lock()
	k := fx.keys[req.slot]
	fx.mu.Unlock()
	if k != nil {
		return k
	}
	k, _ = fx.createKey(req)
	if k != nil && req.operation != "ReplicateKey" && req.slot < keySlots-1 {
		fx.kms(&kmsRequest{operation: "ReplicateKey", slot: req.slot, atPrimary: true, other: req.other})
	}
	return k
}

func (fx *fixture) createKey(req *kmsRequest) (k *key, x *exchange) {
	spec := requestgen.Spec{Account: accounts[req.slot%len(accounts)], MultiRegion: req.slot < keySlots-1}
	generator := fx.requests(func(_ requestgen.Request, sent *exchange) { x = sent })
	created := generator.Create(fx.ctx, spec, requestgen.Step{Region: req.region})
	if created == nil {
		return nil, x
	}
	k = &key{Key: created, members: []string{req.region}, plaintexts: map[string]string{}}
	fx.mu.Lock()
	defer fx.mu.Unlock()
	fx.keys[req.slot] = k
	fx.created = append(fx.created, k)
	return k, x
}

// prepare returns the generator's step for a request.
func (fx *fixture) prepare(req *kmsRequest, k *key) requestgen.Step {
	fx.mu.Lock()
	defer fx.mu.Unlock()
	s := requestgen.Step{
		Operation: req.operation,
		Region:    req.region,
		Other:     req.other,
		Alias:     fmt.Sprintf("alias/key%d-%d", req.slot, fx.resets),
		Text:      fmt.Sprint("text ", req.seed),
		Plaintext: fx.canary.Secret(),
		Seed:      req.seed,
	}
	if req.atPrimary {
		s.Region = k.Primary()
	}
	switch req.operation {
	case "UpdatePrimaryRegion":
		s.Other = k.members[req.pick%len(k.members)]
	case "ScheduleKeyDeletion":
		k.deletable = true
	}
	return s
}

func (fx *fixture) noteWrite(k *key, inFlight int) {
	fx.mu.Lock()
	defer fx.mu.Unlock()
	k.writing += inFlight
	k.changed = fx.ticks.Add(1)
}

// learn updates what the clients know about k, and checks the plaintext that Decrypt returns.
func (fx *fixture) learn(k *key, input map[string]any, e *exchange) {
	fx.mu.Lock()
	defer fx.mu.Unlock()
	if !e.ok() {
		if e.timedOut || (e.status >= 500 && e.injected() != rules.Error && e.injected() != rules.Outage) {
			k.uncertainUntil = time.Now().Add(recoveryTime)
		}
		return
	}
	switch e.operation {
	case "ReplicateKey":
		if region := input["ReplicaRegion"].(string); !slices.Contains(k.members, region) {
			k.members = append(k.members, region)
		}
	case "Encrypt":
		k.plaintexts[e.text("CiphertextBlob")] = base64.StdEncoding.EncodeToString(input["Plaintext"].([]byte))
	case "GenerateDataKey":
		k.plaintexts[e.text("CiphertextBlob")] = e.text("Plaintext")
	case "Decrypt":
		if e.text("Plaintext") != k.plaintexts[input["CiphertextBlob"].(string)] {
			fx.violate(documented, "wrong plaintext: %v", e)
		}
	}
}
