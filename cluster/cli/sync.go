package cli

import (
	"context"
	"net/http"
	"strings"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster/internal/view/waitcause"
	"github.com/meridian-kms/meridian/cluster/operate/controlapi"
)

func (a *app) sync() *cobra.Command {
	cmd := a.declare(traits{readOnly: true, acceptsEndpoint: true}, &cobra.Command{
		Use:   "sync",
		Short: "Pause or resume replication of multi-Region keys",
		Long: `Pauses or resumes replication of multi-Region keys, for one Region or for all. Paused Regions
keep serving API requests, and updates are held until ` + "`meridian sync resume`" + `. ` + "`meridian heal`" + `
does not resume replication. Without a subcommand, lists the paused Regions.`,
		Example: `  meridian sync pause
  meridian sync pause eu-west-1
  meridian sync resume`,
		Args: exactly(0),
		RunE: a.withControlPlane(a.printPaused),
	})
	cmd.AddCommand(
		a.syncSubcommand("pause", "Pause replication for one Region or all Regions"),
		a.syncSubcommand("resume", "Resume replication for one Region or all Regions"),
	)
	return cmd
}

func (a *app) syncSubcommand(use, short string) *cobra.Command {
	return a.declare(traits{wait: waitInCluster(waitcause.Response)}, &cobra.Command{
		Use:               use + " [REGION]",
		Short:             short,
		Example:           "  meridian sync " + use + " eu-west-1",
		Args:              argsBetween(0, 1),
		ValidArgsFunction: a.completeTargets(),
		RunE: a.withControlPlane(func(ctx context.Context, api *controlapi.Client, args []string) error {
			request := controlapi.Sync{Region: strings.Join(args, "")}
			if err := api.Do(ctx, http.MethodPost, "/replication/"+use, request, nil); err != nil {
				return err
			}
			return a.printPaused(ctx, api, nil)
		}),
	})
}

// printPaused lists the Regions whose replication is paused.
func (a *app) printPaused(ctx context.Context, api *controlapi.Client, _ []string) error {
	list, err := api.Faults(ctx)
	if err != nil {
		return err
	}
	paused := faultTargets(list, controlapi.KindSyncPaused)
	text := "no Region is paused\n"
	if len(paused) > 0 {
		text = "paused: " + strings.Join(paused, "\npaused: ") + "\n"
	}
	return a.show(map[string][]string{"paused": paused}, text)
}
