package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/internal/view/waitcause"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/operate/clusterflags"
	"github.com/meridian-kms/meridian/cluster/operate/controlapi"
	"github.com/meridian-kms/meridian/replication"
	"github.com/meridian-kms/meridian/replication/lagprofile"
)

func (a *app) lag() *cobra.Command {
	var o lagFlags
	cmd := a.declare(traits{readOnly: true, view: true, acceptsEndpoint: true, wait: convergenceWait}, &cobra.Command{
		Use:   "lag",
		Short: "Show replication lag between Regions",
		Long: `Shows, for each pair of Regions, whether the link is up, how many keys have pending replication,
how many of those the lag profile is delaying, and for how long. The subcommands show and set
the lag profile.

--key shows one key: its version in each Region, the number of shared-property updates, replica
status reports and key materials that are still pending, and their age in Region time. --keys
shows the same for every multi-Region key with pending replication.

--wait-converged blocks until all earlier writes have replicated and prints "converged". On timeout, it
shows what is pending and exits with code 3.`,
		Example: `  meridian lag
  meridian lag --wait-converged --timeout 30s
  meridian lag --key mrk-1234abcd12ab34cd56ef1234567890ab --wait-converged
  meridian lag --keys -o json | jq -r '.[].key'`,
		Args: exactly(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := o.validate(); err != nil {
				return err
			}
			return a.runLag(cmd.Context(), o)
		},
	})
	cmd.AddCommand(a.lagSet(), a.lagShow())
	f := cmd.Flags()
	f.StringVar(&o.key, "key", "", "show the lag of one key, given by ID, alias or ARN")
	f.BoolVar(&o.allKeys, "keys", false, "list every multi-Region key with pending replication")
	f.IntVar(&o.limit, "limit", defaultRowLimit, "maximum number of rows for --keys, or 0 for no limit")
	f.BoolVar(&o.wait, "wait-converged", false, "wait until all earlier writes have replicated")
	f.DurationVar(&o.timeout, "timeout", 0, convergeTimeoutUsage)
	return cmd
}

const convergeTimeoutUsage = "time limit for --wait-converged (default: until 30s pass without progress, at most 10m)"

// lagFlags holds the flags of `meridian lag`.
type lagFlags struct {
	key     string
	allKeys bool
	limit   int
	wait    bool
	timeout time.Duration
}

func (f lagFlags) validate() error {
	switch {
	case f.key != "" && f.allKeys:
		return fmt.Errorf("%w: --key and --keys cannot be used together", operate.ErrUsage)
	case f.wait && f.allKeys:
		return fmt.Errorf("%w: --wait-converged cannot be used with --keys: omit --keys to wait for all keys, "+
			"or use --key for one", operate.ErrUsage)
	case f.key != "":
		return controlapi.CheckKeyName(f.key)
	}
	return nil
}

// runLag prints the replication lag, after waiting for convergence if that was requested. If the wait
// times out, it still prints the remaining lag.
func (a *app) runLag(ctx context.Context, f lagFlags) error {
	api, err := a.controlPlane(ctx)
	if err != nil {
		return err
	}
	account := a.env("MERIDIAN_ACCOUNT")
	var waitErr error
	if f.wait {
		waitErr = awaitConverged(ctx, api, controlapi.Converge{Key: f.key, Account: account}, f.timeout)
		if waitErr != nil && !isTimeout(waitErr) {
			return waitErr
		}
		if waitErr == nil && !a.json {
			return a.show(nil, "converged\n")
		}
	}
	if f.key != "" || f.allKeys {
		err = a.showKeyLag(ctx, api, url.Values{"key": {f.key}, "account": {account}}, f.limit)
	} else {
		err = a.showLag(ctx, api)
	}
	return cmp.Or(waitErr, err) // the wait's error already names any unreachable Region
}

// awaitConverged waits for up to timeout, which may exceed the limit of one request. If timeout is zero, it
// waits for as long as replication makes progress.
func awaitConverged(
	ctx context.Context, api *controlapi.Client, request controlapi.Converge, timeout time.Duration,
) error {
	if timeout == 0 {
		return api.Do(ctx, http.MethodPost, "/converge", request, nil)
	}
	for left := timeout; ; left -= controlapi.MaxWait {
		request.Timeout = min(left, controlapi.MaxWait).String()
		err := api.Do(ctx, http.MethodPost, "/converge", request, nil)
		if left <= controlapi.MaxWait || !isTimeout(err) || ctx.Err() != nil {
			return err
		}
	}
}

func isTimeout(err error) bool {
	e, ok := errors.AsType[*controlapi.Error](err)
	return ok && e.Status == http.StatusGatewayTimeout
}

// showLag prints the pending replication between each pair of Regions.
func (a *app) showLag(ctx context.Context, api *controlapi.Client) error {
	var now controlapi.Replication
	if err := api.Do(ctx, http.MethodGet, "/replication", nil, &now); err != nil {
		return err
	}
	if len(now.Links) == 0 && !a.json {
		if all, err := api.Regions(ctx); err == nil && len(all.Regions) == 1 {
			a.note("%s is the only Region", all.Regions[0].Name)
		}
	}
	for _, region := range slices.Sorted(maps.Keys(now.Halted)) {
		a.note("warning: an alarm has halted the replication of %s in %s: see `meridian status`",
			view.Count(len(now.Halted[region]), "key"), region)
	}
	return errors.Join(a.show(now.Links, now.Links.Text()), a.unreachableError(now.Unreachable))
}

