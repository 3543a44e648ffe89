package integration_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/google/uuid"

	"github.com/meridian-kms/meridian/cluster/gateway"
	"github.com/meridian-kms/meridian/cluster/internal/faults/eventual"
	"github.com/meridian-kms/meridian/cluster/internal/faults/rules"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/operate/seed"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/keyengine/primitive/builtin"
	"github.com/meridian-kms/meridian/region"
	"github.com/meridian-kms/meridian/region/api/awsjson"
	"github.com/meridian-kms/meridian/region/api/inject"
	"github.com/meridian-kms/meridian/region/api/sigv4"
	"github.com/meridian-kms/meridian/region/api/stale"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/node/nodetest"
	"github.com/meridian-kms/meridian/region/peer/forward"
)

const staleEast, staleWest, staleGrantee = "us-east-1", "eu-west-1", "111122223333"

// staleFixture is a cluster with a second gateway, whose rules and switch the test can reach.
type staleFixture struct {
	*bubbletest.Cluster
	t       *testing.T
	gateway *gateway.Gateway
	addr    string
}

func newStaleFixture(t *testing.T, o operate.Options, intercept rules.Interceptor) *staleFixture {
	if o.Regions == nil {
		o.Regions = []string{staleEast}
	}
	o.Nodes = max(o.Nodes, 1)
	c := bubbletest.New(t, bubbletest.Options{Options: o})
	file, err := layout.ReadCluster(c.Dir)
	kmstest.OK(t, err)
	file.Port += 500
	for i := range file.Regions {
		file.Regions[i].Port += 500
	}
	f := &staleFixture{Cluster: c, t: t, addr: file.Addr(file.Port)}
	f.gateway = gateway.New(gateway.Config{
		File: file, Dir: c.Dir, Network: c.Machines.Net.Host(), Log: nodetest.Log(t), Intercept: intercept,
	})
	done := make(chan error)
	go func() { done <- f.gateway.Run(t.Context()) }()
	t.Cleanup(func() { kmstest.OK(t, <-done) })
	time.Sleep(time.Second)
	return f
}

var allowStale = layout.StaleReads{Allow: true}

// staleRequest is a KMS request. An empty region or account selects the default.
type staleRequest struct{ op, body, region, account string }

func staleReq(op, format string, args ...any) staleRequest {
	return staleRequest{op: op, body: fmt.Sprintf(format, args...)}
}

func (r staleRequest) in(region string) staleRequest  { r.region = region; return r }
func (r staleRequest) as(account string) staleRequest { r.account = account; return r }

type staleResponse struct {
	body, code string
	seq        uint64 // from the session token
	stale      bool
}

// field returns the first string field with the given name, at any depth.
func (r staleResponse) field(name string) string {
	_, rest, _ := strings.Cut(r.body, `"`+name+`":"`)
	value, _, _ := strings.Cut(rest, `"`)
	return value
}

func (f *staleFixture) sendTo(addr string, s staleRequest, header http.Header) (out staleResponse) {
	f.t.Helper()
	r, err := awsjson.NewRequest(f.t.Context(), addr, s.op, []byte(s.body))
	kmstest.OK(f.t, err)
	maps.Copy(r.Header, header)
	r.Header.Set("Amz-Sdk-Invocation-Id", uuid.NewString())
	r.Header.Set("X-Amz-Nonce", uuid.NewString()) // identical signed writes would be rejected as replays
	signer := &sigv4.Signer{AccessKeyID: cmp.Or(s.account, "test"), Secret: "test", Region: cmp.Or(s.region, staleEast), Service: "kms"}
	signer.Sign(r, []byte(s.body), time.Now())
	resp, err := f.HTTP.Do(r)
	kmstest.OK(f.t, err)
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	kmstest.OK(f.t, err)
	session, _ := region.ParseSession(resp.Header.Get(awsjson.SessionHeader)) // absent from some errors
	out = staleResponse{body: string(body), seq: session.Seq, stale: resp.Header.Get(stale.PositionHeader) != ""}
	if out.stale && resp.Header.Get(stale.PositionHeader) != strconv.FormatUint(out.seq, 10) {
		f.t.Errorf("stale position %s differs from the session token's %d", resp.Header.Get(stale.PositionHeader), out.seq)
	}
	out.code = out.field("__type")
	return out
}

func (f *staleFixture) send(r staleRequest) staleResponse {
	f.t.Helper()
	return f.sendTo(f.addr, r, nil)
}

