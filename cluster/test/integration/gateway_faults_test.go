package integration_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/aws/aws-sdk-go-v2/service/sts"
	smithyhttp "github.com/aws/smithy-go/transport/http"

	"github.com/meridian-kms/meridian/cluster/check/clients"
	"github.com/meridian-kms/meridian/cluster/check/history"
	"github.com/meridian-kms/meridian/cluster/gateway"
	"github.com/meridian-kms/meridian/cluster/gateway/recorder"
	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/internal/faults/rules"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/region/api/audit"
	"github.com/meridian-kms/meridian/region/api/inject"
	"github.com/meridian-kms/meridian/region/peer/forward"
)

// faultFixture is a cluster of one Region in virtual time, with access to its rules and request log.
type faultFixture struct {
	*bubbletest.Cluster
	t     *testing.T
	rules rules.Set
	calls rules.Log
	kms   kmstest.User // does not retry
}

func newFaultFixture(t *testing.T, o operate.Options, intercept rules.Interceptor) *faultFixture {
	f := &faultFixture{t: t}
	o.Regions, o.Nodes = []string{"us-east-1"}, max(o.Nodes, 1)
	config := gateway.Config{Rules: &f.rules, Calls: &f.calls, Intercept: intercept}
	f.Cluster = bubbletest.New(t, bubbletest.Options{Options: o, Gateway: config})
	f.kms = f.KMS("us-east-1").Trying(1)
	return f
}

func (f *faultFixture) add(r rules.Rule) rules.Rule {
	f.t.Helper()
	r, err := f.rules.Add(r)
	kmstest.OK(f.t, err)
	return r
}

func (f *faultFixture) keyCount() int {
	f.t.Helper()
	out, err := f.kms.ListKeys(f.t.Context(), &kms.ListKeysInput{})
	kmstest.OK(f.t, err)
	return len(out.Keys)
}

// checkLog compares the status, error and injected effect of an operation's logged attempts.
func (f *faultFixture) checkLog(operation string, want ...string) {
	f.t.Helper()
	calls, _ := f.calls.Calls(rules.Filter{Operation: operation, Account: "000000000000"})
	var got []string
	for _, c := range calls {
		got = append(got, strings.Join(strings.Fields(fmt.Sprint(c.Status, " ", c.Error, " ", c.Injected)), " "))
	}
	if !slices.Equal(got, want) {
		f.t.Errorf("logged %s attempts = %q, want %q", operation, got, want)
	}
}

// checkAudit compares the error code and injected effect of an operation's audit records, in any
// order.
func (f *faultFixture) checkAudit(operation string, want ...string) {
	f.t.Helper()
	time.Sleep(5 * time.Second) // let the nodes flush their audit logs
	var got []string
	kmstest.OK(f.t, f.Client().Audit(f.t.Context(), client.AuditQuery{}, func(r *audit.Record) error {
		var e struct {
			EventName, ErrorCode string
			Meridian             struct{ Injected string }
		}
		err := json.Unmarshal([]byte(r.Line), &e)
		if e.EventName == operation {
			got = append(got, strings.TrimSpace(e.ErrorCode+" "+e.Meridian.Injected))
		}
		return err
	}))
	if slices.Sort(got); !slices.Equal(got, slices.Sorted(slices.Values(want))) {
		f.t.Errorf("audit records of %s = %q, want %q", operation, got, want)
	}
}

