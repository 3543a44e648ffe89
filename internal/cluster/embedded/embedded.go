// Package embedded runs a temporary cluster inside the current process. Its nodes communicate over
// an in-memory network, and only the front door listens, on a free port of 127.0.0.1.
package embedded

import (
	"context"
	"fmt"
	"log/slog"
	"net"

	"github.com/meridian-kms/meridian/cluster"
	"github.com/meridian-kms/meridian/cluster/frontdoor"
	"github.com/meridian-kms/meridian/cluster/inprocess"
	"github.com/meridian-kms/meridian/cluster/process"
	"github.com/meridian-kms/meridian/cluster/seed"
	"github.com/meridian-kms/meridian/region/forward"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/network/memnet"
	"github.com/meridian-kms/meridian/region/node"
	"github.com/meridian-kms/meridian/replication"
	"github.com/meridian-kms/meridian/replication/lagprofile"
)

// Config configures an embedded cluster.
type Config struct {
	Cluster cluster.Options     // Start sets its Nodes, Fleeting, Port and Check fields
	Door    frontdoor.Config    // Start sets its Near field
	Lag     *lagprofile.Profile // nil for no lag
	Seeds   *seed.File          // applied at startup and after each reset; must not be nil
	Log     *slog.Logger
}

// Start returns a cluster with one node per Region when all Regions are ready. If config names no
// Regions, the default ones start at once and any other AWS Region starts when it is first used.
func Start(ctx context.Context, config Config) (*inprocess.Cluster, error) {
	mem, near, quiet := memnet.New(), new(forward.LocalNodes), func(string, ...any) {}
	config.Door.Near = near
	onDemand, check := len(config.Cluster.Regions) == 0, config.Seeds.AssignRegions
	if onDemand {
		check = config.Seeds.AssignAnyRegion
	}
	prepare := func(dataDir string) (*cluster.Cluster, error) {
		port, err := freePort()
		if err != nil {
			return nil, err
		}
		hybrid := hybridNetwork{mem.Host(), fmt.Sprintf("%s:%d", cluster.DefaultHost, port)}
		o := config.Cluster
		o.Nodes, o.Fleeting, o.Port, o.Check = 1, true, port, check
		c, err := cluster.Prepare(dataDir, o, process.Program{Network: hybrid}, quiet)
		if err == nil && config.Lag != nil {
			err = c.UpdateReplicationSettings(ctx, func(s *replication.Settings) { s.Lag = *config.Lag })
		}
		return c, err
	}
	return inprocess.Start(ctx, prepare, inprocess.Options{
		Run: func(ctx context.Context, dir layout.Dir, name string, log *slog.Logger) error {
			return runNode(ctx, dir, name, node.Machine{Network: mem.Host(), Near: near, Colocated: true}, log)
		},
		OnDemand: onDemand, FillRegions: config.Seeds.Regions,
		Door: config.Door,
		Log:  func(*layout.Cluster) *slog.Logger { return config.Log },
		Fill: func(ctx context.Context, c *cluster.Cluster) error {
			_, err := config.Seeds.Apply(ctx, c.Client())
			return err
		},
	})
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