// fresh sends a request through the cluster's own gateway, which has no rules.
func (f *staleFixture) fresh(r staleRequest) staleResponse {
	f.t.Helper()
	return f.sendTo(f.File.Addr(f.File.Port), r, nil)
}

// want sends a request and checks its error code, which is empty for success.
func (f *staleFixture) want(code string, s staleRequest) staleResponse {
	f.t.Helper()
	r := f.send(s)
	if r.code != code {
		f.t.Fatalf("%s %s: got %s, want error code %q", s.op, s.body, r.body, code)
	}
	return r
}

// only replaces all rules with one stale-read rule, and returns a function that reads its hits.
func (f *staleFixture) only(r rules.Rule) (hits func() int) {
	f.t.Helper()
	f.gateway.Rules().Clear()
	r.Effect = rules.StaleRead
	_, err := f.gateway.Rules().Add(r)
	kmstest.OK(f.t, err)
	return func() int { return f.gateway.Rules().List()[0].Hits }
}

func (f *staleFixture) createKey(body string) string {
	f.t.Helper()
	return f.want("", staleReq("CreateKey", "%s", body)).field("Arn")
}

func encryptWith(key string) staleRequest {
	return staleReq("Encrypt", `{"KeyId":%q,"Plaintext":"eA=="}`, key)
}

func aboutKey(op, key string) staleRequest { return staleReq(op, `{"KeyId":%q}`, key) }

// TestStaleResponsesAreTruePastResponses applies random changes, and records the real response to
// every request of a fixed set after each. Every stale response must equal the one recorded at its
// log position.
func TestStaleResponsesAreTruePastResponses(t *testing.T) {
	sizetest.Slow(t)
	for seed := range uint64(2) {
		synctest.Test(t, func(t *testing.T) { checkStaleResponses(t, seed) })
	}
}

func checkStaleResponses(t *testing.T, seed uint64) {
	f := newStaleFixture(t, operate.Options{StaleReads: allowStale, Decisions: operate.Decisions{DropIn: new(true)}}, nil)
	random := rand.New(rand.NewPCG(seed, 0))
	id := func(i int) string { return fmt.Sprintf("00000000-0000-4000-8000-%012d", i) }
	key := func(i int) string { return "arn:aws:kms:us-east-1:000000000000:key/" + id(i) }
	requests := []staleRequest{staleReq("ListKeys", "{}"), staleReq("ListAliases", "{}"), aboutKey("DescribeKey", "alias/a"), encryptWith("alias/a")}
	for i := range 2 {
		requests = append(requests, encryptWith(key(i)), encryptWith(key(i)).as(staleGrantee),
			staleReq("CreateGrant", `{"KeyId":%q,"GranteePrincipal":"arn:aws:iam::%s:root","Operations":["Decrypt"],"DryRun":true}`, key(i), staleGrantee))
		for _, op := range []string{"DescribeKey", "ListResourceTags", "ListGrants", "GetKeyPolicy", "GetKeyRotationStatus"} {
			requests = append(requests, aboutKey(op, key(i)))
		}
	}
	withoutCiphertext := func(r staleResponse) string { return strings.Replace(r.body, r.field("CiphertextBlob"), "", 1) }
	type observation struct {
		seq    uint64
		bodies []string
	}
	var history []observation
	var afters []string
	var changedAt uint64 // log position of the latest change; key usage reports also add records
	injected := 0
	for step := range 25 {
		o := observation{seq: changedAt}
		for _, q := range requests {
			o.bodies = append(o.bodies, withoutCiphertext(f.fresh(q)))
		}
		history = append(history, o)

		f.gateway.Rules().Clear()
		kmstest.OK(t, f.gateway.EventualConsistency().Set(eventual.Settings{}))
		switch mode := random.IntN(3); {
		case mode == 0 || afters == nil:
			f.only(rules.Rule{})
		case mode == 1:
			f.only(rules.Rule{After: afters[random.IntN(len(afters))]})
		default:
			settings := eventual.Settings{Window: 2 * time.Second, Seed: random.Uint64()}
			kmstest.OK(t, f.gateway.EventualConsistency().Set(settings))
		}
		for i, q := range requests {
			got, then := f.send(q), o
			if got.stale {
				injected++
				for _, earlier := range history {
					if earlier.seq <= got.seq {
						then = earlier
					}
				}
			}
			if body := withoutCiphertext(got); body != then.bodies[i] || got.stale && body == o.bodies[i] {
				t.Fatalf("seed %d, step %d: %s %s, stale=%v at %d:\n got %s\nthen %s\n now %s", seed, step, q.op, q.body, got.stale, got.seq, body, then.bodies[i], o.bodies[i])
			}
		}

		for changed := false; !changed; {
			i := random.IntN(2)
			changes := []staleRequest{
				staleReq("CreateKey", `{"Tags":[{"TagKey":"_custom_id_","TagValue":%q}]}`, id(i)),
				aboutKey("DisableKey", key(i)), aboutKey("EnableKey", key(i)), aboutKey("EnableKeyRotation", key(i)),
				aboutKey("ScheduleKeyDeletion", key(i)), aboutKey("CancelKeyDeletion", key(i)),
				staleReq("CreateAlias", `{"AliasName":"alias/a","TargetKeyId":%q}`, key(i)),
				staleReq("UpdateAlias", `{"AliasName":"alias/a","TargetKeyId":%q}`, key(i)),
				staleReq("DeleteAlias", `{"AliasName":"alias/a"}`),
				staleReq("TagResource", `{"KeyId":%q,"Tags":[{"TagKey":"step","TagValue":"%d"}]}`, key(i), step),
				staleReq("CreateGrant", `{"KeyId":%q,"GranteePrincipal":"arn:aws:iam::%s:root","Operations":["Encrypt"]}`, key(i), staleGrantee),
				staleReq("PutKeyPolicy", `{"KeyId":%q,"Policy":%q}`, key(i),
					fmt.Sprintf(`{"Version":"2012-10-17","Statement":[{"Sid":"s%d","Effect":"Allow","Principal":{"AWS":"000000000000"},"Action":"kms:*","Resource":"*"}]}`, step)),
			}
			change := changes[random.IntN(len(changes))]
			if r := f.fresh(change); r.code == "" {
				changed, changedAt, afters = true, r.seq, append(afters, change.op)
			}
		}
		time.Sleep(300 * time.Millisecond)
	}
	if injected < 50 {
		t.Errorf("seed %d: only %d responses were stale", seed, injected)
	}
}

