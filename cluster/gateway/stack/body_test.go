package stack

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/region/api/httpserver"
)

// serveProxy serves a proxy as the gateway does, with its memory limit, and returns the address.
func serveProxy(t *testing.T, p *Proxy) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := httpserver.New(httpserver.Config{Handler: p})
	go func() { _ = server.Serve(l) }()
	t.Cleanup(func() { server.Close() })
	return l.Addr().String()
}

// TestInspectedBodies checks that any text up to maxControlBody is forwarded, but not any number of values.
func TestInspectedBodies(t *testing.T) {
	sizetest.Slow(t)
	backend := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
	}))
	defer backend.Close()
	f := newFixture(t)
	f.upstream = backend
	p := f.proxy()
	p.EnforceKeys = true
	addr := serveProxy(t, p)
	longest := func(start, unit, end string) string {
		return start + strings.Repeat(unit, (maxControlBody-len(start+end))/len(unit)) + end
	}
	for _, tc := range []struct {
		name, service, body string
		status              int
	}{
		{"JSON in a string", "ssm", longest(`{"Value":"`, `{\"a\":1},`, `"}`), http.StatusOK},
		{"an email", "ses", longest("Action=SendRawEmail&RawMessage.Data=", "a", ""), http.StatusOK},
		{"a longer email", "ses", longest("", "a", "") + "a", http.StatusBadRequest},
		{"small objects", "ssm", `{"a":"\\","b":[` + strings.Repeat(`{},`, 100_000) + `0]}`, http.StatusBadRequest},
		{"numbers", "ssm", `{"b":[` + strings.Repeat(`0,`, 400_000) + `0]}`, http.StatusBadRequest},
		{"parameters", "ses", strings.Repeat(`a&`, 400_000), http.StatusBadRequest},
	} {
		r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+addr, strings.NewReader(tc.body))
		if err != nil {
			t.Fatal(err)
		}
		r.Header.Set("Authorization", "AWS4-HMAC-SHA256 Credential=test/20260101/us-east-1/"+tc.service+"/aws4_request")
		r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		if tc.service == "ssm" {
			r.Header.Set("Content-Type", "application/x-amz-json-1.1")
			r.Header.Set("X-Amz-Target", "AmazonSSM.PutParameter")
		}
		resp, err := http.DefaultClient.Do(r)
		if err != nil {
			t.Fatalf("%s: %v", tc.name, err)
		}
		resp.Body.Close()
		if resp.StatusCode != tc.status {
			t.Errorf("%s: got %s, want %d", tc.name, resp.Status, tc.status)
		}
	}
}

func TestLargeDecodesTakeTurns(t *testing.T) {
	p := newFixture(t).proxy()
	synctest.Test(t, func(t *testing.T) {
		p.largeDecode = make(chan struct{}, 1) // only a channel of the bubble lets its time advance
		newCall := func() *call { return p.newCall(httptest.NewRequest(http.MethodPost, "/", nil)) }
		first := newCall()
		for range 2 { // the request and its response
			if err := first.reserveDecoded(maxControlBody, 0); err != nil {
				t.Fatal(err)
			}
		}
		if err := newCall().reserveDecoded(1<<20, 0); err != nil {
			t.Errorf("a smaller body got %v", err)
		}
		if err := newCall().reserveDecoded(maxControlBody, 0); !errors.Is(err, httpserver.ErrBodyEvicted) {
			t.Errorf("a second large body got %v", err)
		}
		time.AfterFunc(time.Second, first.endDecoding)
		if err := newCall().reserveDecoded(maxControlBody, 0); err != nil {
			t.Errorf("a large body got %v after the first had ended", err)
		}
	})
}

// TestUnfinishedRequestsAreEvicted sends requests that the proxy must read completely, and that
// together exceed the memory limit. The first must get an error that clients retry.
func TestUnfinishedRequestsAreEvicted(t *testing.T) {
	const length = 12 << 20
	addr := serveProxy(t, newFixture(t).proxy())
	request := fmt.Sprintf("POST / HTTP/1.1\r\nHost: a\r\nContent-Length: %d\r\n"+
		"Authorization: AWS4-HMAC-SHA256 Credential=test/20260101/us-east-1/iam/aws4_request\r\n\r\n%s",
		length+1, strings.Repeat("a", length))
	statuses := make(chan string, 3)
	for range cap(statuses) {
		c, err := net.Dial("tcp", addr)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		_, _ = io.WriteString(c, request) // fails if this request is evicted
		go func() {
			resp, err := http.ReadResponse(bufio.NewReader(c), nil)
			if err != nil {
				statuses <- err.Error()
				return
			}
			resp.Body.Close()
			statuses <- resp.Status
		}()
	}
	if got := <-statuses; got != "503 Service Unavailable" {
		t.Errorf("the evicted request got %q", got)
	}
}