func TestInjectedErrors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFaultFixture(t, operate.Options{}, nil)
		for _, c := range []struct {
			rule   rules.Rule
			code   string
			status int
		}{
			{rules.Rule{Effect: rules.Error, Error: "DependencyTimeoutException"}, "DependencyTimeoutException", 503},
			{rules.Rule{Effect: rules.Throttle}, "ThrottlingException", 400},
			{rules.Rule{Effect: rules.Outage}, "KMSInternalException", 500},
		} {
			c.rule.Count = 1
			f.add(c.rule)
			_, err := f.kms.CreateKey(t.Context(), &kms.CreateKeyInput{})
			if resp, ok := errors.AsType[*awshttp.ResponseError](err); !ok || resp.HTTPStatusCode() != c.status || kmstest.Code(err) != c.code {
				t.Errorf("%v: got %v, want status %d and %s", c.rule, err, c.status, c.code)
			}
		}
		f.add(rules.Rule{Effect: rules.Error, Count: 1, Attempts: rules.AttemptsAll})
		_, err := f.kms.Trying(2).CreateKey(t.Context(), &kms.CreateKeyInput{})
		kmstest.Refused(t, err, "KMSInternalException")
		if n := f.keyCount(); n != 0 {
			t.Errorf("rejected requests created %d keys", n)
		}
		f.kms.Make(false)
		f.checkLog("CreateKey", "503 DependencyTimeoutException error", "400 ThrottlingException throttle", "500 KMSInternalException outage",
			"500 KMSInternalException error", "500 KMSInternalException error", "200")
		f.checkAudit("CreateKey", "DependencyTimeoutException error", "ThrottlingException throttle", "KMSInternalException error", "KMSInternalException error", "")
		if _, err := f.rules.Add(rules.Rule{Effect: rules.Error, Region: "eu-west-1"}); err == nil {
			t.Error("a rule for a Region that the cluster lacks was accepted")
		}
	})
}

func TestRetryAfterLostResponseIsNewRequest(t *testing.T) {
	sizetest.Slow(t)
	synctest.Test(t, func(t *testing.T) {
		f := newFaultFixture(t, operate.Options{Nodes: 3}, nil)
		for i := range 3 { // reach each node, so that followers forward the directive
			f.add(rules.Rule{Effect: rules.LostResponse, Operation: "CreateKey", Count: 1})
			time.Sleep(time.Until(time.Now().Truncate(3 * time.Second).Add(3*time.Second + time.Duration(i)*100*time.Millisecond)))
			f.kms.Trying(2).Make(false)
			if n := f.keyCount(); n != 2*(i+1) {
				t.Fatalf("%d keys exist after %d lost responses, want two for each", n, i+1)
			}
		}
		f.checkLog("CreateKey", slices.Repeat([]string{"0 lost-response", "200"}, 3)...)
		f.checkAudit("CreateKey", slices.Repeat([]string{"lost-response", ""}, 3)...)
	})
}

// TestClientCannotSendDirective sends a directive through the gateway and to a node's public port.
func TestClientCannotSendDirective(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFaultFixture(t, operate.Options{}, nil)
		for _, u := range []kmstest.User{f.kms, f.At("us-east-1/1")} {
			u.With(kms.WithAPIOptions(
				smithyhttp.AddHeaderValue(forward.RequestIDHeader, "1234abcd-12ab-34cd-56ef-1234567890ab"),
				smithyhttp.AddHeaderValue(forward.RequestIDHeader, inject.Directive{Effect: inject.LostResponse}.Header("")[1]),
			)).CreateKey(t.Context(), &kms.CreateKeyInput{})
		}
		// The gateway replaces the header, which breaks the first request's signature.
		f.checkAudit("CreateKey", "")
	})
}

func TestLatencyAndOutageModes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFaultFixture(t, operate.Options{}, nil)
		key := f.kms.Make(false)
		check := func(name string, wantTook time.Duration, wantErr bool) {
			t.Helper()
			ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
			defer cancel()
			start := time.Now()
			_, err := f.kms.DescribeKey(ctx, &kms.DescribeKeyInput{KeyId: &key})
			if took := time.Since(start).Round(time.Second); took != wantTook || (err != nil) != wantErr {
				t.Errorf("%s: returned %v after %v, want %v", name, err, took, wantTook)
			}
			f.rules.Clear()
		}
		f.add(rules.Rule{Effect: rules.Latency, Latency: "2s"})
		f.add(rules.Rule{Effect: rules.Latency, Latency: "{uniform: [2900ms, 3100ms]}"})
		check("two delays", 5*time.Second, false)
		f.add(rules.Rule{Effect: rules.Outage, Mode: rules.ModeRefuse})
		_, err := f.kms.ListKeys(t.Context(), nil) // the error that docs/faults.md names
		if !errors.As(err, new(*smithyhttp.RequestSendError)) || !errors.Is(err, io.EOF) {
			t.Errorf("refuse: %v", err)
		}
		check("refuse", 0, true)
		f.add(rules.Rule{Effect: rules.Outage, Mode: rules.ModeHang})
		check("hang", 20*time.Second, true)
		hang := f.add(rules.Rule{Effect: rules.Outage, Mode: rules.ModeHang})
		time.AfterFunc(7*time.Second, func() { f.rules.Remove(hang.ID) })
		check("hang until removed", 7*time.Second, true)
		f.add(rules.Rule{Effect: rules.Outage, Mode: rules.ModeHang, For: "4s"})
		check("hang until expired", 4*time.Second, true)
		f.checkLog("DescribeKey", "200 latency", "0 outage", "0 outage", "0 outage", "0 outage")
		check("healed", 0, false)
	})
}

