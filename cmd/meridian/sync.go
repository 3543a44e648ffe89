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

// setLag applies the --lag profile if p is not nil, then warns if replication is delayed or paused.
func (a *app) setLag(ctx context.Context, c *cluster.Cluster, p *lagprofile.Profile) error {
	if p != nil {
		if err := c.TurnDials(ctx, func(d *replication.Settings) { d.Lag = *p }); err != nil {
			return err
		}
	}
	d, err := c.Client().Dials()
	if err != nil {
		return err
	}
	if !d.Lag.Instant() {
		a.note("lag profile %s: messages between Regions are held back for up to %v", d.Lag.Name, d.Lag.Longest())
	}
	if len(d.Paused) > 0 {
		a.note("synchronisation is paused: %s; `meridian sync resume` ends that", strings.Join(d.Paused, ", "))
	}
	return nil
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

func (a *app) sync() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "sync",
		Short: "Pause or resume the synchronisation of multi-Region keys",
		Long: `Pauses the synchronisation of multi-Region keys between a Region and the others, or between all Regions. Their APIs keep
answering. News between the Regions waits until ` + "`meridian sync resume`" + `; ` + "`meridian heal`" + ` does not resume it.`,
		Example: `  meridian sync pause
  meridian sync pause eu-west-1
  meridian sync resume`,
		Args: exactly(0),
		RunE: with(a.client, func(_ context.Context, c *client.Client, _ []string) error { return a.printPaused(c) }),
	}
	cmd.AddCommand(
		a.syncSubcommand("pause", "Stop the synchronisation of a Region, or of all", true),
		a.syncSubcommand("resume", "Let the synchronisation of a Region, or of all, go on", false),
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
	d, err := c.Dials()
	if err != nil {
		return err
	}
	text := "no Region is paused\n"
	if len(d.Paused) > 0 {
		text = "paused: " + strings.Join(d.Paused, "\npaused: ") + "\n"
	}
	return a.show(map[string][]string{"paused": append([]string{}, d.Paused...)}, text)
}
