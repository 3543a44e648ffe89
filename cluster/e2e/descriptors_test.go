package e2e

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"

	"github.com/meridian-kms/meridian/cluster/clustertest"
	"github.com/meridian-kms/meridian/cluster/kmstest"
)

// TestIdleConnectionsLeaveDescriptors opens more connections than the server has file descriptors. Each must be
// served, and the store must still be able to create files.
func TestIdleConnectionsLeaveDescriptors(t *testing.T) {
	skipIfShort(t)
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
