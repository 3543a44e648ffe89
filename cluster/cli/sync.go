package cli

import (
	"context"
	"strings"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster"
	"github.com/meridian-kms/meridian/cluster/client"
)

func (a *app) sync() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "sync",
		Short: "Pause or resume replication of multi-Region keys",
		Long: `Pauses or resumes replication of multi-Region keys, for one Region or for all. Paused Regions
keep serving API requests, and updates are held until ` + "`meridian sync resume`" + `. ` + "`meridian heal`" + `
does not resume replication. Without a subcommand, lists the paused Regions.`,
		Example: `  meridian sync pause
  meridian sync pause eu-west-1
  meridian sync resume`,
		Args: exactly(0),
		RunE: with(a.client, func(_ context.Context, c *client.Client, _ []string) error { return a.printPaused(c) }),
	}
	cmd.AddCommand(
		a.syncSubcommand("pause", "Pause replication for one Region or all Regions", true),
		a.syncSubcommand("resume", "Resume replication for one Region or all Regions", false),
	)
	return cmd
}

func (a *app) syncSubcommand(use, short string, pause bool) *cobra.Command {
	return &cobra.Command{
		Use:               use + " [REGION]",
		Short:             short,
		Example:           "  meridian sync " + use + " eu-west-1",
		Args:              between(0, 1),
		ValidArgsFunction: a.targets(false),
		RunE: with(a.open, func(ctx context.Context, c *cluster.Cluster, args []string) error {
			if err := c.PauseSync(ctx, strings.Join(args, ""), pause); err != nil {
				return err
			}
			return a.printPaused(c.Client())
		}),
	}
}

// printPaused lists the Regions whose replication is paused.
func (a *app) printPaused(c *client.Client) error {
	d, err := c.ReplicationSettings()
	if err != nil {
		return err
	}
	text := "no Region is paused\n"
	if len(d.Paused) > 0 {
		text = "paused: " + strings.Join(d.Paused, "\npaused: ") + "\n"
	}
	return a.show(map[string][]string{"paused": append([]string{}, d.Paused...)}, text)
}
