package cli

import (
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster"
)

// nodeCommand builds a command that applies do to the named nodes and prints their names. If leader
// is set, its help and completion also offer REGION/leader.
func (a *app) nodeCommand(verb, short, long string, leader bool, do func(*cluster.Cluster, context.Context, ...string) error) *cobra.Command {
	example := fmt.Sprintf("  meridian %[1]s us-east-1/2\n  meridian %[1]s us-east-1", verb)
	if leader {
		example += fmt.Sprintf("\n  meridian %s us-east-1/leader", verb)
		long += "\n\nNODE is a node (us-east-1/2), a Region's current leader (us-east-1/leader), or a Region\n(us-east-1) for all of its nodes."
	}
	return &cobra.Command{
		Use:               verb + " NODE...",
		Short:             short,
		Long:              long + "\n\nPrints the names of the affected nodes.",
		Example:           example,
		Args:              between(1, 100),
		ValidArgsFunction: a.targets(leader),
		RunE: with(a.open, func(ctx context.Context, c *cluster.Cluster, args []string) error {
			var names []string
			for _, target := range args {
				nodes, err := c.Client().Resolve(ctx, target)
				if err != nil {
					return err
				}
				names = append(names, slices.DeleteFunc(nodes, func(n string) bool { return slices.Contains(names, n) })...)
			}
			if err := do(c, ctx, names...); err != nil {
				return err
			}
			return a.show(names, lines(names))
		}),
	}
}

// withUpgradeNotice wraps an action that starts nodes. It first warns about irreversible changes
// that starting them with a newer binary will make.
func withUpgradeNotice(do func(*cluster.Cluster, context.Context, ...string) error) func(*cluster.Cluster, context.Context, ...string) error {
	return func(c *cluster.Cluster, ctx context.Context, names ...string) error {
		c.NoteUpgrade(ctx)
		return do(c, ctx, names...)
	}
}
