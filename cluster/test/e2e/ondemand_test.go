package e2e

import (
	"io"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/cluster/test/clustertest"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/region/layout"
)

// A Region that started on demand must work with the CLI and survive a kill, while the ports that
// cluster.json assigns to nodes belong to another program.
func TestServeKeepsOnDemandRegions(t *testing.T) {
	skipIfShort(t)
	sizetest.Slow(t)
	t.Parallel()
	const oregon = "us-west-2"
	port := clustertest.FreePort(t, len(regions())+1, 1)
	for _, taken := range []int{layout.RegionPort(port, 1) + 1, layout.RegionPort(port, 1) + 1 + layout.InternalOffset, layout.RegionPort(port, 4)} {
		l, err := net.Listen("tcp", address(taken))
		ok(t, err)
		defer l.Close()
	}
	data := filepath.Join(t.TempDir(), strings.Repeat("too-long-for-a-socket-", 5))
	s := serveAt(t, port, "--data", data)
	key := s.client(east).Make(true)
	s.client(east).Replicate(key, s.clientAt(oregon, s.gatewayAddr(), 1))
	blob := s.client(east).Seal(key, "hello")
	s.do(t, "kill", oregon)
	s.do(t, "start", oregon)
	s.do(t, "clock", "advance", "1d")
	s.do(t, "verify")
	ok(t, s.process.Process.Kill())
	_ = s.process.Wait() // returns an error because the process was killed

	s = serveAt(t, port, "--data", data)
	s.clientAt(oregon, s.gatewayAddr(), 1).Opens(blob, "hello")
	resp, err := http.Get("http://" + s.gatewayAddr() + "/_meridian/nodes/" + oregon + "/1/metrics")
	ok(t, err)
	defer resp.Body.Close()
	if text, err := io.ReadAll(resp.Body); err != nil || !strings.Contains(string(text), `node="us-west-2/1"`) {
		t.Errorf("node metrics: %v\n%.500s", err, text)
	}
	s.data = data // down does not follow AWS_ENDPOINT_URL_KMS
	s.do(t, "down")
	ok(t, s.process.Wait())
}