// TestRuleMatchesAccountOnFirstRequest uses credentials that the gateway has never seen.
func TestRuleMatchesAccountOnFirstRequest(t *testing.T) {
	identity := &operate.Identity{Text: []byte(`developmentKeys: true
accounts:
  - id: "111122223333"
    users:
      - {name: alice, policies: [AdministratorAccess], accessKeys: [{id: AKIAALICEEXAMPLE0001, secret: alices-secret-for-tests}]}
    roles:
      - name: auditor
        trustPolicy: {Version: "2012-10-17", Statement: [{Effect: Allow, Principal: {AWS: "111122223333"}, Action: "sts:AssumeRole"}]}
        policies: [AdministratorAccess]
`)}
	synctest.Test(t, func(t *testing.T) {
		f := newFaultFixture(t, operate.Options{Identity: identity}, nil)
		f.add(rules.Rule{Effect: rules.Throttle, Account: "111122223333"})
		alice := f.kms.As("AKIAALICEEXAMPLE0001", "alices-secret-for-tests")
		o := alice.Options()
		session, err := sts.New(sts.Options{Region: o.Region, BaseEndpoint: o.BaseEndpoint, Credentials: o.Credentials, HTTPClient: f.HTTP}).AssumeRole(t.Context(),
			&sts.AssumeRoleInput{RoleArn: aws.String("arn:aws:iam::111122223333:role/auditor"), RoleSessionName: aws.String("test")})
		kmstest.OK(t, err)
		auditor := f.kms.With(func(o *kms.Options) {
			c := session.Credentials
			o.Credentials = credentials.NewStaticCredentialsProvider(*c.AccessKeyId, *c.SecretAccessKey, *c.SessionToken)
		})
		for _, u := range []kmstest.User{alice, auditor} {
			_, err := u.CreateKey(t.Context(), &kms.CreateKeyInput{})
			kmstest.Refused(t, err, "ThrottlingException")
		}
		f.kms.Make(false)
		if n := f.keyCount(); n != 1 {
			t.Errorf("the other account has %d keys, want 1: identifying a caller must not execute its request", n)
		}
		f.checkAudit("CreateKey", "ThrottlingException throttle", "ThrottlingException throttle", "")

		for caller, u := range map[string]kmstest.User{"user/alice": alice, "role/auditor": auditor} {
			f.rules.Clear()
			rule := f.add(rules.Rule{Effect: rules.Error, Error: "ServiceUnavailable", Caller: "arn:aws:iam::111122223333:" + caller})
			alice.ListAliases(t.Context(), nil)
			auditor.ListAliases(t.Context(), nil)
			_, err := u.ListAliases(t.Context(), nil)
			kmstest.Refused(t, err, "ServiceUnavailable")
			if rule, _ = f.rules.Get(rule.ID); rule.Hits != 2 {
				t.Errorf("the rule for %s has %d hits, want 2", caller, rule.Hits)
			}
		}
	})
}

