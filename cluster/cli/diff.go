package cli

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/operate/controlapi"
	"github.com/meridian-kms/meridian/region/adminapi"
)

func (a *app) diff() *cobra.Command {
	var region string
	regionNames := complete(a.regionNames, noFiles)
	cmd := a.declare(traits{readOnly: true, view: true, acceptsEndpoint: true}, &cobra.Command{
		Use:   "diff KEY A B",
		Short: "Compare a key between two Regions or two points in time",
		Long: `Shows how a key differs between A and B, which are either two Regions or two points in one
Region's history. A point is a sequence number in the Region's event log (see
` + "`meridian events`" + `), a time, or "now".

KEY is a key ID, alias or ARN. Comparing points requires --region unless KEY is an ARN.

` + pointHelp,
		Example: `  meridian diff mrk-1234abcd12ab34cd56ef1234567890ab us-east-1 eu-west-1
  meridian diff mrk-1234abcd12ab34cd56ef1234567890ab 12 now --region us-east-1
  meridian diff mrk-1234abcd12ab34cd56ef1234567890ab 2026-01-31T12:00:00Z 2026-01-31T12:05:00Z --region eu-west-1`,
		Args:              exactly(3),
		ValidArgsFunction: byPosition(complete(a.keyNames, noFiles), regionNames, regionNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.runDiff(cmd.Context(), args[0], args[1:], region)
		},
	})
	cmd.Flags().StringVar(&region, "region", "", "Region whose history to compare, if KEY is not an ARN")
	return cmd
}

// runDiff compares a key between two sides, which are either two Regions or two points in the history of
// one Region. That Region is region if it is set, and otherwise the key's or the cluster's only one.
func (a *app) runDiff(ctx context.Context, keyName string, sides []string, region string) error {
	var where []string
	if region != "" {
		where = []string{region}
	}
	in, key, err := a.inspectKey(ctx, keyName, where)
	if err != nil {
		return err
	}
	s, err := in.Summary(ctx)
	if err != nil {
		return err
	}
	if slices.Contains(s.Regions, sides[0]) && slices.Contains(s.Regions, sides[1]) {
		now := adminapi.KeyQuery{}
		found, err := in.KeyStates(ctx, sides, key, now)
		if err != nil {
			return err
		}
		return a.printComparison(ctx, view.CompareRegions(found.States), found.Unreachable, onlyDifferences)
	}

	// The sides should be points in history. A misspelled Region also ends up here, so name both forms.
	allRegions := strings.Join(s.Regions, ", ")
	for _, side := range sides {
		if side == "now" || slices.Contains(s.Regions, side) {
			continue
		}
		if _, err := client.ParsePoint(side, s.Time); err != nil {
			return fmt.Errorf("%w: %.80q is neither a Region of this cluster (%s) "+
				"nor a point in history such as 42, now or 2026-01-31T12:00:00Z", operate.ErrUsage, side, allRegions)
		}
	}
	region = cmp.Or(region, key.Region)
	if region == "" && len(s.Regions) == 1 {
		region = s.Regions[0]
	}
	if region == "" {
		return fmt.Errorf("%w: --region is required to compare points in history; choose one of %s",
			operate.ErrUsage, allRegions)
	}
	return a.diffPast(ctx, in, key, region, sides)
}

// diffPast compares a key's state at two points in one Region's history.
func (a *app) diffPast(
	ctx context.Context, in controlapi.Inspector, key client.KeyName, region string, points []string,
) error {
	var two []adminapi.KeyState
	for _, text := range points {
		var at adminapi.KeyQuery
		var err error
		if text != "now" {
			at, err = a.parsePoint(ctx, text)
			if err != nil {
				return err
			}
		}
		found, err := in.KeyStates(ctx, []string{region}, key, at)
		if err != nil {
			return err
		}
		if len(found.Unreachable) > 0 {
			return a.printComparison(ctx, view.Comparison{}, found.Unreachable, onlyDifferences)
		}
		two = append(two, found.States...)
	}
	return a.printComparison(ctx, view.ComparePast(two[0], two[1]), nil, onlyDifferences)
}
