package cli

import (
	"context"
	"fmt"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster/internal/view/waitcause"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/region/layout"
)

func (a *app) addNode() *cobra.Command {
	var readReplica bool
	maxNodes := strconv.Itoa(layout.MaxNodes)
	cmd := a.declare(traits{survivesClosedPipe: true, wait: waitAtArgs(waitcause.Joined)}, &cobra.Command{
		Use:   "add REGION|NODE",
		Short: "Add a node to a running Region",
		Long: `Adds a node to a running Region, with the lowest free number or the given one (us-east-1/4). A
Region can have at most ` + maxNodes + ` nodes. The new node copies the leader's state and becomes a voter
once it has caught up. The Region stays available.

A read replica (--read-replica) serves requests like any node but never votes. Losing one does
not affect the quorum, and it cannot replace a lost voter.

The command prints the node's name and ID when the node is ready. If it is interrupted, run it
again to resume.`,
		Example: `  meridian add us-east-1
  meridian add us-east-1/4 --read-replica`,
		Args:              exactly(1),
		ValidArgsFunction: a.completeTargets(),
		RunE: with(a.open, func(ctx context.Context, c *operate.Cluster, args []string) error {
			done, err := c.Add(ctx, args[0], readReplica)
			if err != nil {
				return err
			}
			return a.show(done, fmt.Sprintln(done.Name, done.ID))
		}),
	})
	cmd.Flags().BoolVar(&readReplica, "read-replica", false, "add a non-voting read replica")
	return cmd
}
