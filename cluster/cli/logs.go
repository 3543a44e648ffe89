package cli

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster/client"
)

func (a *app) logs() *cobra.Command {
	var follow bool
	var last int
	cmd := &cobra.Command{
		Use:   "logs [NODE]",
		Short: "Show the nodes' process logs",
		Long: `Shows process logs, merged by time, for all nodes, one node (us-east-1/2) or one Region. With
--follow and -o json, prints one object per line.`,
		Example: `  meridian logs us-east-1/2
  meridian logs -f --last 10`,
		Args:              between(0, 1),
		ValidArgsFunction: a.completeTargets(withLeader),
		RunE: with(a.client, func(ctx context.Context, c *client.Client, args []string) error {
			targets := args
			if len(args) == 0 {
				targets = c.File.Names()
			}
			var names []string
			for _, t := range targets {
				n, err := c.Resolve(ctx, t)
				if err != nil {
					return err
				}
				names = append(names, n...)
			}
			if !a.json || follow {
				return c.Logs(ctx, names, last, follow, a.printLog)
			}
			all := []client.Line{}
			err := c.Logs(ctx, names, last, false, func(l client.Line) error {
				all = append(all, l)
				return nil
			})
			if err != nil {
				return err
			}
			return a.printJSON(all)
		}),
	}
	cmd.Flags().BoolVarP(&follow, "follow", "f", false, "stream new log lines")
	cmd.Flags().IntVarP(&last, "last", "n", 0, "show only this many recent lines per node (default all)")
	return cmd
}

func (a *app) printLog(l client.Line) error {
	return a.showLine(l, fmt.Sprintf("%-18s %s\n", l.Node, l.Text))
}
