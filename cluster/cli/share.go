package cli

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/internal/view/waitcause"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/identity"
	"github.com/meridian-kms/meridian/region/adminapi"
)

// share builds `meridian share`, which emulates cross-account key sharing through AWS RAM.
func (a *app) share() *cobra.Command {
	var principals, actions, regions []string
	var unshare bool
	wait := func(*cobra.Command, []string) *waitcause.Wait {
		return &waitcause.Wait{Goal: waitcause.Leader, Places: regions}
	}
	cmd := a.declare(traits{setting: true, wait: wait}, &cobra.Command{
		Use:   "share [KEY --with ACCOUNT]",
		Short: "Share a key with other accounts, as AWS RAM does",
		Long: `Shares a key with other accounts, like an AWS RAM resource share. The key gets a second policy
named AWS_RAM, and ListKeys with ResourceOwners lists it for those accounts. Their own IAM
policies must also allow access. Without KEY, lists the current shares.

KEY is an ARN, or a key ID or alias, which selects the key in every Region that has it. ACCOUNT
is an account ID or the ARN of a user or role. Without --allow, the share uses AWS's default
permission for keys: encrypt, decrypt, generate data keys, describe the key and list its grants.
Sharing again with the same principal replaces its permissions.
--end fails if there is no such share.

Shares are stored in the identity file in the data directory, so ` + "`meridian identity reload FILE`" + `
and --identity overwrite them. A reload without FILE keeps them.`,
		Example: `  meridian share alias/orders --with 444455556666
  meridian share mrk-1234abcd12ab34cd56ef1234567890ab --with arn:aws:iam::444455556666:role/auditor --allow kms:Verify,kms:GetPublicKey
  meridian share alias/orders --end
  meridian share`,
		Args:              argsBetween(0, 1),
		ValidArgsFunction: byPosition(complete(a.keyNames, noFiles)),
		RunE: with(a.open, func(ctx context.Context, c *operate.Cluster, args []string) error {
			if len(args) == 0 {
				if len(principals)+len(actions)+len(regions) > 0 || unshare {
					return fmt.Errorf("%w: --with, --allow, --region and --end require a KEY argument",
						operate.ErrUsage)
				}
				return a.showShares(c)
			}
			if !unshare && len(principals) == 0 {
				return fmt.Errorf("%w: specify --with ACCOUNT to share the key, or --end to stop sharing it",
					operate.ErrUsage)
			}
			if unshare && len(actions) > 0 {
				return fmt.Errorf("%w: --end ends all of a principal's permissions: "+
					"to narrow them, share the key again with --allow", operate.ErrUsage)
			}
			keys, err := keyARNs(ctx, c.Client(), args[0], regions, unshare)
			if err != nil {
				return err
			}
			_, err = c.ChangeShares(ctx, func(shares []identity.Share) ([]identity.Share, error) {
				if unshare {
					return identity.EndShares(shares, keys, principals)
				}
				rest := identity.RemoveFromShares(shares, keys, principals)
				return append(rest, identity.Share{Keys: keys, Principals: principals, Actions: actions}), nil
			})
			if err != nil {
				return err
			}
			return a.showShares(c)
		}),
	})
	f := cmd.Flags()
	f.StringSliceVar(&principals, "with", nil, "account IDs, or user or role ARNs, to share the key with")
	f.StringSliceVar(&actions, "allow", nil,
		"actions to allow, such as kms:Sign (default: those of AWS RAM's default permission)")
	f.StringSliceVar(&regions, "region", nil, "limit to these Regions")
	f.BoolVar(&unshare, "end", false, "stop sharing the key with the principals in --with, or with everyone")
	return cmd
}

// keyARNs resolves a key ID, alias or ARN to the key's ARN in each Region that has the key. A share outlives its key,
// so for one that is ending, the key need not exist any more.
func keyARNs(
	ctx context.Context, c *client.Client, text string, regions []string, ending bool,
) (keys []string, err error) {
	name, _ := arn.Parse(text) // FindKey reports a malformed one
	if name.Form.IsARN() && slices.ContainsFunc(regions, func(r string) bool { return r != name.Region }) {
		return nil, fmt.Errorf("%w: the ARN is in %s: omit --region, or use the key ID", operate.ErrUsage, name.Region)
	}
	if name.Form == arn.KeyARN && ending {
		return []string{text}, nil
	}
	key, err := c.FindKey(ctx, text, regions)
	if err != nil {
		return nil, err
	}
	if key.Region != "" { // text is an ARN, or an alias that was found in only this Region
		regions = []string{key.Region}
	}
	now := adminapi.KeyQuery{}
	states, unreachable, err := c.KeyStates(ctx, regions, key, now)
	switch {
	case err != nil:
		return nil, err
	case len(unreachable) > 0:
		return nil, fmt.Errorf("%w: no response from %s: use --region to select only reachable Regions",
			operate.ErrUnknown, strings.Join(unreachable, ", "))
	}
	for _, s := range states {
		if s.Own != nil && (ending || s.Own.State != "Deleted") { // Own is the Region's own primary or replica
			name := arn.Key{
				Partition: arn.PartitionOf(s.Region),
				Region:    s.Region,
				Account:   s.Shared.Account,
				ID:        s.KeyID,
			}
			keys = append(keys, name.String())
		}
	}
	if len(keys) == 0 {
		return nil, fmt.Errorf("key %s not found", text)
	}
	return keys, nil
}

func (a *app) showShares(c *operate.Cluster) error {
	shares, err := c.Shares()
	if err != nil {
		return err
	}
	return a.show(shares, view.Table(func(row func(string, ...any)) {
		for _, s := range shares {
			for _, key := range s.Keys {
				allowed := "the default permission"
				if len(s.Actions) > 0 {
					allowed = strings.Join(s.Actions, ", ")
				}
				row("%s\t%s\t%s", key, strings.Join(s.Principals, ", "), allowed)
			}
		}
	}))
}
