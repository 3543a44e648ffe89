package cli

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster"
	"github.com/meridian-kms/meridian/cluster/view"
)

func (a *app) heal() *cobra.Command {
	return &cobra.Command{
		Use:   "heal [A B]",
		Short: "Remove injected network faults and fault rules",
		Long: `Removes the network faults between two Regions or nodes. Without arguments, removes all
network faults, fault rules and Region outages. The faults are gone when the command returns.`,
		Example: `  meridian heal
  meridian heal us-east-1 eu-west-1`,
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) == 1 {
				return fmt.Errorf("%w: heal takes either two Regions or nodes, or no arguments", cluster.ErrUsage)
			}
			return between(0, 2)(cmd, args)
		},
		ValidArgsFunction: a.targets(true),
		RunE: with(a.open, func(ctx context.Context, c *cluster.Cluster, args []string) error {
			x, y := "", ""
			if len(args) == 2 {
				var err error
				if x, y, err = resolvePair(ctx, c, args); err != nil {
					return err
				}
			}
			if err := c.Heal(ctx, x, y); err != nil {
				return err
			}
			if len(args) == 0 {
				if err := a.removeRules(ctx, c); err != nil {
					return err
				}
			}
			a.note("healed")
			if s, err := a.fetchStatus(ctx, c.Client()); err == nil {
				a.noteStill("down", s.Nodes(view.Stopped, view.Failed))
				a.noteStill("paused", s.Nodes(view.Paused))
				a.noteStill("not replicating", s.SyncPaused)
				for _, command := range s.RepairCommands() {
					a.note("next: %s", command)
				}
			}
			return a.faultsJSON(c)
		}),
	}
}

// removeRules removes all fault rules, including those of Regions stopped through the control API.
func (a *app) removeRules(ctx context.Context, c *cluster.Cluster) error {
	active, api := a.activeRules(ctx, c.Client())
	if len(active) == 0 {
		return nil
	}
	return api.Heal(ctx)
}

// noteStill lists the nodes or Regions that remain in a state that heal does not clear, such as
// paused.
func (a *app) noteStill(state string, names []string) {
	if len(names) > 0 {
		a.note("still %s: %s", state, strings.Join(names, ", "))
	}
}
