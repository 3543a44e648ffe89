package cli

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster/internal/server/controlapi"
)

// nodeCommand builds a command that applies the control API's action verb to the named nodes and
// prints their names. If leader is set, its help and completion also offer REGION/leader.
func (a *app) nodeCommand(verb, short, long string, leader bool) *cobra.Command {
	example := fmt.Sprintf("  meridian %[1]s us-east-1/2\n  meridian %[1]s us-east-1", verb)
	if leader {
		example += fmt.Sprintf("\n  meridian %s us-east-1/leader", verb)
		long += "\n\nNODE is a node (us-east-1/2), a Region's current leader (us-east-1/leader), or a Region\n" +
			"(us-east-1) for all of its nodes."
	}
	return &cobra.Command{
		Use:               verb + " NODE...",
		Short:             short,
		Long:              long + "\n\nPrints the names of the affected nodes.",
		Example:           example,
		Args:              between(1, 100),
		ValidArgsFunction: a.completeTargets(leader),
		RunE: a.withControlPlane(func(ctx context.Context, api *controlapi.Client, args []string) error {
			names, err := api.OnNodes(ctx, verb, args...)
			if err != nil {
				return err
			}
			return a.show(names, lines(names))
		}),
	}
}
