package cli

import (
	"context"
	"errors"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster"
	"github.com/meridian-kms/meridian/cluster/console"
	"github.com/meridian-kms/meridian/cluster/frontdoor"
	"github.com/meridian-kms/meridian/cluster/internal/controlapi"
	"github.com/meridian-kms/meridian/cluster/process"
	"github.com/meridian-kms/meridian/region/node"
)

func (a *app) front() *cobra.Command {
	return &cobra.Command{
		Use:   "front",
		Short: "Run a cluster's gateway",
		Long: `Runs the gateway, which routes each request to its Region, in the foreground until
interrupted. ` + "`meridian up`" + ` normally starts it for you.`,
		Example: `  meridian front --data .meridian`,
		Args:    exactly(0),
		RunE: with(a.open, func(ctx context.Context, c *cluster.Cluster, _ []string) error {
			return a.runGateway(ctx, c)
		}),
	}
}

// runGateway runs c's gateway in this process until ctx is canceled or the data directory is removed.
// "Front" and "door" are other names for the gateway.
func (a *app) runGateway(ctx context.Context, c *cluster.Cluster) error {
	role := process.Front(c.Dir)
	if err := role.Claim(); err != nil { // writes the pid file, unless another gateway is running
		return err
	}
	log := cluster.Logger(c.File, a.err)
	if err := node.DisableCoreDumps(); err != nil {
		log.Warn("cannot disable core dumps; a core dump could expose plaintext", "err", err)
	}
	tracer, shutdown := a.tracer(ctx, "front", "", log)
	defer shutdown()
	ctx, cancel := role.WatchDir(ctx)
	defer cancel()
	go node.TuneGC(ctx)
	config := frontdoor.Config{
		File:    c.File,
		Dir:     c.Dir,
		Version: buildVersion(),
		Tracer:  tracer,
		Log:     log,
		Console: console.New(ctx, c.Dir, c.Program),
	}
	// The two nils are for a process that also runs the nodes: its lifecycle owner and its reset function.
	server, _, err := controlapi.NewDoor(config, c.Program, nil, nil)
	if err != nil {
		return err
	}
	return errors.Join(server.Run(ctx), process.Removed(ctx))
}
