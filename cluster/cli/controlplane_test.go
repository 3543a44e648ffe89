package cli

import (
	"encoding/json"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/cluster/frontdoor"
	"github.com/meridian-kms/meridian/region/layout"
)

// During an upgrade, the gateway runs an earlier release than the CLI.
func TestFaultCommandsWithEarlierGateway(t *testing.T) {
	for name, body := range map[string]string{
		"without the control API": "404 page not found",
		"without the route":       `{"error": "unknown route"}`,
	} {
		t.Run(name, func(t *testing.T) {
			gateway := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if r.URL.Path != "/_meridian/" {
					http.Error(w, body, http.StatusNotFound)
					return
				}
				_ = json.NewEncoder(w).Encode(frontdoor.Overview{ClusterID: "c"})
			}))
			defer gateway.Close()
			const unused = "127.0.0.1:1"
			node := layout.Node{Name: "us-east-1/1", ID: "n", KMS: unused, Internal: unused, NATS: unused}
			file := &layout.Cluster{
				Format: layout.Format, ID: "c", Host: "127.0.0.1", Port: gateway.Listener.Addr().(*net.TCPAddr).Port,
				Regions: []layout.Region{{Name: "us-east-1", Port: 1, Nodes: []layout.Node{node}}},
			}
			data := t.TempDir()
			if err := layout.WriteCluster(layout.Dir(data), file); err != nil {
				t.Fatal(err)
			}
			for _, step := range [][2]string{
				{"partition us-east-1 us-east-1", "injected"},
				{"faults", "partition us-east-1 <-> us-east-1"},
				{"faults", "earlier release"},
				{"heal", "healed"},
				{"faults", "no active faults"},
			} {
				if stdout, stderr := runCommand(data, strings.Fields(step[0])...); !strings.Contains(stdout+stderr, step[1]) {
					t.Errorf("%s: want %q, got:\n%s%s", step[0], step[1], stdout, stderr)
				}
			}
		})
	}
}
