package cli

import (
	"context"
	"fmt"
	"net/http"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/operate/controlapi"
)

func (a *app) eventualConsistency() *cobra.Command {
	var seed uint64
	cmd := a.declare(traits{setting: true, acceptsEndpoint: true}, &cobra.Command{
		Use:   "eventual-consistency [WINDOW|off]",
		Short: "Show or set how long reads may be stale",
		Long: `Lets requests see the earlier state for up to WINDOW after a change, as at AWS and as
--eventual-consistency does at start. Without an argument, shows the window. A cluster with a data
directory must have been started with --allow-stale-reads.`,
		Example: `  meridian eventual-consistency 2s
  meridian eventual-consistency off`,
		Args: argsBetween(0, 1),
	})
	cmd.RunE = a.withControl(func(ctx context.Context, api *controlapi.Client, args []string) (err error) {
		var active controlapi.Consistency
		switch {
		case len(args) == 0 && cmd.Flags().Changed("seed"):
			return fmt.Errorf("%w: --seed requires a window, such as 2s", operate.ErrUsage)
		case len(args) == 0:
			err = api.Do(ctx, http.MethodGet, "/consistency", nil, &active)
		case args[0] == "off":
			err = api.Do(ctx, http.MethodPut, "/consistency", controlapi.Consistency{Window: "0s"}, &active)
		default:
			wanted := controlapi.Consistency{Window: args[0], Seed: seed}
			err = api.Do(ctx, http.MethodPut, "/consistency", wanted, &active)
		}
		if err != nil {
			return err
		}
		if active.Window == "0s" {
			return a.show(active, "off\n")
		}
		return a.show(active, fmt.Sprintf("%s, seed %d\n", active.Window, active.Seed))
	})
	cmd.Flags().Uint64Var(&seed, "seed", 0, "random seed for the lag of each request")
	return cmd
}
