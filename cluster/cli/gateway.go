package cli

import (
	"context"
	"errors"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster/gateway"
	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/operate/controlapi"
	"github.com/meridian-kms/meridian/cluster/study/console"
	"github.com/meridian-kms/meridian/region/node"
)

func (a *app) gatewayCommand() *cobra.Command {
	return a.declare(traits{ownsDataDir: true, runsCluster: true, daemon: true}, &cobra.Command{
		Use:   "front",
		Short: "Run a cluster's gateway",
		Long: `Runs the gateway, which routes each request to its Region, in the foreground until
interrupted. ` + "`meridian up`" + ` normally starts it for you.`,
		Example: `  meridian front --data .meridian`,
		Args:    exactly(0),
		RunE: with(a.open, func(ctx context.Context, c *operate.Cluster, _ []string) error {
			return a.runGateway(ctx, c)
		}),
	})
}

// runGateway runs c's gateway in this process until ctx is canceled or the data directory is removed.
func (a *app) runGateway(ctx context.Context, c *operate.Cluster) error {
	gatewayProcess := process.Gateway(c.Dir)
	if err := gatewayProcess.Claim(); err != nil { // writes the pid file, unless another gateway is running
		return err
	}
	log := operate.Logger(c.File, a.err)
	if err := node.DisableCoreDumps(); err != nil {
		log.Warn("cannot disable core dumps; a core dump could expose plaintext", "err", err)
	}
	const noRegion = "" // the gateway serves all Regions
	tracer, stopTracer := a.tracer(ctx, "front", noRegion, log)
	defer stopTracer()
	ctx, cancel := gatewayProcess.WatchDir(ctx) // canceled if the data directory is removed
	defer cancel()
	go node.TuneGC(ctx)
	otherServices, err := a.gatewayForwarding(ctx, c)
	if err != nil {
		return err
	}
	config := gateway.Config{
		File:    c.File,
		Dir:     c.Dir,
		Version: buildVersion(),
		Tracer:  tracer,
		Log:     log,
		Console: console.New(ctx, c.Dir, c.Program),

		OtherServices: otherServices,
		KeepRules:     true,
	}
	// The gateway also serves the control API. This process runs no nodes, so it passes nil for both the owner
	// of their lifecycle and the function that resets them.
	server, _, err := controlapi.NewGateway(config, c.Program, nil, nil)
	if err != nil {
		return err
	}
	runErr := server.Run(ctx)
	dirRemovedErr := process.Removed(ctx) // nil unless that is why ctx was canceled
	return errors.Join(runErr, dirRemovedErr)
}
