// Package embedded runs a temporary cluster inside the current process. As with `meridian serve`,
// the front door listens on free ports of 127.0.0.1, the nodes communicate in memory, and CLI
// commands reach the nodes through a socket in the data directory.
package embedded

import (
	"context"
	"log/slog"

	"github.com/meridian-kms/meridian/cluster"
	"github.com/meridian-kms/meridian/cluster/client"
	"github.com/meridian-kms/meridian/cluster/frontdoor"
	"github.com/meridian-kms/meridian/cluster/inprocess"
	"github.com/meridian-kms/meridian/cluster/process"
	"github.com/meridian-kms/meridian/cluster/seed"
	"github.com/meridian-kms/meridian/region/forward"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/node"
	"github.com/meridian-kms/meridian/region/nodenet"
	"github.com/meridian-kms/meridian/replication"
	"github.com/meridian-kms/meridian/replication/lagprofile"
)

// Config configures an embedded cluster.
type Config struct {
	Cluster cluster.Options     // Start sets its Nodes, Fleeting, AnyPort and Check fields
	Door    frontdoor.Config    // Start sets its Near field
	Lag     *lagprofile.Profile // nil for no lag
	Seeds   *seed.File          // applied at startup and after each reset; must not be nil
	Log     *slog.Logger
}

// Start returns a cluster with one node per Region when all Regions are ready. If config names no
// Regions, the default ones start at once and any other AWS Region starts when it is first used.
func Start(ctx context.Context, config Config) (*inprocess.Cluster, error) {
	var nodes *nodenet.Server // of the latest attempt to start
	near, quiet := new(forward.LocalNodes), func(string, ...any) {}
	config.Door.Near = near
	onDemand, check := len(config.Cluster.Regions) == 0, config.Seeds.AssignRegions
	if onDemand {
		check = config.Seeds.AssignAnyRegion
	}
	prepare := func(dataDir string) (*cluster.Cluster, error) {
		dir, err := client.CanonicalDir(dataDir)
		if err != nil {
			return nil, err
		}
		nodes = nodenet.NewServer(dir)
		o := config.Cluster
		o.Nodes, o.Fleeting, o.AnyPort, o.Check = 1, true, true, check
		c, err := cluster.Prepare(dataDir, o, process.Program{Network: nodes}, quiet)
		if err == nil && config.Lag != nil {
			err = c.UpdateReplicationSettings(ctx, func(s *replication.Settings) { s.Lag = *config.Lag })
		}
		return c, err
	}
	return inprocess.Start(ctx, prepare, inprocess.Options{
		Run: func(ctx context.Context, dir layout.Dir, name string, log *slog.Logger) error {
			return runNode(ctx, dir, name, node.Machine{Network: nodes, Near: near, Colocated: true}, log)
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
