package cli

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster/operate"
)

func (a *app) supervise() *cobra.Command {
	return a.declare(traits{ownsDataDir: true, runsCluster: true, daemon: true}, &cobra.Command{
		Use:   "supervise",
		Short: "Run a cluster's process supervisor",
		Long: `Starts any cluster processes that are not running, and restarts the gateway if it
exits. Stops the whole cluster when interrupted. ` + "`meridian up --detach`" + ` runs this in the
background.`,
		Example: `  meridian supervise --data .meridian`,
		Args:    exactly(0),
		RunE: with(a.open, func(ctx context.Context, c *operate.Cluster, args []string) error {
			log := operate.Logger(c.File, a.err)
			c.Note = func(format string, args ...any) { log.Info(fmt.Sprintf(format, args...)) }
			return c.Supervise(ctx)
		}),
	})
}