// showKeyLag prints the replication lag of the key in query, or of every key that has not converged
// if query names none.
func (a *app) showKeyLag(ctx context.Context, api *controlapi.Client, query url.Values, limit int) error {
	var now controlapi.KeyReplication
	if err := api.Do(ctx, http.MethodGet, "/replication/keys?"+query.Encode(), nil, &now); err != nil {
		return err
	}
	settings := replication.Settings{Paused: now.Paused}
	for _, l := range now.Keys {
		l.Paused = settings.Pauses(l.From, l.To)
	}
	text := now.Keys.Summary(limit)
	if query.Get("key") != "" {
		text = now.Keys.Text(limit)
	}
	return errors.Join(a.show(now.Keys, text), a.unreachableError(now.Unreachable))
}

// lagChange holds the flags of `lag set`.
type lagChange struct {
	link    []string
	class   string
	latency time.Duration
	oneWay  bool
}

// validate checks that the command line either names a profile or describes one change to the active one.
func (c lagChange) validate(cmd *cobra.Command, hasProfile bool) error {
	hasLatency := cmd.Flags().Changed("latency")
	if hasProfile == hasLatency {
		return errors.New("specify either a profile or --latency")
	}
	if flag := firstChanged(cmd, "link", "class", "one-way"); hasProfile && flag != "" {
		return fmt.Errorf("--%s requires --latency and cannot be used with a profile", flag)
	}
	if len(c.link) != 0 && len(c.link) != 2 {
		return errors.New("--link takes two Regions, such as us-east-1,eu-west-1")
	}
	if len(c.link) > 0 && slices.Contains(lagprofile.LocalClasses(), lagprofile.Class(c.class)) {
		return fmt.Errorf("--class %s applies within a Region and cannot be used with --link", c.class)
	}
	if c.latency < 0 || c.latency > lagprofile.MaxDelay {
		return fmt.Errorf("--latency %v must be between 0s and %v", c.latency, lagprofile.MaxDelay)
	}
	return nil
}

func (a *app) lagSet() *cobra.Command {
	var change lagChange
	cmd := a.declare(traits{wait: waitInCluster(waitcause.Response)}, &cobra.Command{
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
  primary     the message that hands over the primary role
  material    new key material after a rotation
  status      status reports from replicas to the primary

Classes of delay within a Region:
  grants      until a new grant takes effect without its grant token
  aliases     until a new or updated alias is visible
  rotation    until an on-demand rotation ends; the classes mrk-rotation and
              imported-mrk-rotation override it for multi-Region keys
  deletion    from the last replica's deletion until the primary's waiting period starts`,
		Example: `  meridian lag set aws-like
  meridian lag set ./mine.yaml
  meridian lag set --link us-east-1,eu-west-1 --class properties --latency 90s
  meridian lag set --class aliases --latency 30s
  meridian lag set instant`,
		Args:      argsBetween(0, 1),
		ValidArgs: lagprofile.Presets(),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := change.validate(cmd, len(args) == 1); err != nil {
				return fmt.Errorf("%w: %w", operate.ErrUsage, err)
			}
			return a.changeLag(cmd.Context(), args, change)
		},
	})
	f := cmd.Flags()
	f.StringSliceVar(&change.link, "link", nil, "apply only to the link between two Regions, given as A,B")
	f.BoolVar(&change.oneWay, "one-way", false, "apply only to traffic from A to B")
	f.StringVar(&change.class, "class", "", "apply only to this class of messages")
	f.DurationVar(&change.latency, "latency", 0, "replication delay to set")
	return cmd
}

func (a *app) changeLag(ctx context.Context, args []string, change lagChange) error {
	request := controlapi.Lag{Latency: change.latency.String(), Class: change.class, Both: !change.oneWay}
	if len(change.link) == 2 {
		request.From, request.To = change.link[0], change.link[1]
	}
	switch {
	case len(args) == 1 && slices.Contains(lagprofile.Presets(), args[0]):
		// Send the name, so that the server uses its own release's definition.
		request = controlapi.Lag{Profile: args[0]}
	case len(args) == 1:
		p, err := clusterflags.ReadProfile(args[0])
		if err != nil {
			return err
		}
		request = controlapi.Lag{Definition: &p}
	}
	return a.printProfile(ctx, http.MethodPut, request)
}

func (a *app) lagShow() *cobra.Command {
	return a.declare(traits{readOnly: true}, &cobra.Command{
		Use:   "show [PROFILE]",
		Short: "Show the active lag profile, or print a built-in one as YAML",
		Example: `  meridian lag show
  meridian lag show aws-like > mine.yaml`,
		Args:      argsBetween(0, 1),
		ValidArgs: lagprofile.Presets(),
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				return a.printProfile(cmd.Context(), http.MethodGet, nil)
			}
			text, err := lagprofile.PresetText(args[0])
			if err != nil {
				return fmt.Errorf("%w: %w", operate.ErrUsage, err)
			}
			p, err := lagprofile.Parse(text)
			if err != nil {
				return err
			}
			return a.show(p, string(text))
		},
	})
}

// printProfile gets or sets the lag profile (the configured replication delays), and prints the
// active one.
func (a *app) printProfile(ctx context.Context, method string, request any) error {
	api, err := a.controlPlane(ctx)
	if err != nil {
		return err
	}
	active := controlapi.Lag{Definition: new(lagprofile.Profile)}
	if err := api.Do(ctx, method, "/lag", request, &active); err != nil {
		return err
	}
	return a.show(active.Definition, view.Profile(active.Definition))
}
