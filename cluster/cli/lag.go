package cli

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
		Short: "Show replication lag between Regions",
		Long: `Shows, for each pair of Regions, whether the link is up, how many keys have pending replication,
how many of those the lag profile is delaying, and for how long. The subcommands show and set
the lag profile.

--key shows one key: its version in each Region, the number of shared-property updates, replica
status reports and key materials that are still pending, and their age in Region time. --keys
shows the same for every multi-Region key with pending replication.

--wait-converged blocks until no replication is pending, and exits with code 3 on timeout.`,
		Example: `  meridian lag
  meridian lag --wait-converged --timeout 30s
  meridian lag --key mrk-1234abcd12ab34cd56ef1234567890ab --wait-converged
  meridian lag --keys -o json | jq -r '.[].key'`,
		Args: exactly(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			switch {
			case key != "" && keys:
				return fmt.Errorf("%w: --key and --keys cannot be used together", cluster.ErrUsage)
			case wait && keys:
				return fmt.Errorf("%w: --wait-converged cannot be used with --keys: omit --keys to wait for all keys, or use --key for one", cluster.ErrUsage)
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
	cmd.Flags().StringVar(&key, "key", "", "show the lag of one key, given by ID, alias or ARN")
	cmd.Flags().BoolVar(&keys, "keys", false, "list every multi-Region key with pending replication")
	cmd.Flags().IntVar(&limit, "limit", limit, "maximum number of rows for --keys, or 0 for no limit")
	cmd.Flags().BoolVar(&wait, "wait-converged", false, "wait until no replication is pending")
	cmd.Flags().DurationVar(&timeout, "timeout", 30*time.Second, "time limit for --wait-converged")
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
		Short: "Set replication delays between Regions",
		Long: `Sets the lag profile, which adds artificial replication delays, or changes the active profile
for one link, one class of messages, or both. PROFILE is a file or one of these built-in
profiles: ` + strings.Join(lagprofile.Presets(), ", ") + `.

Delays are measured in Region time, so ` + "`clock advance`" + ` skips them. The profile is active on all
nodes when the command returns, and persists across restarts.

Classes of delay between Regions:
  appearance  until a new replica key is visible
  creation    until a new replica key is usable
  properties  changes to shared properties
  primary     each step of a primary Region change
  material    new key material after a rotation
  status      status reports from replicas to the primary

Classes of delay within a Region:
  grants      until a new grant takes effect without its grant token
  aliases     until a new or updated alias is visible`,
		Example: `  meridian lag set aws-like
  meridian lag set ./mine.yaml
  meridian lag set --link us-east-1,eu-west-1 --class properties --latency 90s
  meridian lag set --class aliases --latency 30s
  meridian lag set instant`,
		Args:      between(0, 1),
		ValidArgs: lagprofile.Presets(),
		RunE: func(cmd *cobra.Command, args []string) error {
			if (len(args) == 1) == cmd.Flags().Changed("latency") {
				return fmt.Errorf("%w: specify either a profile or --latency", cluster.ErrUsage)
			}
			for _, flag := range []string{"link", "class", "one-way"} {
				if len(args) == 1 && cmd.Flags().Changed(flag) {
					return fmt.Errorf("%w: --%s requires --latency and cannot be used with a profile", cluster.ErrUsage, flag)
				}
			}
			if n := len(change.link); n != 0 && n != 2 {
				return fmt.Errorf("%w: --link takes two Regions, such as us-east-1,eu-west-1", cluster.ErrUsage)
			}
			if len(change.link) > 0 && slices.Contains(lagprofile.LocalClasses(), lagprofile.Class(change.class)) {
				return fmt.Errorf("%w: --class %s applies within a Region and cannot be used with --link", cluster.ErrUsage, change.class)
			}
			if l := change.latency; l < 0 || l > lagprofile.MaxDelay {
				return fmt.Errorf("%w: --latency %v must be between 0s and %v", cluster.ErrUsage, l, lagprofile.MaxDelay)
			}
			return a.changeLag(cmd.Context(), args, change)
		},
	}
	f := cmd.Flags()
	f.StringSliceVar(&change.link, "link", nil, "apply only to the link between two Regions, given as A,B")
	f.BoolVar(&change.oneWay, "one-way", false, "apply only to traffic from A to B")
	f.StringVar(&change.class, "class", "", "apply only to this class of messages")
	f.DurationVar(&change.latency, "latency", 0, "replication delay to set")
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
		d.Lag = d.Lag.With(l, !change.oneWay, lagprofile.Class(change.class), lagprofile.Fixed(change.latency))
	}
	if len(args) == 1 {
		p, err := readProfile(args[0])
		if err != nil {
			return err
		}
		apply = func(d *replication.Settings) { d.Lag = p }
	}
	if err := c.UpdateReplicationSettings(ctx, apply); err != nil {
		return err
	}
	return a.printProfile(c.Client())
}

func (a *app) lagShow() *cobra.Command {
	return &cobra.Command{
		Use:   "show [PROFILE]",
		Short: "Show the active lag profile, or print a built-in one as YAML",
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

// printProfile prints the active lag profile (the configured replication delays).
func (a *app) printProfile(c *client.Client) error {
	d, err := c.ReplicationSettings()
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
		return lagprofile.Profile{}, fmt.Errorf("%w: lag profile %q is neither a built-in profile (%s) nor a readable file%s",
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
