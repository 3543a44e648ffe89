package operate

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/node/metrics"
	"github.com/meridian-kms/meridian/region/peer/trust"
)

func TestTooOld(t *testing.T) {
	for _, version := range []string{"1.11.0", "v1.9.3", "1.2.0+91b3d54d-dirty", "0.11.0"} {
		if !tooOld(version) {
			t.Errorf("%q is accepted", version)
		}
	}
	for _, version := range []string{
		"1.12.0", "v1.13.0", "1.12.0+80d9a74f", "2.0.0", "", "unknown", "(devel)", "91b3d54d", "123456789012",
		"v0.0.0-20270105000000-61d121b0aaaa", "v1.9.1-0.20270105000000-61d121b0aaaa",
	} {
		if tooOld(version) {
			t.Errorf("%q is rejected", version)
		}
	}
}

// wantStartsRejected checks that every command that starts a node fails with want, and changes nothing.
func wantStartsRejected(t *testing.T, c *Cluster, want ...string) {
	t.Helper()
	const region, node = "us-east-1", "us-east-1/1"
	ctx := t.Context()
	before, _ := os.ReadFile(c.Dir.ClusterFile())
	errorOf := func(_ any, err error) error { return err }
	for command, err := range map[string]error{
		"up":                errorOf(Prepare(string(c.Dir), Options{}, c.Program, t.Logf)),
		"start":             c.Start(ctx, node),
		"restart":           c.Restart(ctx, node),
		"restart --rolling": c.RollingRestart(ctx, region),
		"add":               errorOf(c.Add(ctx, region, false)),
		"invite":            errorOf(c.Invite(ctx, region, false, 0, func(string) {})),
		"replace":           errorOf(c.Replace(ctx, node, true)),
		"recover-region":    errorOf(c.RecoverRegion(ctx, region, RecoverOptions{})),
	} {
		for _, text := range want {
			if !strings.Contains(fmt.Sprint(err), text) {
				t.Errorf("%s returned %v, want an error with %q", command, err, text)
			}
		}
	}
	if after, _ := os.ReadFile(c.Dir.ClusterFile()); string(after) != string(before) {
		t.Errorf("cluster.json changed to %s", after)
	}
}

func stoppedCluster(t *testing.T) *Cluster {
	t.Helper()
	c, err := Prepare(t.TempDir(), Options{Regions: []string{"us-east-1"}, AnyPort: true}, process.Program{}, t.Logf)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// actAs makes the test's process hold a role.
func actAs(t *testing.T, r process.Role) {
	t.Helper()
	if err := r.Claim(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = r.Release() })
}

// serveMetrics serves the metrics of a process until the test ends, and returns their address.
func serveMetrics(t *testing.T, id metrics.Identity) (addr string) {
	server := httptest.NewServer(metrics.New(id).Handler())
	t.Cleanup(server.Close)
	return server.Listener.Addr().String()
}

func TestStartBesideOldNodeIsRejected(t *testing.T) {
	mux := http.NewServeMux()
	c, _ := withFakeRemote(t, mux)
	id := c.File.ID
	mux.HandleFunc("GET /v1/status", func(w http.ResponseWriter, _ *http.Request) {
		_ = json.NewEncoder(w).Encode(adminapi.Status{ClusterID: id, Name: fakeRemote, Version: "1.9.0"})
	})
	wantStartsRejected(t, c, "node us-east-1/3 runs release 1.9.0", "install this binary everywhere")
}

func TestStartBesideOldGatewayIsRejected(t *testing.T) {
	c := stoppedCluster(t)
	_, port, _ := strings.Cut(serveMetrics(t, metrics.Identity{Version: "1.3.0"}), ":")
	err := c.update(func(cluster *layout.Cluster) error {
		_, err := fmt.Sscan(port, &cluster.Port)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	actAs(t, process.Gateway(c.Dir))
	wantStartsRejected(t, c, "the gateway runs release 1.3.0", "`meridian down`, then `meridian up`")
}

func TestAuthorityIsCreatedOnlyWhileStopped(t *testing.T) {
	c := stoppedCluster(t)
	err := c.update(func(cluster *layout.Cluster) error {
		cluster.Authority = nil
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	running := process.Node(c.Dir, "us-east-1/2")
	actAs(t, running)
	wantStartsRejected(t, c, "without authentication", "`meridian down`, then `meridian up`")
	if _, err := c.Client().Status(t.Context()); !errors.Is(err, trust.ErrNoAuthority) {
		t.Errorf("Status returned %v, want ErrNoAuthority", err)
	}

	if err := running.Release(); err != nil {
		t.Fatal(err)
	}
	if err := c.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	if len(c.File.Authority) == 0 {
		t.Error("the start of a stopped cluster created no certificate authority")
	}
}

func TestJoinedNodeChecksItsPeers(t *testing.T) {
	c := stoppedCluster(t).Client()
	if err := os.WriteFile(c.Dir.JoinedCert(), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct {
		peer     metrics.Identity
		rejected bool
	}{
		{metrics.Identity{Node: "us-east-1/2", Version: "1.11.0"}, true},
		{metrics.Identity{Node: "us-east-1/2", Version: "1.12.0"}, false},
		{metrics.Identity{Node: "eu-west-1/1", Version: "1.9.0"}, false}, // of another cluster
	} {
		c.Layout.Regions[0].Nodes[1].KMS = serveMetrics(t, tt.peer)
		if err := CheckJoinedStart(t.Context(), c, "us-east-1/1"); (err != nil) != tt.rejected {
			t.Errorf("beside %+v: got %v, want rejected: %t", tt.peer, err, tt.rejected)
		}
	}
}
