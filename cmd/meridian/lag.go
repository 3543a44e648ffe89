package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster"
	"github.com/meridian-kms/meridian/cluster/client"
	"github.com/meridian-kms/meridian/cluster/process"
	"github.com/meridian-kms/meridian/cluster/view"
)

func (a *app) lag() *cobra.Command {
	var wait, keys bool
	var timeout time.Duration
	var key string
	limit := defaultRowLimit
	cmd := &cobra.Command{
		Use:   "lag",
		Short: "Show how far Regions are behind each other",
		Long: `Shows for each pair of Regions whether the link is up, of how many keys one has news for the other, how many of
them a lag profile holds back, and for how long. The subcommands show and change the lag profile.
With --wait-converged it returns when no Region has news for another, or with exit code 3.

--key KEY shows it for one key: for each pair of Regions the version of its record that each has, how many records, statuses
(what a member notes about itself) and materials one has that the other has not heard of, and for how long, in the Region's
time. --keys shows it for every multi-Region key with which some Region is behind.`,
		Example: `  meridian lag
  meridian lag --wait-converged --timeout 30s
  meridian lag --key mrk-1234abcd12ab34cd56ef1234567890ab --wait-converged
  meridian lag --keys -o json | jq -r '.[].key'`,
		Args: exactly(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			switch {
			case key != "" && keys:
				return fmt.Errorf("%w: --key is one key and --keys all of them", cluster.ErrUsage)
			case wait && keys:
				return fmt.Errorf("%w: --wait-converged waits for all keys without --keys, or for one with --key", cluster.ErrUsage)
			case key != "":
				return a.keyLag(cmd.Context(), key, wait, timeout, limit)
			}
			c, err := a.client()
			if err != nil {
				return err
			}
			if keys {
				return a.keysLag(cmd.Context(), c, limit)
			}
			lags, err := a.fetchLag(cmd.Context(), c, wait, timeout)
			return errors.Join(a.show(lags, lags.Text()), err)
		},
	}
	cmd.AddCommand(a.lagSet(), a.lagShow())
	cmd.Flags().StringVar(&key, "key", "", "of this key: its id or an alias, or the ARN of one")
	cmd.Flags().BoolVar(&keys, "keys", false, "of each multi-Region key with which a Region is behind")
	cmd.Flags().IntVar(&limit, "limit", limit, "of --keys, how many lines the table has at most; 0: all")
	cmd.Flags().BoolVar(&wait, "wait-converged", false, "wait until no Region has news for another")
	cmd.Flags().DurationVar(&timeout, "timeout", 30*time.Second, "how long to wait")
	return cmd
}

func (a *app) fetchLag(ctx context.Context, c *client.Client, wait bool, timeout time.Duration) (view.Lags, error) {
	if wait {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		return c.AwaitConverged(ctx)
	}
	lags, unreachable := c.Lag(ctx)
	faults, err := c.Faults()
	if err != nil {
		return nil, err
	}
	lags.MarkCuts(faults)
	if len(c.File.Regions) == 1 && !a.json {
		a.note("%s is the only Region", c.File.Regions[0].Name)
	}
	return lags, a.unreachableError(unreachable)
}

// keyLag prints the replication lag of one key, optionally after waiting for it to converge.
func (a *app) keyLag(ctx context.Context, name string, wait bool, timeout time.Duration, limit int) error {
	c, key, err := a.findKey(ctx, name, nil)
	if err != nil {
		return err
	}
	if wait {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		lags, err := c.AwaitKeyConverged(ctx, key)
		return errors.Join(a.show(lags, lags.Text(limit)), err)
	}
	lags, unreachable, err := c.KeyLags(ctx, &key)
	if err != nil {
		return err
	}
	return errors.Join(a.show(lags, lags.Text(limit)), a.unreachableError(unreachable))
}

// keysLag prints the replication lag of every key that has not converged.
func (a *app) keysLag(ctx context.Context, c *client.Client, limit int) error {
	lags, unreachable, err := c.KeyLags(ctx, nil)
	if err != nil {
		return err
	}
	return errors.Join(a.show(lags.Behind(), lags.Summary(limit)), a.unreachableError(unreachable))
}

// unreachableError returns an error that names the Regions that did not respond, or nil if there
// are none.
func (a *app) unreachableError(unreachable []string) error {
	if len(unreachable) == 0 {
		return nil
	}
	if d, err := client.Folder(a.dataDir()); err == nil && process.Living(d) == 0 {
		return fmt.Errorf("%w: the cluster does not run: `meridian up --detach` starts it", cluster.ErrUnknown)
	}
	return fmt.Errorf("%w: %s did not answer: `meridian status` says why, and what to type next", cluster.ErrUnknown, strings.Join(unreachable, ", "))
}
