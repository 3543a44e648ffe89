package e2e

import (
	"fmt"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/internal/sizetest"
)

// TestBadInput sends malformed requests. Each must get a clear error, and no process may crash.
func TestBadInput(t *testing.T) {
	skipIfShort(t)
	sizetest.Slow(t)
	t.Parallel()
	c := start(t, []string{east, west}, nodes)
	pids := c.pids(t)
	for _, address := range []string{c.gatewayAddr(), c.endpoint(east), c.node(east, 1)} {
		for i := range 100 { // incomplete requests must not block other clients
			conn, err := new(net.Dialer).DialContext(t.Context(), "tcp", address)
			ok(t, err)
			t.Cleanup(func() { conn.Close() })
			beginnings := []string{"", "POST", "POST / HTTP/1.1\r\nHost: x\r\nX-Amz-Target: TrentService.L", "POST / HTTP/1.1\r\nHost: x\r\nContent-Length: 99999\r\n\r\n{", "\x00\xff\x16\x03\x01"}
			_, err = conn.Write([]byte(beginnings[i%len(beginnings)]))
			ok(t, err)
		}
	}
	const (
		list = "TrentService.ListKeys"
		half = "AWS4-HMAC-SHA256 Credential=test"
	)
	for _, x := range []struct {
		name        string
		call        rawRequest
		status      int
		code        string
		wantMessage string // expected substring of the error message
	}{
		{"unknown target", rawRequest{target: "TrentService.MeltKey", body: "{}"}, 400, "UnknownOperationException", ""},
		{"foreign target", rawRequest{target: "DynamoDB_20120810.ListTables", body: "{}"}, 400, "UnknownOperationException", ""},
		{"no target", rawRequest{body: "{}"}, 400, "UnknownOperationException", ""},
		{"not JSON", rawRequest{target: list, body: `{"Limit":`}, 400, "SerializationException", ""},
		{"a list for an object", rawRequest{target: list, body: `[]`}, 400, "SerializationException", ""},
		{"a string for a number", rawRequest{target: list, body: `{"Limit":"ten"}`}, 400, "SerializationException", ""},
		{"a number for a string", rawRequest{target: "TrentService.DescribeKey", body: `{"KeyId":7}`}, 400, "SerializationException", ""},
		{"deeply nested", rawRequest{target: list, body: strings.Repeat(`{"a":`, 10_000) + "1" + strings.Repeat("}", 10_000)}, 400, "SerializationException", ""},
		{"out of range", rawRequest{target: list, body: `{"Limit":0}`}, 400, "ValidationException", "limit"},
		{"not in the enum", rawRequest{target: "TrentService.CreateKey", body: `{"KeySpec":"AES_999"}`}, 400, "ValidationException", "keySpec"},
		{"required but missing", rawRequest{target: "TrentService.DescribeKey", body: `{}`}, 400, "ValidationException", "keyId"},
		{"no signature", rawRequest{target: list, body: "{}", unsigned: true}, 400, "MissingAuthenticationTokenException", ""},
		{"half a signature", rawRequest{target: list, body: "{}", change: setHeader("Authorization", half)}, 400, "IncompleteSignatureException", ""},
		{"wrong secret", rawRequest{target: list, body: "{}", secret: "tset"}, 400, "InvalidSignatureException", ""},
		{"changed after signing", rawRequest{target: list, body: "{}", change: setHeader("X-Amz-Target", "TrentService.CreateKey")}, 400, "InvalidSignatureException", ""},
		{"signed for another service", rawRequest{target: list, body: "{}", service: "sqs"}, 400, "InvalidSignatureException", "kms"},
		{"signed an hour ago", rawRequest{target: list, body: "{}", at: time.Now().Add(-time.Hour)}, 400, "InvalidSignatureException", "expired"},
		{"signed in an hour", rawRequest{target: list, body: "{}", at: time.Now().Add(time.Hour)}, 400, "InvalidSignatureException", "not yet current"},
		{"unknown Region", rawRequest{
			address: c.gatewayAddr(), target: list, body: "{}", region: "mars-north-1",
		}, 400, "", east},
		{"another Region's endpoint", rawRequest{address: c.endpoint(west), target: list, body: "{}"}, 400, "InvalidSignatureException", ""},
		{"a body without end", rawRequest{target: list, body: `{"Marker":"` + strings.Repeat("x", 2<<20) + `"}`}, 413, "RequestEntityTooLargeException", "1048576"},
	} {
		t.Run(x.name, func(t *testing.T) {
			addresses := []string{c.gatewayAddr(), c.endpoint(east), c.node(east, 2)}
			if x.call.address != "" {
				addresses = []string{x.call.address}
			}
			for _, x.call.address = range addresses {
				a := x.call.send(t)
				if a.status != x.status || x.code != "" && a.code != x.code || !strings.Contains(a.message, x.wantMessage) {
					t.Errorf("at %s: %d %s %q, want %d %s %q", x.call.address, a.status, a.code, a.message, x.status, x.code, x.wantMessage)
				}
				if a.code == "" || a.requestID == "" {
					t.Errorf("at %s: response lacks an error code or request ID: %+v", x.call.address, a)
				}
			}
		})
	}
	if now := c.pids(t); now != pids {
		t.Errorf("processes before: %s\nafter: %s", pids, now)
	}
	c.client(east).Make(false)
}

func setHeader(name, value string) func(*http.Request) {
	return func(r *http.Request) { r.Header.Set(name, value) }
}

// pids returns each node's PID and state as a string, for detecting restarts.
func (c *cluster) pids(t *testing.T) string {
	t.Helper()
	var s strings.Builder
	for _, r := range c.status(t).Regions {
		for _, n := range r.Nodes {
			fmt.Fprintf(&s, "%s=%d/%s ", n.Name, n.PID, n.State)
		}
	}
	return s.String()
}
