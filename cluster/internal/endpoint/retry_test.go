package endpoint_test

import (
	"context"
	"errors"
	"net/http"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/endpoint"
)

func TestRetries(t *testing.T) {
	failing := func(err error) endpoint.Endpoint {
		return endpoint.Endpoint{URL: "http://localhost:5000", HTTP: &http.Client{Transport: transport(func(*http.Request) (*http.Response, error) {
			return nil, err
		})}}
	}
	const throttled = `{"__type":"ThrottlingException"}`
	for _, c := range []struct {
		name, operation   string
		e                 endpoint.Endpoint
		retries, attempts int
	}{
		{"off by default", "ListKeys", stub(400, throttled), 0, 1},
		{"throttling", "ListKeys", stub(400, throttled), 3, 4},
		{"throttling by a proxy", "ListKeys", stub(429, "slow down"), 3, 4},
		{"server error", "DescribeKey", stub(500, `{"__type":"KMSInternalException"}`), 3, 4},
		{"connection reset", "GetKeyPolicy", failing(syscall.ECONNRESET), 3, 4},
		{"timeout", "GetKeyPolicy", failing(context.DeadlineExceeded), 3, 4},
		{"write", "CreateKey", stub(500, `{"__type":"KMSInternalException"}`), 3, 1},
		{"access denied", "DescribeKey", stub(400, `{"__type":"AccessDeniedException"}`), 3, 1},
		{"missing operation", "ListGrants", stub(501, ""), 3, 1},
		{"connection refused", "ListKeys", failing(syscall.ECONNREFUSED), 3, 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			attempts, next := 0, c.e.HTTP.Transport
			c.e.Retries, c.e.HTTP.Transport = c.retries, transport(func(r *http.Request) (*http.Response, error) {
				attempts++
				return next.RoundTrip(r)
			})
			a, err := c.e.Call(t.Context(), "us-east-1", c.operation, map[string]any{})
			if attempts != c.attempts || err == nil && a.Code == "" {
				t.Errorf("%s: %d attempts ended with %v, %v; want %d and the last failure", c.name, attempts, a, err, c.attempts)
			}
		})
	}
}

func TestCancelInterruptsBackoff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(time.Second, cancel)
		e := stub(400, `{"__type":"ThrottlingException"}`)
		e.Retries = 100
		if _, err := e.Call(ctx, "us-east-1", "ListKeys", map[string]any{}); !errors.Is(err, context.Canceled) {
			t.Errorf("got %v, want context.Canceled", err)
		}
	})
}
