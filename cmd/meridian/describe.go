package main

import (
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster"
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
