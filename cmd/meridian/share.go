package main

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster"
	"github.com/meridian-kms/meridian/cluster/client"
	"github.com/meridian-kms/meridian/cluster/view"
	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/identity"
	"github.com/meridian-kms/meridian/region/control"
)

// share builds `meridian share`, which emulates cross-account key sharing through AWS RAM.
func (a *app) share() *cobra.Command {
	var principals, actions, regions []string
	var unshare bool
	cmd := &cobra.Command{
		Use:   "share [KEY --with ACCOUNT]",
		Short: "Share a key with other accounts, as AWS RAM does",
		Long: `Lets other accounts use a key, as a resource share of AWS RAM does: the key gets a second policy named AWS_RAM, and ListKeys with
ResourceOwners shows it to them. Their own IAM policies must allow the use, too. Without KEY it lists what is shared.

KEY is an ARN, or an id or alias, which stands for the key in every Region that has it. ACCOUNT is an account's number, or the ARN of
a user or role in it. Without --allow they may do what AWS's default permission for keys allows: encrypt, decrypt, make data keys,
describe the key and list its grants. Said again, it takes the place of what they were allowed before.

Shares are kept in the identity file in the cluster's folder. A file that ` + "`meridian identity reload FILE`" + ` puts there takes their place.`,
		Example: `  meridian share alias/orders --with 444455556666
  meridian share mrk-1234abcd12ab34cd56ef1234567890ab --with arn:aws:iam::444455556666:role/auditor --allow kms:Verify,kms:GetPublicKey
  meridian share alias/orders --end
  meridian share`,
		Args: between(0, 1),
		RunE: with(a.open, func(ctx context.Context, c *cluster.Cluster, args []string) error {
			if len(args) == 0 {
				if len(principals)+len(actions)+len(regions) > 0 || unshare {
					return fmt.Errorf("%w: which key? See `meridian share --help`", cluster.ErrUsage)
				}
				return a.showShares(c)
			}
			if !unshare && len(principals) == 0 {
				return fmt.Errorf("%w: name an account to share it with: --with ACCOUNT; or --end", cluster.ErrUsage)
			}
			keys, err := keyARNs(ctx, c.Client(), args[0], regions)
			if err != nil {
				return err
			}
			_, err = c.ChangeShares(ctx, func(shares []identity.Share) []identity.Share {
				rest := identity.Unshared(shares, keys, principals)
				if unshare {
					return rest
				}
				return append(rest, identity.Share{Keys: keys, Principals: principals, Actions: actions})
			})
			if err != nil {
				return err
			}
			return a.showShares(c)
		}),
	}
	f := cmd.Flags()
	f.StringSliceVar(&principals, "with", nil, "accounts, or ARNs of users and roles")
	f.StringSliceVar(&actions, "allow", nil, "what they may do, such as kms:Sign (default: what AWS's default permission allows)")
	f.StringSliceVar(&regions, "region", nil, "only these Regions")
	f.BoolVar(&unshare, "end", false, "stop sharing the key, with those of --with or with all")
	return cmd
}

// keyARNs resolves a key ID, alias or ARN to the key's ARN in each Region that has the key.
func keyARNs(ctx context.Context, c *client.Client, text string, regions []string) (keys []string, err error) {
	if name, err := arn.ParseKey(text); err == nil {
		return []string{name.String()}, nil
	}
	key, err := c.FindKey(ctx, text, regions)
	if err != nil {
		return nil, err
	}
	if key.Region != "" {
		regions = []string{key.Region}
	}
	states, unreachable, err := c.KeyStates(ctx, regions, key, control.Point{})
	switch {
	case err != nil:
		return nil, err
	case len(unreachable) > 0:
		return nil, fmt.Errorf("%w: no node of %s answers: name the other Regions with --region", cluster.ErrUnknown, strings.Join(unreachable, ", "))
	}
	for _, s := range states {
		if s.Own != nil && s.Own.State != "Deleted" {
			keys = append(keys, arn.Key{Partition: arn.PartitionOf(s.Region), Region: s.Region, Account: s.Shared.Account, ID: s.KeyID}.String())
		}
	}
	if len(keys) == 0 {
		return nil, fmt.Errorf("there is no key %s", text)
	}
	return keys, nil
}

func (a *app) showShares(c *cluster.Cluster) error {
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
