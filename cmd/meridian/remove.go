package main

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster"
)

func (a *app) removeNode() *cobra.Command {
	var purge bool
	cmd := &cobra.Command{
		Use:   "remove NODE",
		Short: "Remove a node from its Region for good",
		Long: `Removes a node from its Region for good, whether it runs or not. A leader hands over first. The Region keeps answering meanwhile.
If the remaining nodes would have no majority, nothing is changed, and the error says how many of them answer.

The node's folder is kept as NODE.removed-TIME, without its key ring: delete it when you no longer need it, or use --purge. If
the command is interrupted, run it again: it continues. The name may be used again for a new node.`,
		Example: `  meridian remove us-east-1/4
  meridian remove us-east-1/4 --purge`,
		Args:              exactly(1),
		ValidArgsFunction: a.targets(true),
		RunE: with(a.open, func(ctx context.Context, c *cluster.Cluster, args []string) error {
			name, err := c.Client().Place(ctx, args[0])
			if err != nil {
				return err
			}
			done, err := c.Remove(ctx, name, purge)
			if err != nil {
				return err
			}
			return a.show(done, done.Name+"\n")
		}),
	}
	cmd.Flags().BoolVar(&purge, "purge", false, "remove the node's data too")
	a.addRenamedFlag(cmd, "delete", "purge")
	return cmd
}
