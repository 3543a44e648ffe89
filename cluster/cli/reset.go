package cli

import (
	"context"
	"net/http"
	"net/url"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster/internal/view/waitcause"
	"github.com/meridian-kms/meridian/cluster/operate/controlapi"
	"github.com/meridian-kms/meridian/cluster/operate/inprocess"
)

func (a *app) reset() *cobra.Command {
	cmd := a.declare(traits{acceptsEndpoint: true, wait: waitInCluster(waitcause.Response)}, &cobra.Command{
		Use:   "reset",
		Short: "Delete all keys and faults of an in-memory server",
		Long: `Returns a server that was started by ` + "`meridian serve`" + ` without --data to its initial state: it
deletes all keys, faults and logged calls, turns the clock back and applies the seed file again.
A cluster with a data directory cannot be reset. To keep the keys, use ` + "`meridian heal --all`" + `.`,
		Example: `  meridian reset
  meridian reset --fixed-clock 2026-01-31`,
		Args: exactly(0),
	})
	cmd.RunE = a.withControlPlane(func(ctx context.Context, api *controlapi.Client, _ []string) error {
		query := url.Values{}
		for _, name := range []string{inprocess.FixedClock, inprocess.FixedIDs} {
			if f := cmd.Flag(name); f.Changed {
				query.Set(name, f.Value.String())
			}
		}
		if err := api.Do(ctx, http.MethodPost, "/reset?"+query.Encode(), nil, nil); err != nil {
			return err
		}
		a.note("reset to the initial state")
		return a.show(struct{}{}, "")
	})
	cmd.Flags().String(inprocess.FixedClock, "", "freeze Region time at this date or time, until the next reset")
	cmd.Flags().String(inprocess.FixedIDs, "", "seed string that makes IDs reproducible, until the next reset")
	return cmd
}
