package e2e

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"os/exec"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"

	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/test/clustertest"
	"github.com/meridian-kms/meridian/internal/sizetest"
)

// TestIdleConnectionsLeaveDescriptors opens more connections than the server has file descriptors. Each must be
// served, and the store must still be able to create files.
func TestIdleConnectionsLeaveDescriptors(t *testing.T) {
	skipIfShort(t)
	sizetest.Slow(t)
	t.Parallel()
	gateway := address(clustertest.FreePort(t, 1, 1))
	const script = `ulimit -n 256 && exec "$0" serve --listen "$1" --data "$2" --regions us-east-1 -o json`
	startUntilReady(t, exec.Command("sh", "-c", script, program, gateway, t.TempDir()))
	for range 300 {
		conn, err := net.Dial("tcp", gateway)
		ok(t, err)
		defer conn.Close()
		ok(t, conn.SetDeadline(time.Now().Add(time.Minute))) // less than the server's idle timeout
		_, err = io.WriteString(conn, "GET /_meridian/health HTTP/1.1\r\nHost: localhost\r\n\r\n")
		ok(t, err)
		_, err = http.ReadResponse(bufio.NewReader(conn), nil)
		ok(t, err)
	}
	client := kmstest.At(t, httpClient, east, gateway)
	for range 100 { // enough to fill a memtable
		_, err := client.CreateKey(t.Context(), &kms.CreateKeyInput{Description: new(strings.Repeat("x", 8000))})
		ok(t, err)
	}
}

// TestHeldRequestsLeaveOtherRegionsReachable has an outage hold requests on half of the server's descriptors.
// Another Region must serve a client without displacing any of them.
func TestHeldRequestsLeaveOtherRegionsReachable(t *testing.T) {
	skipIfShort(t)
	sizetest.Slow(t)
	t.Parallel()
	c := &cluster{t: t, port: clustertest.FreePort(t, 2, 1)}
	const script = `ulimit -n 512 && exec "$0" serve --listen "$1" --data "$2" --regions us-east-1,eu-west-1 -o json`
	startUntilReady(t, exec.Command("sh", "-c", script, program, c.gatewayAddr(), t.TempDir()))
	c.step(t, overHTTP+"rule add outage --region us-east-1 --mode hang")

	const request = "POST / HTTP/1.1\r\nHost: localhost\r\nX-Amz-Target: TrentService.ListKeys\r\n" +
		"Authorization: AWS4-HMAC-SHA256 Credential=test/20260101/us-east-1/kms/aws4_request\r\n" +
		"Content-Type: application/x-amz-json-1.1\r\nContent-Length: 2\r\n\r\n{}"
	var ended atomic.Int64
	for range 256 {
		conn, err := net.Dial("tcp", c.gatewayAddr())
		ok(t, err)
		defer conn.Close()
		_, err = io.WriteString(conn, request)
		ok(t, err)
		go func() {
			_, _ = conn.Read(make([]byte, 1)) // a response or an error
			ended.Add(1)
		}()
	}

	kmstest.At(t, httpClient, west, c.gatewayAddr()).Make(false)
	if got := ended.Load(); got != 0 {
		t.Errorf("%d held requests ended before %s responded, want none", got, west)
	}
}
