package main

import (
	"errors"
	"slices"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster/view"
)

func (a *app) loss() *cobra.Command {
	limit, key := defaultRowLimit, ""
	cmd := &cobra.Command{
		Use:   "loss [REGION...]",
		Short: "Show what would be lost if a Region died now",
		Long: `Shows what would be lost if REGION, or each Region in turn, died now and never came back:

  key        no other Region can use it
  material   key material that no other Region holds
  versions   changes to a key that no other Region has heard of
  handoff    the role of primary was on its way to a Region that does not know it yet

and then what each other Region could do with each key without it: encrypt, decrypt, sign (or make a MAC, or derive a secret),
replicate, rotate, and become primary. "-" is what such keys do not do, "waits" a rotation that ends when the Region has been
declared lost (fence), "forced" what only force-promote does, "part" decrypting what is not under a material that is missing.
What is in one Region by intent is not listed: single-Region keys are counted, and the policies, grants, aliases and tags of a
member go with its Region.

Exit code 0: nothing of a multi-Region key would be lost; 1: something would; 3: a Region could not be asked.`,
		Example: `  meridian loss
  meridian loss us-east-1 --key alias/orders
  meridian loss us-east-1 -o json | jq -r '.[].lost[] | .key + " " + .what'
  until meridian loss us-east-1 >/dev/null; do sleep 1; done`,
		Args:              between(0, 20),
		ValidArgsFunction: a.targets(false),
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx := cmd.Context()
			c, err := a.openWithKeyFilter(ctx, &key, nil)
			if err != nil {
				return err
			}
			losses, unreachable, err := c.Loss(ctx, args, key)
			if err != nil {
				return err
			}
			err = a.show(losses, losses.Text(limit))
			if s, failed := a.fetchStatus(ctx, c); failed == nil && len(unreachable) > 0 {
				for _, advice := range s.Advice() {
					a.note("%s", advice.Text("meridian"))
				}
			}
			switch {
			case len(unreachable) > 0:
				return errors.Join(err, a.unreachableError(unreachable))
			case slices.ContainsFunc(losses, func(l view.Loss) bool { return len(l.Lost) > 0 }):
				return errors.Join(err, errReported)
			}
			return err
		},
	}
	cmd.Flags().StringVar(&key, "key", "", "only of this key: its id or an alias, or the ARN of one")
	cmd.Flags().IntVar(&limit, "limit", limit, "how many lines a table has at most; 0: all")
	return cmd
}
