package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster"
	"github.com/meridian-kms/meridian/cluster/client"
	"github.com/meridian-kms/meridian/cluster/view"
	"github.com/meridian-kms/meridian/keyengine/textfile"
	"github.com/meridian-kms/meridian/keyengine/typo"
	"github.com/meridian-kms/meridian/replication"
	"github.com/meridian-kms/meridian/replication/lagprofile"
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

// lagChange holds the flags of `lag set`.
type lagChange struct {
	link    []string
	class   string
	latency time.Duration
	oneWay  bool
}

func (a *app) lagSet() *cobra.Command {
	var change lagChange
	cmd := &cobra.Command{
		Use:   "set [PROFILE]",
		Short: "Delay what Regions tell each other",
		Long: `Sets a lag profile, or changes the current one for a link, a class of messages, or both. A profile is a file or one of
` + strings.Join(lagprofile.Presets(), ", ") + `. Delays are counted in the Regions' time, so ` + "`clock advance`" + ` skips them.

Classes: appearance (a new replica is seen), creation (it can be used), properties (what all members share), primary
(each step of a move of the primary role), material (a rotation), status (what replicas report).
Two more are inside each Region: grants (a new one counts without its token) and aliases (callers see that one was made, or leads
to another key).

All nodes follow the profile when the command returns, and still do after a restart.`,
		Example: `  meridian lag set aws-like
  meridian lag set ./mine.yaml
  meridian lag set --link us-east-1,eu-west-1 --class properties --latency 90s
  meridian lag set --class aliases --latency 30s
  meridian lag set instant`,
		Args:      between(0, 1),
		ValidArgs: lagprofile.Presets(),
		RunE: func(cmd *cobra.Command, args []string) error {
			if (len(args) == 1) == cmd.Flags().Changed("latency") {
				return fmt.Errorf("%w: name a profile or give --latency, one of the two", cluster.ErrUsage)
			}
			for _, flag := range []string{"link", "class", "one-way"} {
				if len(args) == 1 && cmd.Flags().Changed(flag) {
					return fmt.Errorf("%w: a profile is for every link and class; --%s goes with --latency", cluster.ErrUsage, flag)
				}
			}
			if n := len(change.link); n != 0 && n != 2 {
				return fmt.Errorf("%w: --link takes two Regions, as in us-east-1,eu-west-1", cluster.ErrUsage)
			}
			if len(change.link) > 0 && slices.Contains(lagprofile.InsideClasses(), lagprofile.Class(change.class)) {
				return fmt.Errorf("%w: %s are late inside a Region, and have no --link", cluster.ErrUsage, change.class)
			}
			if l := change.latency; l < 0 || l > lagprofile.MaxDelay {
				return fmt.Errorf("%w: --latency %v: a message is held back for 0s to %v", cluster.ErrUsage, l, lagprofile.MaxDelay)
			}
			return a.changeLag(cmd.Context(), args, change)
		},
	}
	f := cmd.Flags()
	f.StringSliceVar(&change.link, "link", nil, "only between these two Regions: A,B")
	f.BoolVar(&change.oneWay, "one-way", false, "only from A to B")
	f.StringVar(&change.class, "class", "", "only this class")
	f.DurationVar(&change.latency, "latency", 0, "how long to hold back")
	return cmd
}

func (a *app) changeLag(ctx context.Context, args []string, change lagChange) error {
	c, err := a.open()
	if err != nil {
		return err
	}
	apply := func(d *replication.Settings) {
		var l lagprofile.Link
		if len(change.link) == 2 {
			l = lagprofile.Link{From: change.link[0], To: change.link[1]}
		}
		d.Lag = d.Lag.With(l, !change.oneWay, lagprofile.Class(change.class), lagprofile.Of(change.latency))
	}
	if len(args) == 1 {
		p, err := readProfile(args[0])
		if err != nil {
			return err
		}
		apply = func(d *replication.Settings) { d.Lag = p }
	}
	if err := c.TurnDials(ctx, apply); err != nil {
		return err
	}
	return a.printProfile(c.Client())
}

func (a *app) lagShow() *cobra.Command {
	return &cobra.Command{
		Use:   "show [PROFILE]",
		Short: "Show the lag profile in force, or a built-in one as a file",
		Example: `  meridian lag show
  meridian lag show aws-like > mine.yaml`,
		Args:      between(0, 1),
		ValidArgs: lagprofile.Presets(),
		RunE: func(_ *cobra.Command, args []string) error {
			if len(args) == 0 {
				c, err := a.client()
				if err != nil {
					return err
				}
				return a.printProfile(c)
			}
			text, err := lagprofile.PresetText(args[0])
			if err != nil {
				return fmt.Errorf("%w: %w", cluster.ErrUsage, err)
			}
			p, err := lagprofile.Parse(text)
			if err != nil {
				return err
			}
			return a.show(p, string(text))
		},
	}
}

// printProfile prints the active lag profile.
func (a *app) printProfile(c *client.Client) error {
	d, err := c.Dials()
	if err != nil {
		return err
	}
	return a.show(d.Lag, view.Profile(&d.Lag))
}

// readProfile returns the built-in lag profile with the given name, or else parses the file at that
// path.
func readProfile(name string) (lagprofile.Profile, error) {
	if slices.Contains(lagprofile.Presets(), name) {
		return lagprofile.Preset(name)
	}
	text, err := textfile.ReadFile(os.Open, name, lagprofile.MaxBytes)
	if errors.Is(err, textfile.ErrTooLarge) {
		return lagprofile.Profile{}, fmt.Errorf("%w: lag profile: %w", cluster.ErrUsage, err)
	}
	if err != nil {
		return lagprofile.Profile{}, fmt.Errorf("%w: lag profile %q is not one of %s, and not a file that can be read%s",
			cluster.ErrUsage, name, strings.Join(lagprofile.Presets(), ", "), typo.Hint(name, lagprofile.Presets()))
	}
	p, err := lagprofile.Parse(text)
	if err != nil {
		return p, fmt.Errorf("%w: lag profile %s: %w", cluster.ErrUsage, name, err)
	}
	if p.Name == "" {
		p.Name = "without a name"
	}
	return p, nil
}