func TestCheckersIgnoreInjectedResponses(t *testing.T) {
	file := filepath.Join(t.TempDir(), "run.jsonl")
	synctest.Test(t, func(t *testing.T) {
		f := newFaultFixture(t, operate.Options{}, nil)
		_, err := recorder.Start(t.Context(), f.Client(), file, recorder.DefaultMaxBytes)
		kmstest.OK(t, err)
		key := f.kms.Make(false)
		blob := f.kms.Seal(key, "order")
		f.add(rules.Rule{Effect: rules.Error, Error: "NotFoundException", Key: key, Count: 2})
		f.add(rules.Rule{Effect: rules.LostResponse, Operation: "DisableKey"})
		time.Sleep(time.Second)
		_, err = f.kms.Describe(key)
		kmstest.Refused(t, err, "NotFoundException")
		_, err = f.kms.Decrypt(t.Context(), &kms.DecryptInput{CiphertextBlob: blob})
		kmstest.Refused(t, err, "NotFoundException")
		if _, err := f.kms.DisableKey(t.Context(), &kms.DisableKeyInput{KeyId: &key}); err == nil {
			t.Error("the response was not lost")
		}
		time.Sleep(time.Second)
		if m, err := f.kms.Describe(key); err != nil || m.Enabled {
			t.Errorf("the request whose response was lost had no effect: %v", err)
		}
		_, err = recorder.Stop(t.Context(), f.Client())
		kmstest.OK(t, err)
	})
	text, err := os.ReadFile(file)
	kmstest.OK(t, err)
	h, err := history.Read(bytes.NewReader(text))
	kmstest.OK(t, err)
	if v := clients.CheckAll(h, clients.Options{})[0]; !v.OK() || len(h.Injected) != 2 || len(h.Entries) != 4 {
		t.Errorf("%d entries and %d injected responses: %+v", len(h.Entries), len(h.Injected), v)
	}
	h.Entries = append(h.Entries, h.Injected...)
	if v := clients.CheckAll(h, clients.Options{})[0]; v.OK() {
		t.Error("the history passes even with the injected responses, so the test shows nothing")
	}
}

func TestInterceptorObservesAndHoldsRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		release := make(chan struct{})
		var seen rules.Request
		var outcome string
		f := newFaultFixture(t, operate.Options{}, func(_ context.Context, req *rules.Request, next func() rules.Response) {
			if req.Operation != "CreateKey" {
				next()
				return
			}
			<-release
			outcome, seen = string(next().Body), *req
		})
		var key string
		var wg sync.WaitGroup
		wg.Go(func() { key = f.kms.Make(false) })
		time.Sleep(time.Second)
		if n := f.keyCount(); n != 0 {
			t.Error("a held request was executed")
		}
		close(release)
		wg.Wait()
		if !strings.Contains(outcome, key) {
			t.Errorf("observed response %q lacks %q", outcome, key)
		}
		if seen.Region != "us-east-1" {
			t.Errorf("observed Region = %q, want us-east-1", seen.Region)
		}
		if seen.Account != "000000000000" {
			t.Errorf("observed account = %q, want 000000000000", seen.Account)
		}
		if seen.InvocationID == "" {
			t.Error("the observed request has no invocation ID")
		}
	})
}

func TestCallsWithoutANodeHaveAnAccount(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFaultFixture(t, operate.Options{}, nil)
		_, err := f.kms.As("test", "wrong").ListKeys(t.Context(), nil) // not the account's request
		kmstest.Refused(t, err, "InvalidSignatureException")
		kmstest.OK(t, f.Stop(t.Context(), "us-east-1/1"))
		_, err = f.kms.ListKeys(t.Context(), nil)
		kmstest.Refused(t, err, "KMSInternalException")
		f.checkLog("ListKeys", "500 KMSInternalException")
	})
}

func TestClientThatLeftGetsNoStatus(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, leave := context.WithCancel(t.Context())
		// The client leaves before the node's turn. A node in the gateway's process responds all the same.
		leaveFirst := func(served context.Context, _ *rules.Request, next func() rules.Response) {
			leave()
			<-served.Done()
			next()
		}
		var calls rules.Log
		c := bubbletest.Serve(t, bubbletest.Options{Gateway: gateway.Config{Calls: &calls, Intercept: leaveFirst}})
		_, err := c.KMS("us-east-1").Trying(1).ListKeys(ctx, &kms.ListKeysInput{})
		synctest.Wait()
		if logged, _ := calls.Calls(rules.Filter{}); err == nil || len(logged) != 1 || logged[0].Status != 0 {
			t.Errorf("the client got %v, but the log has %+v", err, logged)
		}
	})
}
