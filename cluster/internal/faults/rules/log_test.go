package rules

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

func TestLogEntry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l Log
		req, start := request(`{"KeyId":"alias/app"}`), time.Now()
		req.RequestID, req.InvocationID = "request", strings.Repeat("i", 2*maxLogged)
		time.Sleep(1500 * time.Microsecond)
		l.Append(req, Response{Status: 400, Error: &kmsapi.Error{Code: "ThrottlingException"}, Injected: Throttle, Rule: "r1"}, start)
		l.Append(&Request{Operation: "Sign", Region: "eu-west-1"}, Response{}, start)
		want := Call{
			Seq: 1, Time: start.UTC(), Region: "us-east-1", Account: account, Operation: "Decrypt", KeyID: "alias/app",
			Status: 400, Error: "ThrottlingException", Injected: Throttle, Rule: "r1",
			RequestID: "request", InvocationID: req.InvocationID[:maxLogged], LatencyMs: 1.5,
		}
		for _, f := range []Filter{{Operation: "Decrypt"}, {Region: "us-east-1"}, {Account: account}} {
			if calls, _ := l.Calls(f); !slices.Equal(calls, []Call{want}) {
				t.Errorf("%+v:\n got %+v\nwant %+v", f, calls, want)
			}
		}
	})
}

func TestLoggedKey(t *testing.T) {
	for _, c := range []struct {
		body   string
		status int
		want   string
	}{
		{`{"KeyId":"sent","AliasName":"alias/app"}`, 200, "sent"},
		{`{"AliasName":"alias/app"}`, 200, "alias/app"},
		{`{}`, 200, "returned"},
		{`{}`, 400, ""},
	} {
		var l Log
		l.Append(request(c.body), Response{Status: c.status, Body: []byte(`{"KeyId":"returned"}`)}, time.Time{})
		if calls, _ := l.Calls(Filter{}); calls[0].KeyID != c.want {
			t.Errorf("%s with status %d: got %q, want %q", c.body, c.status, calls[0].KeyID, c.want)
		}
	}
}

// TestLogOfManyAccounts gives every request its own account, so that generations are discarded.
func TestLogOfManyAccounts(t *testing.T) {
	var l Log
	const total = 3*logSize + 1
	for i := range total {
		l.Append(&Request{Account: fmt.Sprint(i)}, Response{}, time.Time{})
	}
	first := Filter{Account: "0"}
	if calls, dropped := l.Calls(first); len(calls) != 0 || dropped == 0 {
		t.Errorf("the first account has %d calls and %d dropped, want its call reported as lost", len(calls), dropped)
	}
	l.Clear()
	if _, dropped := l.Calls(first); dropped != 0 || l.Last() != total {
		t.Errorf("after Clear, %d calls are dropped and the last is %d", dropped, l.Last())
	}
}

// TestLossOfOtherKindsIsNotReported floods the log with one operation in one Region.
func TestLossOfOtherKindsIsNotReported(t *testing.T) {
	for _, accounts := range []int{1, 4 * logSize} { // overwritten in the account's ring, or discarded
		var l Log
		l.Append(&Request{Account: "0", Operation: "Sign", Region: "us-east-1"}, Response{}, time.Time{})
		for i := range 4 * logSize {
			flood := Request{Account: fmt.Sprint(i % accounts), Operation: "ListKeys", Region: "us-east-1"}
			l.Append(&flood, Response{}, time.Time{})
		}
		for f, want := range map[Filter]bool{
			{}:                                       true,
			{Operation: "Sign"}:                      true,
			{Operation: "Sign", After: 1}:            false,
			{Operation: "CreateKey"}:                 false,
			{Region: "us-east-1"}:                    true,
			{Operation: "Sign", Region: "eu-west-1"}: false,
		} {
			for _, f.Account = range []string{"", "0"} {
				if _, dropped := l.Calls(f); (dropped > 0) != want {
					t.Errorf("%d accounts, %+v: %d dropped", accounts, f, dropped)
				}
			}
		}
	}
}

func TestLogHasTheSDKsLimitOfAttempts(t *testing.T) {
	for header, want := range map[string]int{"attempt=1; max=3": 3, "ttl=1; attempt=2; max=10": 10, "attempt=1": 0} {
		var log Log
		var req Request
		req.ReadHeaders(http.Header{"Amz-Sdk-Request": {header}})
		log.Append(&req, Response{}, time.Now())
		if calls, _ := log.Calls(Filter{}); calls[0].MaxAttempts != want {
			t.Errorf("%s: got %d, want %d", header, calls[0].MaxAttempts, want)
		}
	}
}

func TestLogKeepsOnlyMessagesThatCannotQuoteSecrets(t *testing.T) {
	for _, c := range []struct {
		code          string
		authenticated bool
		want          string
	}{
		{kmsapi.InvalidSignatureException, false, "text"},
		{kmsapi.IncompleteSignatureException, false, ""},
		{kmsapi.ValidationException, true, ""},
	} {
		var l Log
		resp := Response{Status: 400, Error: kmsapi.Errorf(c.code, "text"), Authenticated: c.authenticated}
		l.Append(&Request{}, resp, time.Time{})
		if calls, _ := l.Calls(Filter{}); calls[0].Message != c.want {
			t.Errorf("%s: logged the message %q, want %q", c.code, calls[0].Message, c.want)
		}
	}
}
