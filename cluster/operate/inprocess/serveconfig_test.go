package inprocess

import (
	"context"
	"net"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region/node/nodetest"
	"github.com/meridian-kms/meridian/region/peer/network/memnet"
)

// TestCommandsReachTheNodes opens the cluster by its data directory, as a CLI command does.
func TestCommandsReachTheNodes(t *testing.T) {
	const region = "us-east-1"
	c, err := Serve(t.Context(), new(ServeConfig))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	command, err := client.Open(string(c.Dir), t.Logf)
	if err != nil {
		t.Fatal(err)
	}
	if command.Network == nil {
		t.Fatal("the data directory has no socket that leads to the nodes")
	}
	if err := command.Call(t.Context(), region, "000000000000", "ListKeys", &kmsapi.ListKeysRequest{}, nil); err != nil {
		t.Error(err)
	}
}

func TestNodePorts(t *testing.T) {
	inMemory := startServer(t, new(ServeConfig), "--regions", east)
	inMemory.want(!inMemory.nodePortOpen(), "no node port in memory")

	dir := filepath.Join(t.TempDir(), "data")
	s := startServer(t, &ServeConfig{Dir: dir}, "--regions", east)
	s.want(s.nodePortOpen(), "an open node port with a data directory")
	s.must(s.Close())

	addr := s.File.Regions[0].Nodes[0].KMS
	other, err := net.Listen("tcp", addr)
	s.must(err)
	defer other.Close()
	s = startServer(t, &ServeConfig{Dir: dir})
	s.wantOutput("warning: the node port " + addr)
	s.want(len(s.keys("000000000000")) == 0, "a working server")
}

func TestDefaults(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodetest.PrepareBubble(t)
		prepared := false
		s := startServer(t, &ServeConfig{
			Network:     memnet.New().Host(),
			DefaultPort: 5200,
			OnPrepared: func(context.Context, *operate.Cluster) error {
				prepared = true
				return nil
			},
		})
		s.want(prepared, "a call of Prepared")
		s.must(s.StartRegions(t.Context(), "us-west-2"))
		s.wantGet("/", `"http://127.0.0.1:5200"`, "us-west-2")
	})
}

func TestRejectedArguments(t *testing.T) {
	for args, want := range map[string]string{
		"--melt":                   "the supported flags are --",
		"us-east-1":                `unexpected argument "us-east-1"`,
		"--fixed-ids orders":       "cannot be used with --data",
		"--fixed-clock 2031-02-03": "cannot be used with --data",
		"--fixed-clock soon":       "soon",
	} {
		c := &ServeConfig{Dir: filepath.Join(t.TempDir(), "data")}
		err := c.Parse(strings.Fields(args))
		if err == nil {
			_, err = Serve(t.Context(), c)
		}
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want an error with %q", args, err, want)
		}
	}
}

func TestReplacedListenAddressIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodetest.PrepareBubble(t)
		dir := nodetest.TempDir(t)
		warns := func(args ...string) bool {
			config := &ServeConfig{Network: oneInterface{memnet.New().Host()}, DefaultPort: 5200, Dir: dir}
			s := startServer(t, config, append(args, "--regions", east)...)
			s.must(s.Close())
			return strings.Contains(s.output(), "give --listen 0.0.0.0 to keep")
		}
		exposed := []string{"--listen", "0.0.0.0", "--public-credentials"}
		for _, start := range []struct {
			name string
			args []string
			want bool
		}{
			{"stores the address", exposed, false},
			{"repeats the address", exposed, false},
			{"replaces the address", nil, true},
			{"keeps the default", nil, false},
		} {
			if got := warns(start.args...); got != start.want {
				t.Errorf("the start that %s: warned = %t, want %t", start.name, got, start.want)
			}
		}
	})
}

func TestDefaultsFitExistingCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodetest.PrepareBubble(t)
		dir := filepath.Join(t.TempDir(), "data")
		host := memnet.New().Host()
		s := startServer(t, &ServeConfig{Dir: dir, Network: host}, "--regions", east)
		_, err := s.Add(t.Context(), east+"/2", false)
		s.must(err)
		s.must(s.Close())

		again := &ServeConfig{Dir: dir, Network: host}
		again.OnDemand = true // as when a drop-in server takes a Region from the environment
		s = startServer(t, again, "--regions", "eu-west-2")
		s.want(len(s.File.Regions[0].Nodes) == 2, "the stored Region with both of its nodes")
	})
}
