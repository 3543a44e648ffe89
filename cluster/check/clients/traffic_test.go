package clients_test

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/google/uuid"

	"github.com/meridian-kms/meridian/cluster/chaos/requestgen"
	"github.com/meridian-kms/meridian/cluster/check/history"
	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/internal/endpoint"
	"github.com/meridian-kms/meridian/cluster/kmstest"
)

// This file sends random KMS requests, many of which are mistakes: they name the wrong Region, account or kind of key.

const (
	otherAccount = "222222222222"
	day          = 24 * time.Hour
)

func rootOf(account string) string { return "arn:aws:iam::" + account + ":root" }

var accounts = [2]string{history.DefaultAccount, otherAccount}

var levels = []string{"default", "eventual", "session", "bounded=50", "strong", "flapping"}

type dice struct{ *rand.Rand }

func (d dice) chance(p float64) bool { return d.Float64() < p }
func (d dice) fork() dice            { return dice{rand.New(rand.NewPCG(d.Uint64(), 0))} }

func oneOf[T any](d dice, values ...T) T { return values[d.IntN(len(values))] }

// traffic holds what the clients of one server know.
type traffic struct {
	server
	regions    []string
	operations []string // a name may be repeated to give it weight
	levels     []string // those that requests name; "" is the cluster's

	mu     sync.Mutex
	keys   []*requestgen.Key
	tokens map[string]string // the latest session token, by Region
}

// operationGroups are the operations that a trial enables together.
var operationGroups = [][]string{
	{"DisableKey", "EnableKey", "EnableKey", "UpdateKeyDescription"},
	{"ScheduleKeyDeletion", "CancelKeyDeletion", "EnableKey"},
	{"ReplicateKey", "UpdatePrimaryRegion", "UpdatePrimaryRegion"},
	{"RotateKeyOnDemand", "ListKeyRotations", "GetKeyRotationStatus", "GenerateDataKey"},
	{"EnableKeyRotation", "DisableKeyRotation", "GetKeyRotationStatus", "ListKeyRotations"},
	{"CreateAlias", "UpdateAlias", "DeleteAlias", "ListAliases"},
	{"CreateGrant", "CreateGrant", "RevokeGrant", "RetireGrant", "ListGrants", "ListRetirableGrants"},
	{"TagResource", "UntagResource", "ListResourceTags"},
	{"PutKeyPolicy", "GetKeyPolicy", "ListKeyPolicies"},
	{"ImportKeyMaterial", "ImportKeyMaterial", "DeleteImportedKeyMaterial", "RotateKeyOnDemand"},
	{"Encrypt", "Decrypt", "ReEncrypt", "GenerateDataKeyWithoutPlaintext", "GetPublicKey"},
	{"GenerateDataKeyPair", "GenerateDataKeyPairWithoutPlaintext", "GenerateRandom", "GetKeyLastUsage"},
	{"CreateKey", "ListKeys"},
}

// kinds holds the kinds of key to create. A kind may be repeated to give it weight.
var kinds = []requestgen.Kind{
	requestgen.Symmetric, requestgen.Symmetric, requestgen.Symmetric, requestgen.Symmetric, requestgen.Symmetric,
	requestgen.Imported, requestgen.Imported, requestgen.Imported,
	requestgen.MAC, requestgen.Signing, requestgen.Agreement, requestgen.KEM,
}

