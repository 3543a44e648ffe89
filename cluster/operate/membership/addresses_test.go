package membership

import (
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/region/layout"
)

func TestPlanNode(t *testing.T) {
	region := &layout.Region{Name: east, Port: 4576, Nodes: []layout.Node{{Internal: "used:5576", Remote: true}}}
	for _, tc := range []struct {
		name                      string
		listen, listenPeers, host string
		want                      string // KMS, internal and NATS addresses of node 2
	}{
		{"local", "", "", "", "127.0.0.1:4578 127.0.0.1:5578 127.0.0.1:6578"},
		{"local, reachable by peers", "0.0.0.0", "home", "", "127.0.0.1:4578 home:5578 home:6578"},
		{"first on its machine", "", "home", "new", "127.0.0.1:4576 new:5576 new:6576"},
		{"second on its machine", "", "home", "used", "127.0.0.1:4578 used:5578 used:6578"},
		{"joined from the coordinator host", "", "home", "home", "127.0.0.1:4578 home:5578 home:6578"},
		{"gateway on localhost", "localhost", "home", "new", "127.0.0.1:4576 new:5576 new:6576"},
		{"gateway on a loopback address", "::1", "home", "new", "127.0.0.1:4576 new:5576 new:6576"},
		{"gateway open to other machines", "0.0.0.0", "home", "fd00::1", "[fd00::1]:4576 [fd00::1]:5576 [fd00::1]:6576"},
	} {
		n := PlanNode(&layout.Cluster{Host: "127.0.0.1", Listen: tc.listen, ListenPeers: tc.listenPeers}, region, 2, tc.host)
		if got := n.KMS + " " + n.Internal + " " + n.NATS; got != tc.want || n.Remote != (tc.host != "") {
			t.Errorf("%s: got %s and Remote %t, want %s", tc.name, got, n.Remote, tc.want)
		}
	}
}

func TestCheckHost(t *testing.T) {
	for host, valid := range map[string]bool{
		"10.0.0.1": true, "fd00::1": true, "kms-1.example.com": true, "project_node_1": true, strings.Repeat("a", 253): true,
		"": false, "0.0.0.0": false, "::": false, "kms:4566": false, "-a": false, "a..b": false, "a\nb": false,
		strings.Repeat("a", 254): false,
	} {
		if err := CheckHost(host); (err == nil) != valid {
			t.Errorf("CheckHost(%q) = %v", host, err)
		}
	}
}
