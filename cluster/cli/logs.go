package cli

import (
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/internal/faults/noderole"
	"github.com/meridian-kms/meridian/cluster/internal/process/startfail"
)

func (a *app) logs() *cobra.Command {
	var follow bool
	var last int
	cmd := a.declare(traits{readOnly: true}, &cobra.Command{
		Use:   "logs [NODE]",
		Short: "Show the logs of the cluster's processes",
		Long: `Shows process logs, merged by time, for the whole cluster, one node (us-east-1/2), one Region,
"gateway" or "supervisor". With --follow and -o json, prints one object per line.`,
		Example: `  meridian logs us-east-1/2
  meridian logs gateway
  meridian logs -f --last 10`,
		Args:              argsBetween(0, 1),
		ValidArgsFunction: a.completeTargets(noderole.All()...),
		RunE: with(a.client, func(ctx context.Context, c *client.Client, args []string) error {
			names, err := logNames(ctx, c, args)
			if err != nil {
				return err
			}
			if !a.json || follow {
				return c.Logs(ctx, names, last, follow, a.printLog)
			}
			all := []client.Line{}
			err = c.Logs(ctx, names, last, false, func(l client.Line) error {
				all = append(all, l)
				return nil
			})
			if err != nil {
				return err
			}
			return a.printJSON(all)
		}),
	})
	cmd.Flags().BoolVarP(&follow, "follow", "f", false, "stream new log lines")
	cmd.Flags().IntVarP(&last, "last", "n", 0, "show only this many recent lines per node (default all)")
	return cmd
}

// logNames returns the processes whose logs the command's argument, if any, selects.
func logNames(ctx context.Context, c *client.Client, args []string) ([]string, error) {
	others := []string{startfail.Gateway, startfail.Supervisor}
	switch {
	case len(args) == 0:
		return append(c.Layout.Nodes(), others...), nil
	case slices.Contains(others, args[0]):
		return args, nil
	}
	c.AwaitElections(ctx, args[0])
	return c.Resolve(ctx, args[0])
}

func (a *app) printLog(l client.Line) error {
	return a.showLine(l, fmt.Sprintf("%-18s %s\n", l.Node, l.Text))
}
