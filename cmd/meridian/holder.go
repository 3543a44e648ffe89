package main

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster"
	"github.com/meridian-kms/meridian/cluster/client"
	"github.com/meridian-kms/meridian/cluster/process"
	"github.com/meridian-kms/meridian/region/node"
)

func (a *app) holder() *cobra.Command {
	var name string
	var pid int
	cmd := &cobra.Command{
		Use:   process.Holder + " --name NODE --pid PID",
		Short: "Pause the node that starts it, until an operator lets that go on",
		Long:  "A node on another machine starts this when `meridian pause` asks it to. It has the node's internal port meanwhile.",
		Args:  exactly(0),
		RunE: with(a.openPartial, func(_ context.Context, c *client.Client, _ []string) error {
			port, err := process.HeldPort()
			if err != nil {
				return err
			}
			return node.Hold(c.Dir, name, pid, port, cluster.Logger(c.File, a.err))
		}),
	}
	cmd.Flags().StringVar(&name, "name", "", "the node's name")
	cmd.Flags().IntVar(&pid, "pid", 0, "the node's process, which must be the parent of this one")
	return cmd
}
