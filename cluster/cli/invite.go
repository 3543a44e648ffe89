package cli

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster/internal/view/waitcause"
	"github.com/meridian-kms/meridian/cluster/operate"
)

func (a *app) invite() *cobra.Command {
	var readReplica bool
	var within time.Duration
	cmd := a.declare(traits{
		handlesSignal:      true,
		survivesClosedPipe: true,
		wait:               waitAtArgs(waitcause.Leader),
	}, &cobra.Command{
		Use:   "invite REGION|NODE",
		Short: "Add a node that runs on another machine",
		Long: `Prints a join command with a token, then waits. Run that command on another machine to add a
node to the Region. When the node is ready, its name and ID are printed.

The token works once, and only while this command is waiting. Keep it secret: anyone who has it
can read the Region's keys. The other machine must be able to reach the address set by
` + "`up --listen-peers`" + `, and this machine must be able to reach the new node's ports.

The node stores its data on its own machine. Use ` + "`meridian remove`" + ` to remove it from the
cluster.`,
		Example: `  meridian invite us-east-1
  meridian invite us-east-1/4 --read-replica --for 10m`,
		Args:              exactly(1),
		ValidArgsFunction: a.completeTargets(),
		RunE: with(a.open, func(ctx context.Context, c *operate.Cluster, args []string) error {
			done, err := c.Invite(ctx, args[0], readReplica, within, func(token string) {
				a.note("run this on the other machine within %v:", within)
				// If printing fails, the unused token expires.
				_ = a.showLine(map[string]string{"token": token}, "meridian join "+token+"\n")
			})
			if err != nil {
				return err
			}
			return a.show(done, fmt.Sprintln(done.Name, done.ID))
		}),
	})
	cmd.Flags().BoolVar(&readReplica, "read-replica", false, "add a non-voting read replica")
	cmd.Flags().DurationVar(&within, "for", operate.DefaultInvitation, "how long the token remains valid")
	return cmd
}
