package main

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster"
)

func (a *app) restart() *cobra.Command {
	rolling := false
	cmd := a.nodeCommand("restart", "Stop nodes and start them again", `Stops nodes and starts them again, one after the other.

With --rolling the target is a Region, or with none every Region. The next node is touched when all nodes of the Region
are ready again, the leader last: the Region answers all the while.`, true, withUpgradeNotice((*cluster.Cluster).Restart))
	cmd.Example += "\n  meridian restart us-east-1 --rolling\n  meridian restart --rolling"
	cmd.Args = between(0, 100)
	restartNodes := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		switch {
		case rolling:
			return a.restartRolling(cmd.Context(), args)
		case len(args) == 0:
			return fmt.Errorf("%w: which node? Without one, `meridian restart --rolling` restarts all, one after the other", cluster.ErrUsage)
		}
		return restartNodes(cmd, args)
	}
	cmd.Flags().BoolVar(&rolling, "rolling", false, "one node at a time, and the next when the Region is whole again")
	return cmd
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
	c.NoteUpgrade(ctx)
	if err := c.RollingRestart(ctx, regions...); err != nil {
		return err
	}
	return a.show(regions, lines(regions))
}
