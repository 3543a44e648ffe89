package gateway

import (
	"io"
	"net"
	"net/http"
	"testing"
)

// A node closes its idle connections when it stops. The gateway must not send a write over a
// closed connection, because the outcome would be unknown.
//
// The node is a fake because this check uses a TCP socket, and real nodes in virtual time have none.
func TestClosedConnectionIsNotReused(t *testing.T) {
	g := newTestGateway(t, "eu-west-1")
	node := g.nodes["eu-west-1/1"]
	for range 20 {
		r := g.signed(t, "eu-west-1", "CreateKey")
		r.URL.Path = "/dedicated" // requests for / share a multiplexed connection
		if resp, body := send(t, r); resp.StatusCode != http.StatusTeapot {
			t.Fatalf("response = %d %s, want the node's 418", resp.StatusCode, body)
		}
		for conn := range node.conns.Range {
			conn.(net.Conn).Close()
		}
	}
}

// An unsolicited response from a node must not be returned as the response to the next request.
// The node is a fake because a real one never sends two responses.
func TestUnsolicitedResponseIsDropped(t *testing.T) {
	g := newTestGateway(t, "eu-west-1")
	g.nodes["eu-west-1/1"].do = func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		c, out, _ := w.(http.Hijacker).Hijack()
		defer c.Close()
		_, _ = out.WriteString("HTTP/1.1 200 OK\r\nContent-Length: 7\r\n\r\n" + string(body) + "HTTP/1.1 200 OK\r\nContent-Length: 6\r\n\r\nothers")
		_ = out.Flush()
		_, _ = io.Copy(io.Discard, c) // block until the gateway closes the connection
	}
	for range 10 {
		if _, body := send(t, g.signed(t, "eu-west-1", "Decrypt")); body != `{"a":1}` {
			t.Fatalf("body = %q, want the solicited %q", body, `{"a":1}`)
		}
	}
}
