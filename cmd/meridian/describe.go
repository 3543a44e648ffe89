package main

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster"
	"github.com/meridian-kms/meridian/cluster/client"
	"github.com/meridian-kms/meridian/cluster/view"
	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/region/control"
)

func (a *app) describe() *cobra.Command {
	var regions []string
	var asOf string
	cmd := &cobra.Command{
		Use:   "describe KEY",
		Short: "Show what each Region knows about a key, side by side",
		Long: `Shows what each Region knows about a key: its role, state, key materials and versions, what the Region has not told others yet and what
it heard from them. KEY is a key id, an alias, or the ARN of one.

Differences are marked ≠. Under "shared, must agree" stands what the primary writes for all members: a Region that differs is
behind, and is named. Two Regions with the same version and different contents are a defect (exit code 1). Under
"independent, may differ" stands what each Region sets for itself.

--as-of shows the key as it was: after a numbered record of a Region's event log (see ` + "`meridian events`" + `), or at a time. The
Region replays its log from the beginning for that. Each Region has its own record numbers and its own clock.`,
		Example: `  meridian describe alias/orders
  meridian describe mrk-1234abcd12ab34cd56ef1234567890ab --as-of 42 --region eu-west-1
  meridian describe mrk-1234abcd12ab34cd56ef1234567890ab --as-of 2026-01-31T12:00:00Z -o json | jq '.states[].own.state'`,
		Args: exactly(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			var at control.Point
			if asOf != "" {
				var err error
				if at, err = a.parsePoint(asOf); err != nil {
					return err
				}
			}
			if name, err := arn.Parse(args[0]); err == nil && at.Seq > 0 && len(regions) == 0 && name.Form.IsARN() {
				regions = []string{name.Region}
			}
			if at.Seq > 0 && len(regions) != 1 {
				return fmt.Errorf("%w: a seq is of one Region's log: name it with --region", cluster.ErrUsage)
			}
			c, key, err := a.findKey(cmd.Context(), args[0], regions)
			if err != nil {
				return err
			}
			states, unreachable, err := c.KeyStates(cmd.Context(), regions, key, at)
			if err != nil {
				return err
			}
			return a.printComparison(view.Regions(states), unreachable, false)
		},
	}
	f := cmd.Flags()
	f.StringSliceVar(&regions, "region", nil, "only these Regions")
	a.addIgnoredFlag(cmd, "all-regions", "bool", "every Region is asked unless --region names some")
	f.StringVar(&asOf, "as-of", "", "as it was behind this seq of a Region's event log, or at this time: RFC 3339, or as events prints it")
	return cmd
}

func (a *app) diff() *cobra.Command {
	var region string
	cmd := &cobra.Command{
		Use:   "diff KEY A B",
		Short: "Show how a key differs between two Regions, or between two points of the past",
		Long: `Shows how a key differs between A and B: two Regions as they are now, or two points in one Region's past. A point is the number
of a record in the Region's event log (see ` + "`meridian events`" + `), a time, or ` + "`now`" + `. KEY is a key id, an alias, or an ARN. For points in
the past, --region names the Region unless KEY is an ARN.`,
		Example: `  meridian diff mrk-1234abcd12ab34cd56ef1234567890ab us-east-1 eu-west-1
  meridian diff mrk-1234abcd12ab34cd56ef1234567890ab 12 now --region us-east-1
  meridian diff mrk-1234abcd12ab34cd56ef1234567890ab 2026-01-31T12:00:00Z 2026-01-31T12:05:00Z --region eu-west-1`,
		Args: exactly(3),
		RunE: func(cmd *cobra.Command, args []string) error {
			var where []string
			if region != "" {
				where = []string{region}
			}
			c, key, err := a.findKey(cmd.Context(), args[0], where)
			if err != nil {
				return err
			}
			if names := args[1:]; !slices.ContainsFunc(names, func(n string) bool { _, ok := c.File.Region(n); return !ok }) {
				states, unreachable, err := c.KeyStates(cmd.Context(), names, key, control.Point{})
				if err != nil {
					return err
				}
				return a.printComparison(view.Regions(states), unreachable, true)
			}
			for _, point := range args[1:] {
				_, bad := a.parsePoint(point)
				if _, ok := c.File.Region(point); !ok && point != "now" && bad != nil {
					return fmt.Errorf("%w: %.80q is no Region of the cluster, which has %s, and no point of the past such as 42, now or 2026-01-31T12:00:00Z",
						cluster.ErrUsage, point, strings.Join(c.File.Names(), ", "))
				}
			}
			if region == "" {
				region = key.Region
			}
			if region == "" && len(c.File.Regions) == 1 {
				region = c.File.Regions[0].Name
			}
			if region == "" {
				return fmt.Errorf("%w: the past of which Region? Name it with --region; the cluster has %s", cluster.ErrUsage, strings.Join(c.File.Names(), ", "))
			}
			return a.diffPast(cmd, c, key, region, args[1:])
		},
	}
	cmd.Flags().StringVar(&region, "region", "", "the Region of the two points, if KEY is not an ARN")
	return cmd
}

// parsePoint parses a sequence number or a time. It works without a cluster, so that bad input is
// reported before a missing cluster.
func (a *app) parsePoint(text string) (control.Point, error) {
	now := time.Now()
	if c, err := a.client(); err == nil {
		now = c.RegionTime()
	}
	return client.ParsePoint(text, now)
}

// diffPast compares a key's state at two points in one Region's history.
func (a *app) diffPast(cmd *cobra.Command, c *client.Client, key client.KeyName, region string, points []string) error {
	var two []control.KeyState
	for _, text := range points {
		var at control.Point
		var err error
		if text != "now" {
			if at, err = a.parsePoint(text); err != nil {
				return err
			}
		}
		states, unreachable, err := c.KeyStates(cmd.Context(), []string{region}, key, at)
		if err != nil {
			return err
		}
		if len(unreachable) > 0 {
			return a.printComparison(view.Comparison{}, unreachable, true)
		}
		two = append(two, states...)
	}
	return a.printComparison(view.Past(two[0], two[1]), nil, true)
}

// printComparison prints key states side by side. It returns an error if a Region is unreachable,
// an invariant is violated, or no Region has the key.
func (a *app) printComparison(c view.Comparison, unreachable []string, onlyDiffs bool) error {
	var err error
	known := slices.ContainsFunc(c.States, func(s control.KeyState) bool { return s.Known })
	if known || a.json && len(c.States) > 0 {
		err = a.show(c, c.Text(onlyDiffs))
	}
	switch {
	case len(unreachable) > 0:
		return errors.Join(a.unreachableError(unreachable), err)
	case err == nil && len(c.Violations) > 0:
		return errReported
	case err == nil && !known:
		return fmt.Errorf("no Region that was asked knows a key %s", c.KeyID)
	}
	return err
}
