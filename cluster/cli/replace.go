package cli

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster/internal/faults/noderole"
	"github.com/meridian-kms/meridian/cluster/internal/view/waitcause"
	"github.com/meridian-kms/meridian/cluster/operate"
)

func (a *app) replace() *cobra.Command {
	var force bool
	cmd := a.declare(traits{survivesClosedPipe: true, wait: waitAtArgs(waitcause.Joined)}, &cobra.Command{
		Use:   "replace NODE",
		Short: "Replace a node whose disk is lost or corrupt",
		Long: `Replaces a node whose disk is lost or corrupt with an empty node that has the same name and
addresses. The new node copies the leader's state and then becomes a voter. The Region stays
available. The command fails without changes unless the other nodes form a quorum.

The old directory is renamed to NODE.lost-TIME and its key ring is deleted. Delete the directory
when you no longer need it. The command prints the new node's ID when the node is ready. If it
is interrupted, run it again.`,
		Example: `  meridian replace us-east-1/2
  meridian replace us-east-1/2 --force    # even if the node is running`,
		Args:              exactly(1),
		ValidArgsFunction: a.completeTargets(noderole.Leader),
		RunE: with(a.open, func(ctx context.Context, c *operate.Cluster, args []string) error {
			if err := noderole.CheckCommand("replace", args[0]); err != nil {
				return fmt.Errorf("%w: %w", operate.ErrUsage, err)
			}
			c.Client().AwaitElections(ctx, args[0])
			name, err := c.Client().ResolveLeader(ctx, args[0])
			if err != nil {
				return err
			}
			done, err := c.Replace(ctx, name, force)
			if err != nil {
				return err
			}
			return a.show(done, fmt.Sprintln(done.Name, done.ID))
		}),
	})
	cmd.Flags().BoolVar(&force, "force", false, "replace the node even if it is running")
	return cmd
}
