package stack

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/region/httpserver"
)

func TestDecodedSizeIsLimited(t *testing.T) {
	for name, tc := range map[string]struct {
		body string
		fits bool
	}{
		"a large secret":   {`{"SecretString":"` + strings.Repeat(`{\"a\":1},`, 6500) + `"}`, true},
		"a large template": {"TemplateBody=" + strings.Repeat("%7B", 1<<20), true},
		"small objects":    {strings.Repeat(`{},`, 100_000), false},
		"numbers":          {strings.Repeat(`0,`, 400_000), false},
		"parameters":       {strings.Repeat(`a&`, 400_000), false},
		"a long string":    {strings.Repeat(`a`, 6<<20), false},
	} {
		if err := reserveDecoded(t.Context(), []byte(tc.body)); (err == nil) != tc.fits {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

// TestUnfinishedRequestsAreEvicted sends requests that the proxy must read completely, and that
// together exceed the memory limit. The first must get an error that clients retry.
func TestUnfinishedRequestsAreEvicted(t *testing.T) {
	const length = 12 << 20
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := httpserver.New(httpserver.Config{Handler: newFixture(t).proxy()})
	go func() { _ = server.Serve(l) }()
	defer server.Close()
	request := fmt.Sprintf("POST / HTTP/1.1\r\nHost: a\r\nContent-Length: %d\r\n"+
		"Authorization: AWS4-HMAC-SHA256 Credential=test/20260101/us-east-1/iam/aws4_request\r\n\r\n%s",
		length+1, strings.Repeat("a", length))
	statuses := make(chan string, 3)
	for range cap(statuses) {
		c, err := net.Dial("tcp", l.Addr().String())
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
