package gateway

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/region/peer/forward"
)

// TestAttackLastByteLate checks that a write whose body is one byte short is rejected and never
// reaches a node.
func TestAttackLastByteLate(t *testing.T) {
	for _, operation := range []string{"DisableKey", "PutKeyPolicy", "RevokeGrant"} {
		g := newTestGateway(t, "")
		r := g.signed(t, "us-east-1", operation)
		conn, err := net.Dial("tcp", strings.TrimPrefix(g.URL, "http://"))
		if err != nil {
			t.Fatal(err)
		}
		body := `{"KeyId":"k"}`
		fmt.Fprintf(conn, "POST / HTTP/1.1\r\nHost: localhost\r\nAuthorization: %s\r\nX-Amz-Target: %s\r\nContent-Length: %d\r\n\r\n%s",
			r.Header.Get("Authorization"), r.Header.Get("X-Amz-Target"), len(body), body[1:])
		if err := conn.(*net.TCPConn).CloseWrite(); err != nil {
			t.Fatal(err)
		}
		resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
		if err != nil {
			t.Fatalf("%s: no response: %v", operation, err)
		}
		output, err := io.ReadAll(resp.Body)
		if err != nil {
			t.Error(err)
		}
		conn.Close()
		wantAPIError(t, resp, string(output), 400, "SerializationException", "Nothing was done")
		if n := g.nodes["us-east-1/1"].calls.Load() + g.nodes["us-east-1/2"].calls.Load(); n != 0 {
			t.Errorf("%s: %d nodes received an incomplete request", operation, n)
		}
	}
}

// TestRetryKeepsRequestID checks that a retry on another node keeps the request ID, so that the
// Region does not reject the signature as a replay. A request ID sent by the client is ignored.
//
// The nodes are fakes because real ones do not reveal the headers that they received.
// TestOnlyIdempotentRequestsAreRetried checks the effect on real nodes.
func TestRetryKeepsRequestID(t *testing.T) {
	g := newTestGateway(t, "")
	ids := make(chan string, 2)
	for name, n := range g.nodes {
		n.do = func(w http.ResponseWriter, r *http.Request) {
			ids <- r.Header.Get(forward.RequestIDHeader)
			if got := r.Header.Values(forward.RequestIDHeader); len(got) != 2 || !strings.Contains(got[1], "ticket=") {
				t.Errorf("node %s received %q, want one request ID and a ticket", name, got)
			}
			if len(ids) < 2 {
				panic(http.ErrAbortHandler)
			}
		}
	}
	r := g.signed(t, "us-east-1", "CreateKey")
	r.Header.Set("amz-sdk-invocation-id", "i-1")
	r.Header.Set(forward.RequestIDHeader, "invented")
	if resp, body := send(t, r); resp.StatusCode != http.StatusOK {
		t.Fatalf("response = %d %s, want 200", resp.StatusCode, body)
	}
	if first, second := <-ids, <-ids; first != second || len(first) != 36 {
		t.Errorf("request IDs at the two nodes: %q and %q, want the same UUID", first, second)
	}
}