func TestStaleReadRule(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newStaleFixture(t, operate.Options{StaleReads: allowStale, Nodes: 3}, nil)
		old := f.createKey("{}")
		expire := func() {
			kmstest.OK(t, f.AdvanceClock(t.Context(), stale.MaxAge, func(view.DueEvent) error { return nil }))
		}
		expire()

		hits := f.only(rules.Rule{After: "CreateKey", Skip: 1, Count: 2})
		key := f.createKey(`{"KeySpec":"SYMMETRIC_DEFAULT"}`)
		f.want("", encryptWith(old)) // too old to hide, so it is not counted
		f.want("", encryptWith(key)) // skipped
		alias := staleReq("CreateAlias", `{"AliasName":"alias/a","TargetKeyId":%q}`, key)
		f.want("NotFoundException", alias)
		f.want("NotFoundException", aboutKey("ListResourceTags", key))
		f.want("", alias) // the rejected attempt had no effect
		calls, _ := f.gateway.Calls().Calls(rules.Filter{Operation: "CreateAlias"})
		if hits() != 2 {
			t.Errorf("hits of the rule = %v, want 2", hits())
		}
		if len(calls) != 2 {
			t.Fatalf("CreateAlias requests = %+v, want exactly 2", calls)
		}
		if calls[0].Injected != rules.StaleRead {
			t.Errorf("fault of the first request = %q, want %q", calls[0].Injected, rules.StaleRead)
		}
		if calls[1].Injected != "" {
			t.Errorf("fault of the second request = %q, want none", calls[1].Injected)
		}

		// A write that the earlier state would accept runs on the current one.
		f.only(rules.Rule{After: "CreateAlias"})
		f.want("AlreadyExistsException", alias)

		f.only(rules.Rule{After: "CreateGrant"})
		token := f.want("", staleReq("CreateGrant", `{"KeyId":%q,"GranteePrincipal":"arn:aws:iam::%s:root","Operations":["Encrypt"]}`, key, staleGrantee)).field("GrantToken")
		f.want("AccessDeniedException", encryptWith(key).as(staleGrantee))
		f.want("", staleReq("Encrypt", `{"KeyId":%q,"Plaintext":"eA==","GrantTokens":[%q]}`, key, token).as(staleGrantee))
		f.want("", staleReq("RetireGrant", `{"GrantToken":%q}`, token))

		f.only(rules.Rule{After: "DisableKey"})
		f.want("", aboutKey("DisableKey", key))
		if r := f.want("", staleReq("GenerateDataKeyPair", `{"KeyId":%q,"KeyPairSpec":"ECC_NIST_P256"}`, key)); r.field("PublicKey") == "" {
			t.Errorf("incomplete response: %s", r.body)
		}
		expire()
		f.want("DisabledException", encryptWith(key))
	})
}

