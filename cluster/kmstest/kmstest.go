package kmstest

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"sync"

	"github.com/meridian-kms/meridian/cluster"
	"github.com/meridian-kms/meridian/cluster/frontdoor"
	"github.com/meridian-kms/meridian/cluster/inprocess"
	"github.com/meridian-kms/meridian/cluster/process"
	"github.com/meridian-kms/meridian/cluster/seed"
	"github.com/meridian-kms/meridian/internal/cluster/controlapi"
	"github.com/meridian-kms/meridian/keyengine/primitive/builtin"
	"github.com/meridian-kms/meridian/keyengine/textfile"
	"github.com/meridian-kms/meridian/region/forward"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/network/memnet"
	"github.com/meridian-kms/meridian/region/node"
	"github.com/meridian-kms/meridian/replication"
)

// server is a cluster that runs in this process.
type server struct {
	cluster *inprocess.Cluster
	api     *controlapi.Client
}

// Regions sets the Regions to run. The first is the seed file's default Region. Requests for
// other Regions are rejected. Without this option, us-east-1, eu-west-1 and ap-southeast-2 start at
// once and any other AWS Region starts when it is first used.
func Regions(names ...string) Option { return func(o *options) { o.regions = names } }

// SeedFile creates the keys listed in a YAML file, with the given key IDs. The format is that of
// `meridian serve --seed-file`.
func SeedFile(path string) Option { return func(o *options) { o.seedFile = path } }

// startServer runs all Regions in this process and returns when they are ready.
func startServer(o *options, output io.Writer) (*server, error) {
	config, err := o.serverConfig()
	if err != nil {
		return nil, err
	}
	keys, err := o.seeds()
	if err != nil {
		return nil, err
	}
	mem, near, quiet := memnet.New(), new(forward.LocalNodes), func(string, ...any) {}
	onDemand, check := len(o.regions) == 0, keys.AssignRegions
	if onDemand {
		check = keys.AssignAnyRegion
	}
	prepare := func(dataDir string) (*cluster.Cluster, error) {
		port, err := freePort()
		if err != nil {
			return nil, err
		}
		hybrid := hybridNetwork{mem.Host(), fmt.Sprintf("%s:%d", cluster.DefaultHost, port)}
		config.Port, config.Check = port, check
		c, err := cluster.Prepare(dataDir, config.Options, process.Program{Network: hybrid}, quiet)
		if err == nil && config.lag != nil {
			err = c.UpdateReplicationSettings(context.Background(), func(s *replication.Settings) { s.Lag = *config.lag })
		}
		return c, err
	}
	c, err := inprocess.Start(context.Background(), prepare, inprocess.Options{
		Run: func(ctx context.Context, dir layout.Dir, name string, log *slog.Logger) error {
			return runNode(ctx, dir, name, node.Machine{Network: mem.Host(), Near: near, Colocated: true}, log)
		},
		OnDemand: onDemand, FillRegions: keys.Regions,
		Door: frontdoor.Config{Near: near},
		Log: func(*layout.Cluster) *slog.Logger {
			return slog.New(slog.NewTextHandler(output, &slog.HandlerOptions{Level: config.logLevel}))
		},
		Fill: func(ctx context.Context, c *cluster.Cluster) error {
			_, err := keys.Apply(ctx, c.Client())
			return err
		},
	})
	if err != nil {
		return nil, err
	}
	api, err := controlapi.ForCluster(c.Client())
	if err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return &server{c, api}, nil
}

// testOutput drops log lines after the test has ended, when writing them could panic. A rate-limited
// logger reports its suppressed messages up to a minute late.
type testOutput struct {
	mu sync.Mutex
	w  io.Writer
}

func (o *testOutput) Write(p []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.w.Write(p)
}

func (o *testOutput) detach() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.w = io.Discard
}

// seeds parses the seed file. It returns an empty seed.File if none was configured.
func (o *options) seeds() (*seed.File, error) {
	if o.seedFile == "" {
		return new(seed.File), nil
	}
	text, err := textfile.ReadFile(os.Open, o.seedFile, seed.MaxBytes)
	if err != nil {
		return nil, err
	}
	f, err := seed.Parse(text, builtin.Set())
	if err != nil {
		return nil, fmt.Errorf("%s: %w", o.seedFile, err)
	}
	return f, nil
}

// runNode runs a node until ctx is canceled or the node reports a fatal error.
func runNode(ctx context.Context, dir layout.Dir, name string, on node.Machine, log *slog.Logger) error {
	c, err := node.Load(dir, name, on, log)
	if err != nil {
		return err
	}
	failed := make(chan error, 1)
	c.Fatal = func(err error) {
		select {
		case failed <- err:
		default: // keep only the first error
		}
	}
	n, err := node.Start(c)
	if err != nil {
		return err
	}
	defer n.Close()
	select {
	case <-ctx.Done():
		return nil
	case err := <-failed:
		log.Error("node stopped on a fatal error", "node", name, "err", err)
		return err
	}
}

// hybridNetwork is an in-memory network in which one address, the front door's, uses real TCP so
// that ordinary clients can connect.
type hybridNetwork struct {
	*memnet.Host
	addr string
}

// Listen implements network.Network.
func (d hybridNetwork) Listen(addr string) (net.Listener, error) {
	if addr == d.addr {
		return net.Listen("tcp", addr)
	}
	return d.Host.Listen(addr)
}

// DialContext implements network.Network.
func (d hybridNetwork) DialContext(ctx context.Context, network, addr string) (net.Conn, error) {
	if addr == d.addr {
		return new(net.Dialer).DialContext(ctx, network, addr)
	}
	return d.Host.DialContext(ctx, network, addr)
}

// highestPort caps the front door's port. Node ports are derived by adding offsets to it, and must
// be valid port numbers even though they are never opened.
const highestPort = 60000

// freePort returns an unused TCP port. If another process binds it before the front door does,
// inprocess.Start retries.
func freePort() (int, error) {
	for {
		l, err := net.Listen("tcp", cluster.DefaultHost+":0")
		if err != nil {
			return 0, err
		}
		if err := l.Close(); err != nil {
			return 0, err
		}
		if port := l.Addr().(*net.TCPAddr).Port; port <= highestPort {
			return port, nil
		}
	}
}
