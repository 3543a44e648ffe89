package cli

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster/client"
	"github.com/meridian-kms/meridian/cluster/view"
)

func (a *app) status() *cobra.Command {
	var watch bool
	cmd := &cobra.Command{
		Use:   "status",
		Short: "Show Regions, nodes and faults",
		Long: `Shows the state of Regions and nodes, active faults, pending replication and suggested next
steps. With --watch and -o json, prints one object per line.`,
		Example: `  meridian status
  meridian status -o json | jq -r '.regions[].leader'`,
		Args: exactly(0),
		RunE: with(a.client, func(ctx context.Context, c *client.Client, _ []string) error {
			if screen := a.screen(); watch && screen != nil {
				defer screen.close()
				return a.watch(ctx, c, func(s *view.Status) { screen.show(s.Text()) })
			} else if watch {
				return a.watch(ctx, c, func(s *view.Status) { _ = a.showLine(s, s.Text()+"\n") })
			}
			s, err := a.fetchStatus(ctx, c)
			if err != nil {
				return err
			}
			return a.show(s, s.Text())
		}),
	}
	cmd.Flags().BoolVarP(&watch, "watch", "w", false, "refresh the status every second")
	return cmd
}

// watch polls the cluster's status every second and passes it to show, until ctx is canceled.
func (a *app) watch(ctx context.Context, c *client.Client, show func(*view.Status)) error {
	for {
		s, err := a.fetchStatus(ctx, c)
		if ctx.Err() != nil { // canceled during the poll, so the status is incomplete
			return nil
		}
		if _, gone := os.Stat(c.Dir.ClusterFile()); errors.Is(gone, fs.ErrNotExist) {
			return fmt.Errorf("the data directory %s was deleted", c.Dir)
		}
		if err != nil {
			return err
		}
		show(&s)
		if client.Wait(ctx, time.Second) != nil {
			return nil
		}
	}
}

// fetchStatus returns the cluster's status, with the command prefix to use in suggested next steps.
func (a *app) fetchStatus(ctx context.Context, c *client.Client) (view.Status, error) {
	s, err := c.Status(ctx)
	s.Program = a.commandPrefix()
	return s, err
}