// send sends a request through the gateway. It also reports whether an SDK would try again.
func (tr *traffic) send(ctx context.Context, r requestgen.Request, headers []string) (requestgen.Response, bool) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	body, err := json.Marshal(r.Input)
	kmstest.OK(tr.t, err)
	addr, key := tr.File.Addr(tr.File.Port), endpoint.DevelopmentKey(r.Account)
	signed, err := client.NewSignedRequest(ctx, addr, r.Region, r.Operation, body, key, headers...)
	kmstest.OK(tr.t, err)
	resp, err := tr.HTTP.Do(signed)
	if err != nil {
		return requestgen.Response{}, true
	}
	defer resp.Body.Close()
	body, err = io.ReadAll(resp.Body)
	var out requestgen.Response
	_ = json.Unmarshal(body, &out.Output) // some operations have no output
	if err != nil || resp.StatusCode != 200 {
		return requestgen.Response{Code: out.Text("__type")}, resp.StatusCode != 400
	}
	out.OK = true
	tr.mu.Lock()
	defer tr.mu.Unlock()
	tr.tokens[r.Region] = resp.Header.Get("X-Meridian-Session")
	return out, false
}

// client returns a generator whose requests have random consistency levels, and are retried as an SDK does.
func (tr *traffic) client(d dice) *requestgen.Generator {
	send := func(ctx context.Context, r requestgen.Request) requestgen.Response {
		if r.Input["Marker"] != nil { // lets other clients change the list between its pages
			time.Sleep(oneOf(d, 0, time.Millisecond))
		}
		level := oneOf(d, tr.levels...)
		headers := []string{"Amz-Sdk-Invocation-Id", uuid.NewString(), "X-Meridian-Consistency", level}
		if level == "session" || tr.File.Consistency == "session" {
			tr.mu.Lock()
			headers = append(headers, "X-Meridian-Session", tr.tokens[r.Region])
			tr.mu.Unlock()
		}
		response, retry := tr.send(ctx, r, headers)
		if retry && d.chance(0.7) {
			time.Sleep(oneOf(d, 0, 100*time.Millisecond, 2*time.Second))
			response, _ = tr.send(ctx, r, append(headers, "Amz-Sdk-Request", "attempt=2; max=2"))
		}
		return response
	}
	return &requestgen.Generator{Send: send, Accounts: accounts, Unusual: true}
}

// request sends a random request through the gateway.
func (tr *traffic) request(d dice) {
	tr.step(tr.t.Context(), d, tr.client(d), oneOf(d, tr.operations...))
}

// createKey creates a key, and usually gives it material and replicas.
func (tr *traffic) createKey(d dice) {
	tr.step(tr.t.Context(), d, tr.client(d), "CreateKey", tr.regions...)
}

// step has g send an operation for one of the latest keys. CreateKey also replicates the key to some of replicas.
func (tr *traffic) step(ctx context.Context, d dice, g *requestgen.Generator, operation string, replicas ...string) {
	k := tr.key(d)
	s := requestgen.Step{
		Operation: operation,
		Region:    k.Primary(),
		Other:     oneOf(d, tr.regions...),
		Alias:     fmt.Sprint("alias/", d.IntN(2)),
		Text:      fmt.Sprint(d.IntN(100)),
		Plaintext: fmt.Append(nil, d.Int()),
		Pick:      d.IntN(3),
		Seed:      d.Uint64(),
	}
	if s.Region == "" || d.chance(0.5) {
		s.Region = oneOf(d, tr.regions...)
	}
	if operation != "CreateKey" {
		g.Do(ctx, k, s)
		return
	}
	spec := requestgen.Spec{Account: k.Account, Kind: oneOf(d, kinds...), MultiRegion: d.chance(0.75)}
	if d.chance(0.15) {
		spec.Account = oneOf(d, accounts[:]...)
	}
	if created := g.Create(ctx, spec, s, replicas...); created != nil {
		tr.mu.Lock()
		defer tr.mu.Unlock()
		tr.keys = append(tr.keys, created)
	}
}

// key returns one of the latest keys.
func (tr *traffic) key(d dice) *requestgen.Key {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	if len(tr.keys) == 0 {
		return &requestgen.Key{ID: "mrk-00000000000000000000000000000000", Spec: requestgen.Spec{Account: accounts[0]}}
	}
	return oneOf(d, tr.keys[max(0, len(tr.keys)-3):]...)
}
