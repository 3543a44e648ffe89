package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster/internal/client/freshness"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/region/adminapi"
)

func (a *app) describe() *cobra.Command {
	var regions []string
	var asOf string
	cmd := a.declare(traits{readOnly: true, view: true, acceptsEndpoint: true}, &cobra.Command{
		Use:   "describe KEY",
		Short: "Show a key's state in every Region, side by side",
		Long: `Shows a key's role, state, key material, versions and replication progress in each Region. KEY
is a key ID, alias or ARN. Differences are marked with ≠. An alias name is looked up in the
account in MERIDIAN_ACCOUNT, if set, and then in account 000000000000.

Shared properties are written by the primary and replicated. A Region whose copy differs is
lagging and is reported as such. Two Regions with the same version but different contents
indicate a bug (exit code 1). Independent properties are set per Region and may differ.

--as-of shows the key as it was at a given time, or after a given sequence number in a Region's
event log (see ` + "`meridian events`" + `). The Region replays its log from the start to compute this.
Sequence numbers and clocks are per Region.

` + pointHelp,
		Example: `  meridian describe alias/orders
  meridian describe mrk-1234abcd12ab34cd56ef1234567890ab --as-of 42 --region eu-west-1
  meridian describe mrk-1234abcd12ab34cd56ef1234567890ab --as-of 2026-01-31T12:00:00Z -o json | jq '.states[].own.state'`,
		Args:              exactly(1),
		ValidArgsFunction: byPosition(complete(a.keyNames, noFiles)),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.runDescribe(cmd.Context(), args[0], regions, asOf)
		},
	})
	f := cmd.Flags()
	f.StringSliceVar(&regions, "region", nil, "limit to these Regions")
	f.StringVar(&asOf, "as-of", "",
		"show the key as of a log sequence number or a time (RFC 3339, or UTC as printed by events)")
	return cmd
}

// runDescribe prints a key's state in regions, or in all Regions if there are none. asOf selects a past
// state by time or by log sequence number. A sequence number needs a single Region, which a key's ARN
// can supply.
func (a *app) runDescribe(ctx context.Context, keyName string, regions []string, asOf string) error {
	var at adminapi.KeyQuery
	if asOf != "" {
		var err error
		at, err = a.parsePoint(ctx, asOf)
		if err != nil {
			return err
		}
	}
	if at.Seq > 0 && len(regions) == 0 {
		if name, err := arn.Parse(keyName); err == nil && name.Form.IsARN() {
			regions = []string{name.Region}
		}
	}
	if at.Seq > 0 && len(regions) != 1 {
		return fmt.Errorf("%w: sequence numbers are per Region: select exactly one Region with --region",
			operate.ErrUsage)
	}
	in, key, err := a.inspectKey(ctx, keyName, regions)
	if err != nil {
		return err
	}
	found, err := in.KeyStates(ctx, regions, key, at)
	if err != nil {
		return err
	}
	return a.printComparison(ctx, view.CompareRegions(found.States), found.Unreachable, allProperties)
}

// Values of printComparison's onlyDiffs.
const (
	allProperties   = false
	onlyDifferences = true
)

// printComparison prints key states side by side. It returns an error if a Region is unreachable,
// an invariant is violated, or no Region has the key.
func (a *app) printComparison(ctx context.Context, c view.Comparison, unreachable []string, onlyDiffs bool) error {
	var err error
	known := slices.ContainsFunc(c.States, func(s adminapi.KeyState) bool { return s.Known })
	if known || a.json && len(c.States) > 0 {
		result := struct {
			view.Comparison
			Stale []string `json:"stale,omitempty"`
		}{c, freshness.StaleRegions(ctx)}
		err = a.show(result, c.Text(onlyDiffs))
	}
	switch {
	case len(unreachable) > 0:
		return errors.Join(a.unreachableError(unreachable), err)
	case err == nil && len(c.Violations) > 0:
		return errReported
	case err == nil && !known:
		return fmt.Errorf("key %s not found in the queried Regions", c.KeyID)
	}
	return err
}
