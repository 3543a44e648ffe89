package region_test

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region"
)

// A node that is behind the session token waits up to two seconds and then forwards to the leader.
// Without a leader it returns a retryable error, never data older than the token.
func TestSessionTokenWait(t *testing.T) {
	for _, c := range []struct {
		name    string
		level   string
		happens func(*fixture) // runs concurrently with the request
		took    time.Duration
		code    string
	}{
		{name: "node catches up", level: "eventual", happens: func(fx *fixture) { time.Sleep(time.Second); fx.group.ResumeApply(2) }, took: time.Second},
		{name: "forwarded to the leader", level: "eventual", took: 2 * time.Second},
		{name: "session level", level: "session", took: 2 * time.Second},
		{name: "bounded level", level: "bounded=60000", took: 2 * time.Second},
		{name: "no leader", level: "session", happens: func(fx *fixture) { fx.group.Depose() }, took: 5 * time.Second, code: kmsapi.KMSInternalException},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				fx := newFixture(t)
				fx.lead(0)
				fx.group.PauseApply(2)
				var created kmsapi.CreateKeyResponse
				fx.do(0, "CreateKey", `{}`, &created)
				if c.happens != nil {
					go c.happens(fx)
				}
				begun := time.Now()
				call, err := fx.inSession(2, c.level, fmt.Sprintf("%s.1.1", place.Region), input("KeyId", *created.KeyMetadata.KeyId))
				took := time.Since(begun)
				if c.code == "" && err != nil {
					t.Errorf("the read returned %v, want success", err)
				}
				if c.code != "" && code(err) != c.code {
					t.Errorf("the read returned %v, want %s", err, c.code)
				}
				if took < c.took || took > c.took+time.Second/2 {
					t.Errorf("the read took %v, want %v or up to 500ms more", took, c.took)
				}
				if err != nil {
					var f *kmsapi.Error
					if !errors.As(err, &f) || f.StatusCode() < http.StatusInternalServerError || !strings.Contains(f.Message, "try again") {
						t.Errorf("error is not retryable: %v", err)
					}
					return
				}
				s, err := region.ParseSession(call.ResponseHeader(region.HeaderSession))
				if err != nil || s.Seq < 1 {
					t.Errorf("response has session token %q, %v", call.ResponseHeader(region.HeaderSession), err)
				}
			})
		})
	}
}

// inSession sends DescribeKey with a session token to node i.
func (fx *fixture) inSession(i int, level, session, body string) (*kmsapi.Call, error) {
	return fx.sendInSession(i, "DescribeKey", level, session, body)
}

func (fx *fixture) sendInSession(i int, operation, level, session, body string) (*kmsapi.Call, error) {
	call := &kmsapi.Call{
		RequestID: "in-session", Consistency: level, Session: session,
		Caller: kmsapi.Principal{Account: "000000000000", ARN: "arn:aws:iam::000000000000:root", AccessKeyID: "test"},
		Raw:    kmsapi.Raw{Header: map[string][]string{"X-Operation": {operation}}, Body: []byte(body)},
	}
	_, err := fx.dispatch(fx.t.Context(), i, operation, call)
	return call, err
}

// A cryptographic request that fails on a lagging node is retried there once the node has caught up. The token must
// cover the state that the retry saw, or the client's next read could go back to the one that caused the failure.
func TestSessionTokenCoversRetry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fx := newFixture(t)
		fx.lead(0)
		fx.group.PauseApply(2)
		var created kmsapi.CreateKeyResponse
		fx.do(0, "CreateKey", `{}`, &created)
		time.AfterFunc(100*time.Millisecond, func() { fx.group.ResumeApply(2) })

		body := input("KeyId", *created.KeyMetadata.KeyId, "Plaintext", "aGk=")
		call, err := fx.sendInSession(2, "Encrypt", "session", "", body)
		if err != nil {
			t.Fatal(err)
		}
		token := call.ResponseHeader(region.HeaderSession)
		if s, err := region.ParseSession(token); err != nil || s.Seq < 1 {
			t.Errorf("the session token %q does not cover the key's creation: %v", token, err)
		}
	})
}

// A life can begin in the log, so a lagging node may get a token from a life that it does not know yet.
func TestSessionTokenOfLaterLife(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const follower = 2
		fx := newFixture(t)
		fx.lead(0)
		fx.syncNodes()
		fx.group.PauseApply(follower)
		if err := fx.nodes[0].BeginLifeAfter(t.Context(), 1); err != nil {
			t.Fatal(err)
		}
		out, write, err := fx.call(0, "CreateKey", "", `{}`)
		if err != nil {
			t.Fatal(err)
		}

		token := write.ResponseHeader(region.HeaderSession)
		body := input("KeyId", *out.(*kmsapi.CreateKeyResponse).KeyMetadata.KeyId)
		if _, err := fx.inSession(follower, "session", token, body); err != nil {
			t.Errorf("DescribeKey with the token %s of the key's creation returned %v", token, err)
		}
	})
}

// After a restore, or in a new cluster, a client's token can name a life that the Region has never had.
func TestSessionTokenOfAnotherLogIsIgnored(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fx := newFixture(t)
		fx.lead(0)
		if err := fx.nodes[0].BeginLifeAfter(t.Context(), 1); err != nil {
			t.Fatal(err)
		}
		fx.syncNodes()

		for _, token := range []string{place.Region + ".1.1000", place.Region + ".3.1000", "sa-east-1.2.1000"} {
			for node := range fx.nodes {
				begun := time.Now()
				if _, err := fx.sendInSession(node, "ListKeys", "session", token, `{}`); err != nil {
					t.Errorf("node %d, token %s: ListKeys returned %v", node, token, err)
				}
				if took := time.Since(begun); took >= time.Second {
					t.Errorf("node %d, token %s: ListKeys waited %v for a record of another log", node, token, took)
				}
			}
		}
	})
}
