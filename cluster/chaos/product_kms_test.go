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

func (x *exchange) String() string {
	return fmt.Sprintf("%s by %s in %s: status %d after %v: %.300s", x.operation, x.account, x.region, x.status, x.took, x.body)
}

func (x *exchange) ok() bool { return x.status == http.StatusOK }

func (x *exchange) text(path string) string { return endpoint.Text(x.output, path) }

// injected returns the effect of the rule that the server says it applied.
func (x *exchange) injected() rules.Effect {
	if x.logged == nil {
		return ""
	}
	return rules.Effect(x.logged.Injected)
}

// genuine reports whether the response tells the Region's current state.
func (x *exchange) genuine() bool {
	injected := x.injected() != "" && x.injected() != rules.Latency
	return x.status != 0 && x.status < 500 && x.code != kmsapi.ThrottlingException && !x.stale && !injected
}

// kmsTimeout is longer than the gateway's wait for a node plus its timeouts for three nodes.
const kmsTimeout = 30 * time.Second

// call sends one KMS request through the gateway, without retries. The outcome is checked when the
// round ends.
func (w *fixture) call(account, region, operation string, input map[string]any, headers ...string) *exchange {
	id := fmt.Sprintf("00000000-0000-4000-8000-%012d", w.ticks.Add(1))
	body, err := json.Marshal(input)
	kmstest.OK(w.t, err)
	ctx, cancel := context.WithTimeout(w.ctx, w.clientTimeout(account, region, operation))
	defer cancel()
	headers = append(headers, "Amz-Sdk-Invocation-Id", id)
	r, err := client.NewSignedRequest(ctx, w.url, region, operation, body, endpoint.DevelopmentKey(account), headers...)
	kmstest.OK(w.t, err)

	x := &exchange{account: account, region: region, operation: operation, start: time.Now()}
	record := history.Exchange{
		Client: id, Account: account, Region: region, Operation: operation,
		Start: w.recorder.Now(), RequestHeader: r.Header, RequestBody: body, DefaultLevel: w.mode.level,
	}
	resp, err := w.server.HTTP.Do(r)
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
	x.logged = w.findCall(account, id)
	w.logf("%v", x)

	record.Status = x.status
	record.ResponseBody = x.body
	record.Injected = string(x.injected())
	w.recorder.Observe(record)
	w.stats.count("KMS requests")
	if record.Injected != "" {
		w.stats.count("injected responses")
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.exchanges = append(w.exchanges, x)
	return x
}

// findCall returns the request log's entry for an invocation ID, or nil.
func (w *fixture) findCall(account, id string) *rules.Call {
	var log controlapi.Calls
	w.must(reported, "GET", fmt.Sprintf("/calls?account=%s&after=%d", account, w.lastCall), "", &log)
	for _, c := range log.Calls {
		if c.InvocationID == id {
			return &c
		}
	}
	return nil
}

// requests returns a generator of requests, which calls observe for each one that has ended.
func (w *fixture) requests(observe func(requestgen.Request, *exchange)) *requestgen.Generator {
	send := func(_ context.Context, r requestgen.Request) requestgen.Response {
		x := w.call(r.Account, r.Region, r.Operation, r.Input)
		observe(r, x)
		if !x.ok() {
			return requestgen.Response{Code: x.code}
		}
		return requestgen.Response{OK: true, Output: x.output}
	}
	return &requestgen.Generator{Send: send, Accounts: [2]string(accounts), Unpaged: w.unpaged}
}

// kms takes a step on the KMS API, and returns its last request. It returns nil if the step needs a key that does
// not exist.
func (w *fixture) kms(req *kmsRequest) (last *exchange) {
	if req.operation == "CreateKey" {
		_, x := w.createKey(req)
		return x
	}
	k := w.keyFor(req)
	if k == nil {
		return nil
	}
	if op, _ := kmsapi.Lookup(req.operation); op.Mutating() {
		w.noteWrite(k, +1)
		defer w.noteWrite(k, -1)
	}
	w.requests(func(r requestgen.Request, x *exchange) {
		last = x
		w.learn(k, r.Input, x)
	}).Do(w.ctx, k.Key, w.prepare(req, k))
	return last
}

// keyFor returns the key in the request's slot, and tries to fill the slot if it is empty.
func (w *fixture) keyFor(req *kmsRequest) *key {
	w.mu.Lock()
	k := w.keys[req.slot]
	w.mu.Unlock()
	if k != nil {
		return k
	}
	k, _ = w.createKey(req)
	if k != nil && req.operation != "ReplicateKey" && req.slot < keySlots-1 {
		w.kms(&kmsRequest{operation: "ReplicateKey", slot: req.slot, atPrimary: true, other: req.other})
	}
	return k
}

func (w *fixture) createKey(req *kmsRequest) (k *key, x *exchange) {
	spec := requestgen.Spec{Account: accounts[req.slot%len(accounts)], MultiRegion: req.slot < keySlots-1}
	generator := w.requests(func(_ requestgen.Request, sent *exchange) { x = sent })
	created := generator.Create(w.ctx, spec, requestgen.Step{Region: req.region})
	if created == nil {
		return nil, x
	}
	k = &key{Key: created, members: []string{req.region}, plaintexts: map[string]string{}}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.keys[req.slot] = k
	w.created = append(w.created, k)
	return k, x
}

// prepare returns the generator's step for a request.
func (w *fixture) prepare(req *kmsRequest, k *key) requestgen.Step {
	w.mu.Lock()
	defer w.mu.Unlock()
	s := requestgen.Step{
		Operation: req.operation,
		Region:    req.region,
		Other:     req.other,
		Alias:     fmt.Sprintf("alias/key%d-%d", req.slot, w.resets),
		Text:      fmt.Sprint("text ", req.seed),
		Plaintext: w.canary.Secret(),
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

func (w *fixture) noteWrite(k *key, inFlight int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	k.writing += inFlight
	k.changed = w.ticks.Add(1)
}

// learn updates what the clients know about k, and checks the plaintext that Decrypt returns.
func (w *fixture) learn(k *key, input map[string]any, x *exchange) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !x.ok() {
		if x.timedOut || (x.status >= 500 && x.injected() != rules.Error && x.injected() != rules.Outage) {
			k.uncertainUntil = time.Now().Add(recoveryTime)
		}
		return
	}
	switch x.operation {
	case "ReplicateKey":
		if region := input["ReplicaRegion"].(string); !slices.Contains(k.members, region) {
			k.members = append(k.members, region)
		}
	case "Encrypt":
		k.plaintexts[x.text("CiphertextBlob")] = base64.StdEncoding.EncodeToString(input["Plaintext"].([]byte))
	case "GenerateDataKey":
		k.plaintexts[x.text("CiphertextBlob")] = x.text("Plaintext")
	case "Decrypt":
		if x.text("Plaintext") != k.plaintexts[input["CiphertextBlob"].(string)] {
			w.violate(documented, "wrong plaintext: %v", x)
		}
	}
}
