package node_test

import (
	"bytes"
	"encoding/json"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/meridian-kms/meridian/region/node/nodetest"
)

// getProbe fetches /_meridian/<endpoint> from a node and returns the HTTP status and the decoded
// JSON.
func getProbe(c *nodetest.Cluster, name, endpoint string) (int, map[string]any) {
	c.T.Helper()
	n, _ := c.File.Node(name)
	resp, text := send(c, must(http.NewRequestWithContext(c.T.Context(), http.MethodGet, "http://"+n.KMS+"/_meridian/"+endpoint, nil))(c.T))
	var got map[string]any
	if err := json.Unmarshal([]byte(text), &got); err != nil {
		c.T.Fatalf("%s: %s %q", endpoint, resp.Status, text)
	}
	return resp.StatusCode, got
}

// TestHealthReadyInfo checks the probe endpoints on the public port, with and without a Raft
// quorum.
func TestHealthReadyInfo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.New(t, 2, "us-east-1")
		c.Ready()
		if status, got := getProbe(c, eastNode, "ready"); status != http.StatusOK || got["ready"] != true || got["why"] != nil {
			t.Errorf("a node that is ready: %d, %v", status, got)
		}
		if _, got := getProbe(c, eastNode, "info"); got["name"] != eastNode || got["region"] != "us-east-1" || len(got["digest"].(string)) != 64 {
			t.Errorf("info: %v", got)
		}
		if err := must(c.Connect(eastNode))(t).CheckServing(t.Context()); err != nil {
			t.Errorf("a ready node does not serve requests: %v", err)
		}
		c.Stop("us-east-1/2")
		c.Stop(eastNode)
		c.Start(eastNode) // one node of two cannot elect a leader
		if status, got := getProbe(c, eastNode, "health"); status != http.StatusOK || got["status"] != "alive" {
			t.Errorf("liveness probe: %d, %v", status, got)
		}
		status, got := getProbe(c, eastNode, "ready")
		reason, _ := got["why"].(string)
		if status != http.StatusServiceUnavailable || got["ready"] != false || !strings.Contains(reason, "has not caught up") {
			t.Errorf("a node without a majority: %d, %v", status, got)
		}
		if must(c.Connect(eastNode))(t).CheckServing(t.Context()) == nil {
			t.Error("a node without a majority serves clients")
		}
	})
}

// TestProfilesRequireOperator checks that pprof profiles require an operator certificate.
func TestProfilesRequireOperator(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.New(t, 1, "us-east-1")
		for _, what := range []string{"heap", "goroutine", "mutex"} {
			var out bytes.Buffer
			if err := must(c.Connect(eastNode))(t).Profile(t.Context(), what, 1, &out); err != nil || !bytes.HasPrefix(out.Bytes(), []byte{0x1f, 0x8b}) {
				t.Errorf("%s: %d bytes, %v; want gzip data", what, out.Len(), err)
			}
		}
		plain := &http.Client{Transport: &http.Transport{DialContext: unauthenticatedDialer(c, eastNode, 'A')}}
		if resp, err := plain.Get("http://node/debug/pprof/heap"); err == nil {
			resp.Body.Close()
			t.Errorf("without a certificate: %s", resp.Status)
		}
	})
}
