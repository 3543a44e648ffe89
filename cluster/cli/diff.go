package cli

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster"
	"github.com/meridian-kms/meridian/cluster/client"
	"github.com/meridian-kms/meridian/cluster/view"
	"github.com/meridian-kms/meridian/region/control"
)

func (a *app) diff() *cobra.Command {
	var region string
	cmd := &cobra.Command{
		Use:   "diff KEY A B",
		Short: "Compare a key between two Regions or two points in time",
		Long: `Shows how a key differs between A and B, which are either two Regions or two points in one
Region's history. A point is a sequence number in the Region's event log (see
` + "`meridian events`" + `), a time, or "now".

KEY is a key ID, alias or ARN. Comparing points requires --region unless KEY is an ARN.`,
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
				return a.printComparison(view.CompareRegions(states), unreachable, true)
			}
			for _, point := range args[1:] {
				_, bad := a.parsePoint(point)
				if _, ok := c.File.Region(point); !ok && point != "now" && bad != nil {
					return fmt.Errorf("%w: %.80q is neither a Region of this cluster (%s) nor a point in history such as 42, now or 2026-01-31T12:00:00Z",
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
				return fmt.Errorf("%w: --region is required to compare points in history; choose one of %s", cluster.ErrUsage, strings.Join(c.File.Names(), ", "))
			}
			return a.diffPast(cmd, c, key, region, args[1:])
		},
	}
	cmd.Flags().StringVar(&region, "region", "", "Region whose history to compare, if KEY is not an ARN")
	return cmd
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
	return a.printComparison(view.ComparePast(two[0], two[1]), nil, true)
}
