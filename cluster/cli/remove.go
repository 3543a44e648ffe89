package cli

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster/internal/faults/noderole"
	"github.com/meridian-kms/meridian/cluster/internal/view/waitcause"
	"github.com/meridian-kms/meridian/cluster/operate"
)

func (a *app) removeNode() *cobra.Command {
	var purge bool
	cmd := a.declare(traits{survivesClosedPipe: true, wait: waitAtArgs(waitcause.Leader)}, &cobra.Command{
		Use:   "remove NODE",
		Short: "Permanently remove a node from its Region",
		Long: `Permanently removes a running or stopped node from its Region. A leader transfers leadership
first, and the Region stays available. The command fails without changes if the remaining nodes
would not have a quorum.

The node's directory is renamed to NODE.removed-TIME and its key ring is deleted. Delete the
directory when you no longer need it, or use --purge. The node's name can be reused. If the
command is interrupted, run it again to resume.`,
		Example: `  meridian remove us-east-1/4
  meridian remove us-east-1/4 --purge`,
		Args:              exactly(1),
		ValidArgsFunction: a.completeTargets(noderole.Leader),
		RunE: with(a.open, func(ctx context.Context, c *operate.Cluster, args []string) error {
			if err := noderole.CheckCommand("remove", args[0]); err != nil {
				return fmt.Errorf("%w: %w", operate.ErrUsage, err)
			}
			c.Client().AwaitElections(ctx, args[0])
			name, err := c.Client().ResolveLeader(ctx, args[0])
			if err != nil {
				return err
			}
			done, err := c.Remove(ctx, name, purge)
			if err != nil {
				return err
			}
			return a.show(done, done.Name+"\n")
		}),
	})
	cmd.Flags().BoolVar(&purge, "purge", false, "also delete the node's data")
	return cmd
}
