package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/operate/controlapi"
	"github.com/meridian-kms/meridian/internal/typo"
	"github.com/meridian-kms/meridian/region/adminapi"
)

// listedKey is one row of `meridian keys`: a key in one Region.
type listedKey struct {
	KeyID   string   `json:"keyId"`
	Account string   `json:"account"`
	Region  string   `json:"region"`
	Role    string   `json:"role"`
	State   string   `json:"state"`
	Spec    string   `json:"spec"`
	Aliases []string `json:"aliases"`
}

func (a *app) keys() *cobra.Command {
	var regions []string
	var account string
	limit := defaultRowLimit
	cmd := a.declare(traits{readOnly: true, view: true, acceptsEndpoint: true}, &cobra.Command{
		Use:   "keys",
		Short: "List the keys of all accounts and Regions",
		Long:  "Lists every key with its state and aliases. A multi-Region key has one row per Region.",
		Example: `  meridian keys
  meridian keys --region eu-west-1 -o json | jq -r '.[].keyId'`,
		Args: exactly(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := a.checkRegions(cmd.Context(), regions); err != nil {
				return err
			}
			q := controlapi.KeyQuery{Regions: slices.Compact(slices.Sorted(slices.Values(regions))), Account: account}
			if !a.json {
				q.Limit = max(limit, 0)
			}
			found, err := a.fetchKeys(a.warnIfStale(cmd.Context(), regions...), q)
			if err != nil {
				return err
			}
			skipped := func(region string) bool { return len(regions) > 0 && !slices.Contains(regions, region) }
			keys := slices.DeleteFunc(listedKeys(found.States), func(k listedKey) bool {
				return skipped(k.Region) || (account != "" && k.Account != account)
			})
			unreachable := slices.DeleteFunc(found.Unreachable, skipped)
			if len(keys) == 0 && len(unreachable) == 0 && !a.json {
				a.note("no keys")
			}
			return errors.Join(a.unreachableError(unreachable), a.show(keys, keyTable(keys, limit, found.Omitted)))
		},
	})
	f := cmd.Flags()
	f.StringSliceVar(&regions, "region", nil, "limit to these Regions")
	f.StringVar(&account, "account", "", "limit to this account")
	f.IntVar(&limit, "limit", limit, "maximum number of rows, or 0 for no limit")
	return cmd
}

// checkRegions returns a usage error if the target lacks one of the named Regions.
func (a *app) checkRegions(ctx context.Context, names []string) error {
	s, err := a.summary(ctx)
	if err != nil {
		return err
	}
	for _, name := range names {
		if !slices.Contains(s.Regions, name) {
			return fmt.Errorf("%w: the cluster has no Region %.80q; it has %s%s",
				operate.ErrUsage, name, strings.Join(s.Regions, ", "), typo.Hint(name, s.Regions))
		}
	}
	return nil
}

func (a *app) fetchKeys(ctx context.Context, q controlapi.KeyQuery) (controlapi.KeyStates, error) {
	in, err := a.inspector(ctx)
	if err != nil {
		return controlapi.KeyStates{}, err
	}
	return in.Keys(ctx, q)
}

// listedKeys returns the keys that exist, sorted by account, ID and Region.
func listedKeys(states []adminapi.KeyState) []listedKey {
	keys := []listedKey{}
	for _, s := range states {
		if !s.Known || s.Own.State == "None" || s.Own.State == "Deleted" {
			continue
		}
		keys = append(keys, listedKey{
			KeyID:   s.KeyID,
			Account: s.Shared.Account,
			Region:  s.Region,
			Role:    s.Own.Role,
			State:   s.Own.State,
			Spec:    s.Shared.Spec,
			Aliases: append([]string{}, s.Own.Aliases...),
		})
	}
	slices.SortFunc(keys, func(x, y listedKey) int {
		return cmp.Or(cmp.Compare(x.Account, y.Account), cmp.Compare(x.KeyID, y.KeyID), cmp.Compare(x.Region, y.Region))
	})
	return keys
}

// keyTable renders up to limit keys. omitted is the number of further keys that were not fetched.
func keyTable(keys []listedKey, limit, omitted int) string {
	if len(keys) == 0 {
		return ""
	}
	if limit > 0 && len(keys) > limit {
		omitted += len(keys) - limit
		keys = keys[:limit]
	}
	footer := ""
	if omitted > 0 {
		footer = fmt.Sprintf("  and %d more: use --limit 0 or -o json to show all\n", omitted)
	}
	return view.Table(func(row func(string, ...any)) {
		row("KEY\tACCOUNT\tREGION\tROLE\tSTATE\tSPEC\tALIASES")
		for _, k := range keys {
			aliases := cmp.Or(strings.Join(k.Aliases, ", "), "-")
			row("%s\t%s\t%s\t%s\t%s\t%s\t%s", k.KeyID, k.Account, k.Region, k.Role, k.State, k.Spec, aliases)
		}
	}) + footer
}
