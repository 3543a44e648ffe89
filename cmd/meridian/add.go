package main

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster"
	"github.com/meridian-kms/meridian/region/layout"
)

func (a *app) addNode() *cobra.Command {
	var readReplica bool
	var region string // the deprecated --region flag
	cmd := &cobra.Command{
		Use:   "add REGION|NODE",
		Short: "Add a node to a running Region",
		Long: fmt.Sprintf(`Adds a node to a running Region, under the first free number or the given one (us-east-1/4). A Region has at most %d nodes. The new
node copies the state from the leader first and gets its vote when it has caught up. The Region keeps answering meanwhile.

A read replica (--read-replica) answers calls like any node but never votes. The loss of read replicas does not stop the Region, and
a read replica cannot replace a lost voter.

When the command prints the node's name and id, the node is ready. If the command is interrupted, run it again: it continues.`, layout.MaxNodes),
		Example: `  meridian add us-east-1
  meridian add us-east-1/4 --read-replica`,
		Args: func(cmd *cobra.Command, args []string) error {
			if region != "" && len(args) == 0 {
				return nil
			}
			return exactly(1)(cmd, args)
		},
		ValidArgsFunction: a.targets(false),
		RunE: with(a.open, func(ctx context.Context, c *cluster.Cluster, args []string) error {
			done, err := c.Add(ctx, append(args, region)[0], readReplica)
			if err != nil {
				return err
			}
			return a.show(done, fmt.Sprintln(done.Name, done.ID))
		}),
	}
	cmd.Flags().BoolVar(&readReplica, "read-replica", false, "the node never gets a vote")
	a.addDeprecatedFlag(cmd, "region", "string", "is left out now, as in: meridian add us-east-1", func(value string) error {
		region = value
		return nil
	})
	return cmd
}
