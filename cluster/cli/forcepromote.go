package cli

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster/internal/view/waitcause"
	"github.com/meridian-kms/meridian/cluster/operate"
)

func (a *app) forcePromote() *cobra.Command {
	var accept, force bool
	var region string
	wait := func(*cobra.Command, []string) *waitcause.Wait {
		return &waitcause.Wait{Goal: waitcause.Leader, Places: strings.Fields(region)}
	}
	cmd := a.declare(traits{wait: wait}, &cobra.Command{
		Use:   "force-promote KEY --region REGION --accept-data-loss",
		Short: "Promote a replica key after its primary's Region is lost (Meridian only)",
		Long: `Makes a replica key the primary WITHOUT CONTACTING THE OLD PRIMARY. Only Meridian has this
operation; AWS KMS has no equivalent. Use it only if the old primary's Region is lost. If that
Region is reachable, use UpdatePrimaryRegion, which loses nothing.

CHANGES THAT THE OLD PRIMARY HAD NOT REPLICATED ARE LOST, such as its latest rotation. Confirm
with --accept-data-loss. If the old primary returns, it becomes a replica and keeps its aliases,
tags, policy and grants. Unreplicated key material is kept for decryption if KMS generated it,
and erased if it was imported. UpdatePrimaryRegion can make it the primary again.

KEY is a key ID, an ARN, or an alias in --region. The command prints the key's old and new
version and any key material that the new primary lacks, and logs a PrimaryForced event. It
fails if a node in the old primary's Region still responds, unless you add --force.`,
		Example: `  meridian force-promote mrk-1234abcd12ab34cd56ef1234567890ab --region eu-west-1 --accept-data-loss
  meridian fence us-east-1 --lost -o json | jq -r '.headless[] | select(contains(":eu-west-1:"))' |
    xargs -n1 meridian force-promote --region eu-west-1 --accept-data-loss`,
		Args:              exactly(1),
		ValidArgsFunction: byPosition(complete(a.keyNames, noFiles)),
		RunE: func(cmd *cobra.Command, args []string) error {
			switch {
			case region == "":
				return fmt.Errorf("%w: specify the Region of the replica to promote with --region REGION",
					operate.ErrUsage)
			case !accept:
				return fmt.Errorf("%w: changes that the old primary has not replicated will be lost: "+
					"confirm with --accept-data-loss", operate.ErrUsage)
			}
			return a.runForcePromote(cmd.Context(), args[0], region, force)
		},
	})
	f := cmd.Flags()
	f.StringVar(&region, "region", "", "Region of the replica to promote (required)")
	f.BoolVar(&accept, "accept-data-loss", false,
		"confirm that changes the old primary has not replicated will be lost")
	f.BoolVar(&force, "force", false, "promote even if a node in the old primary's Region still responds")
	return cmd
}

// runForcePromote makes the key's replica in region the primary, and prints what changed.
func (a *app) runForcePromote(ctx context.Context, keyName, region string, force bool) error {
	c, err := a.open()
	if err != nil {
		return err
	}
	key, err := c.Client().FindKey(ctx, keyName, []string{region})
	if err != nil {
		return err
	}
	result, err := c.ForcePromote(ctx, key, region, force)
	if err != nil {
		return err
	}
	a.note("%s is now the primary Region. In the key's new version, @%[1]s marks the forced promotion:", region)
	var text strings.Builder
	fmt.Fprintf(&text, "%s primary %s -> %s\n", result.Key, result.Before, result.After)
	for _, id := range result.Dropped {
		fmt.Fprintf(&text, "%s dropped material %s\n", result.Key, id)
	}
	return a.show(result, text.String())
}
