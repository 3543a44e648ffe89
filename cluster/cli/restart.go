package cli

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster/internal/view/waitcause"
	"github.com/meridian-kms/meridian/cluster/operate"
)

func (a *app) restart() *cobra.Command {
	rolling := false
	cmd := a.nodeCommand("restart", "Restart nodes", `Stops and starts nodes, one at a time.

With --rolling, the arguments are Regions (default all). Each node is restarted only when all of
its Region's nodes are ready, and the leader goes last, so the Region stays available. This needs
at least three voting nodes.`, true)
	cmd.Example += "\n  meridian restart us-east-1 --rolling\n  meridian restart --rolling"
	cmd.Args = argsBetween(0, 100)
	restartNodes := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		switch {
		case rolling:
			return a.restartRolling(cmd.Context(), args)
		case len(args) == 0:
			return fmt.Errorf("%w: specify the nodes to restart, "+
				"or restart all of them one at a time with `meridian restart --rolling`", operate.ErrUsage)
		}
		return restartNodes(cmd, args)
	}
	cmd.Flags().BoolVar(&rolling, "rolling", false,
		"restart one node at a time, waiting until all of the Region's nodes are ready after each")
	return a.declare(traits{acceptsEndpoint: true, survivesClosedPipe: true, wait: restartWait}, cmd)
}

func restartWait(cmd *cobra.Command, args []string) *waitcause.Wait {
	if isSet(cmd, "rolling") {
		return &waitcause.Wait{Goal: waitcause.AllReady, Places: args}
	}
	return &waitcause.Wait{Goal: waitcause.Started, Places: args}
}

func (a *app) restartRolling(ctx context.Context, args []string) error {
	c, err := a.open()
	if err != nil {
		return err
	}
	regions := args
	if len(args) == 0 {
		regions = c.File.Names()
	}
	if err := c.RollingRestart(ctx, regions...); err != nil {
		return err
	}
	return a.show(regions, joinLines(regions))
}