func TestStaleReadsOfReplicas(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newStaleFixture(t, operate.Options{StaleReads: allowStale, Regions: []string{staleEast, staleWest}}, nil)
		key := f.want("", staleReq("CreateKey", `{"MultiRegion":true}`)).field("KeyId")
		f.want("", staleReq("ReplicateKey", `{"KeyId":%q,"ReplicaRegion":%q}`, key, staleWest))
		time.Sleep(10 * time.Second)
		wantState := func(region, want string) {
			t.Helper()
			if got := f.want("", aboutKey("DescribeKey", key).in(region)).field("KeyState"); got != want {
				t.Errorf("the key in %s is %s, want %s", region, got, want)
			}
		}
		for _, code := range []string{"NotFoundException", "KMSInvalidStateException"} {
			f.only(rules.Rule{After: "ReplicateKey", Error: code})
			f.want(code, encryptWith(key).in(staleWest))
		}
		f.only(rules.Rule{After: "ReplicateKey", Count: 1})
		wantState(staleWest, "Creating")
		wantState(staleWest, "Enabled")
		f.only(rules.Rule{After: "ReplicateKey"})
		f.want("", encryptWith(key).in(staleWest)) // DescribeKey has shown the end of Creating

		f.want("", staleReq("UpdatePrimaryRegion", `{"KeyId":%q,"PrimaryRegion":%q}`, key, staleWest))
		time.Sleep(10 * time.Second)
		for _, region := range []string{staleEast, staleWest} {
			f.only(rules.Rule{After: "UpdatePrimaryRegion", Count: 1})
			wantState(region, "Updating")
			wantState(region, "Enabled")
			f.only(rules.Rule{After: "UpdatePrimaryRegion"})
			wantState(region, "Enabled")
		}
	})
}

func TestStaleReadsKeepSeededKeysAndDestroyedMaterial(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newStaleFixture(t, operate.Options{StaleReads: allowStale}, nil)
		const key = "00000000-0000-4000-8000-000000000001"
		file, err := seed.Parse(fmt.Appendf(nil, "keys: [{keyId: %s, origin: EXTERNAL, material: %s}]", key, strings.Repeat("ab", 32)), builtin.Set())
		kmstest.OK(t, err)
		kmstest.OK(t, file.AssignRegions([]string{staleEast}))
		_, err = file.Apply(t.Context(), f.Client())
		kmstest.OK(t, err)
		hits := f.only(rules.Rule{})
		blob := f.want("", encryptWith(key)).field("CiphertextBlob")
		f.want("", aboutKey("DeleteImportedKeyMaterial", key))
		f.want("KMSInvalidStateException", encryptWith(key))
		f.want("KMSInvalidStateException", staleReq("Decrypt", `{"CiphertextBlob":%q}`, blob))
		if hits() != 0 {
			t.Errorf("%d hits, want none", hits())
		}
	})
}

func TestClientsCannotSelectAPastState(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newStaleFixture(t, operate.Options{StaleReads: allowStale, Nodes: 3}, nil)
		key := f.createKey("{}")
		disabled := f.want("", aboutKey("DisableKey", key)).seq
		addrs := []string{f.addr}
		for _, n := range f.File.Regions[0].Nodes {
			addrs = append(addrs, n.KMS)
		}
		for _, q := range []inject.Directive{{Before: disabled}, {Lag: time.Millisecond}, {Probe: true}} {
			for _, header := range []http.Header{
				{forward.RequestIDHeader: {q.Header("")[1]}},
				{forward.RequestIDHeader: {uuid.NewString(), q.Header("")[1]}},
				{strings.ToLower(forward.RequestIDHeader): {uuid.NewString(), q.Header("")[1]}},
				{forward.RequestIDHeader: {uuid.NewString(), q.Header("")[1]}, "Connection": {forward.RequestIDHeader}},
				{forward.RequestIDHeader: {uuid.NewString(), q.Header("")[1]}, awsjson.ConsistencyHeader: {"strong"}}, // forwarded to the leader
				{stale.PositionHeader: {strconv.FormatUint(disabled-1, 10)}},
				{awsjson.SessionHeader: {region.Session{Region: staleEast, Life: 1, Seq: disabled - 1}.String()}},
			} {
				for _, addr := range addrs {
					if r := f.sendTo(addr, encryptWith(key), header); r.code != "DisabledException" {
						t.Errorf("%s with %v: %s", addr, header, r.body)
					}
				}
			}
		}
		f.only(rules.Rule{After: "DisableKey"}) // the earlier state was within reach all along
		f.want("", encryptWith(key))
	})
}

func TestPersistentClusterRejectsStaleReadsByDefault(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newStaleFixture(t, operate.Options{}, nil)
		_, err := f.gateway.Rules().Add(rules.Rule{Effect: rules.StaleRead})
		if !errors.Is(err, eventual.ErrNotAllowed) {
			t.Errorf("adding a rule: %v", err)
		}
		settings := eventual.Settings{Window: time.Second}
		if err := f.gateway.EventualConsistency().Set(settings); !errors.Is(err, eventual.ErrNotAllowed) {
			t.Errorf("turning on the switch: %v", err)
		}
	})
}

// TestEventualConsistencySwitch repeats the requests of `cosign generate-key-pair --kms`, which
// uses a new key and alias without retrying.
func TestEventualConsistencySwitch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newStaleFixture(t, operate.Options{StaleReads: layout.StaleReads{Allow: true, WindowMillis: eventual.DefaultWindow.Milliseconds()}}, nil)
		client, ctx := kmstest.At(t, f.HTTP, staleEast, f.addr), t.Context()
		generate := func(alias string, attempts int) error {
			created, err := client.CreateKey(ctx, &kms.CreateKeyInput{KeySpec: "ECC_NIST_P256", KeyUsage: "SIGN_VERIFY"})
			kmstest.OK(t, err)
			for _, step := range []func() (any, error){
				func() (any, error) {
					return client.CreateAlias(ctx, &kms.CreateAliasInput{AliasName: &alias, TargetKeyId: created.KeyMetadata.KeyId})
				},
				func() (any, error) { return client.GetPublicKey(ctx, &kms.GetPublicKeyInput{KeyId: &alias}) },
			} {
				_, err := step()
				for i := 1; i < attempts && kmstest.Code(err) == "NotFoundException"; i++ {
					time.Sleep(50 * time.Millisecond << i)
					_, err = step()
				}
				if err != nil {
					return err
				}
			}
			return nil
		}
		const runs = 20
		failed := 0
		for i := range runs {
			if err := generate(fmt.Sprint("alias/once", i), 1); err != nil {
				kmstest.Refused(t, err, "NotFoundException")
				failed++
			}
			kmstest.OK(t, generate(fmt.Sprint("alias/retried", i), 6))
		}
		if failed <= runs/2 {
			t.Errorf("%d of %d runs without retries failed, want most", failed, runs)
		}

		created := f.want("", staleReq("CreateKey", "{}"))
		for range 5 {
			for _, header := range []http.Header{
				{awsjson.ConsistencyHeader: {"default"}},
				{awsjson.ConsistencyHeader: {"strong"}},
				{awsjson.ConsistencyHeader: {"bounded=0"}},
				{awsjson.SessionHeader: {region.Session{Region: staleEast, Life: 1, Seq: created.seq}.String()}},
			} {
				if r := f.sendTo(f.addr, encryptWith(created.field("Arn")), header); r.code != "" {
					t.Errorf("with %v: %s", header, r.body)
				}
			}
		}
	})
}

func TestInterceptorListsAlternatives(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var got []string
		f := newStaleFixture(t, operate.Options{StaleReads: allowStale}, func(_ context.Context, req *rules.Request, next func() rules.Response) {
			alternatives, err := req.Alternatives()
			if err != nil {
				t.Error(err)
			}
			for _, a := range alternatives {
				got = append(got, fmt.Sprint(req.Operation, " ", a.Causes, " ", a.Error))
			}
			next()
		})
		key := f.createKey("{}")
		f.want("", staleReq("CreateAlias", `{"AliasName":"alias/a","TargetKeyId":%q}`, key)) // fails if the probe created the alias
		f.want("", aboutKey("DisableKey", key))
		f.want("DisabledException", encryptWith("alias/a"))
		want := []string{
			"CreateAlias [CreateKey] NotFoundException", "DisableKey [CreateKey] NotFoundException",
			"Encrypt [DisableKey] ", "Encrypt [CreateAlias] NotFoundException",
		}
		if !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}
