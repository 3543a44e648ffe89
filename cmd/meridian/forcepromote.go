package main

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster"
)

func (a *app) forcePromote() *cobra.Command {
	var accept, force bool
	var region string
	cmd := &cobra.Command{
		Use:   "force-promote KEY --region REGION --accept-data-loss",
		Short: "Make a replica the primary after the primary's Region was lost",
		Long: `Makes a replica the primary WITHOUT ASKING THE OLD PRIMARY. Use it only when the old primary's Region is lost. If that Region
can be reached, UpdatePrimaryRegion moves the role and loses nothing.

--accept-data-loss confirms it. CHANGES THAT ONLY THE OLD PRIMARY KNEW ARE LOST, such as its last rotation. IF THE OLD PRIMARY
RETURNS ALL THE SAME, it is a replica of the promoted one, with its aliases, tags, policy and grants. Its changes of shared properties
are overruled, and its key material is kept for decryption. UpdatePrimaryRegion then moves the role back.

The command prints the key's version before and after, and any key material that is missing here. The event log has an event
PrimaryForced. Nothing is done while a node of the old primary's Region still answers. KEY is a key id, an alias of that Region, or an ARN.`,
		Example: `  meridian force-promote mrk-1234abcd12ab34cd56ef1234567890ab --region eu-west-1 --accept-data-loss
  meridian fence us-east-1 --lost -o json | jq -r '.headless[] | select(contains(":eu-west-1:"))' |
    xargs -n1 meridian force-promote --region eu-west-1 --accept-data-loss`,
		Args: exactly(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			switch {
			case region == "":
				return fmt.Errorf("%w: which Region's member is to be primary? --region REGION", cluster.ErrUsage)
			case !accept:
				return fmt.Errorf("%w: what only the old primary had is lost: say --accept-data-loss", cluster.ErrUsage)
			}
			c, err := a.open()
			if err != nil {
				return err
			}
			key, err := c.Client().FindKey(cmd.Context(), args[0], []string{region})
			if err != nil {
				return err
			}
			result, err := c.ForcePromote(cmd.Context(), key, region, force)
			if err != nil {
				return err
			}
			var text strings.Builder
			fmt.Fprintf(&text, "%s primary %s -> %s\n", result.Key, result.Before, result.After)
			for _, id := range result.Dropped {
				fmt.Fprintf(&text, "%s dropped material %s\n", result.Key, id)
			}
			return a.show(result, text.String())
		},
	}
	f := cmd.Flags()
	f.StringVar(&region, "region", "", "the Region whose member becomes primary")
	f.BoolVar(&accept, "accept-data-loss", false, "the old primary is gone, with what only it had")
	a.addIgnoredFlag(cmd, "account", "string", "the key is found by its id")
	f.BoolVar(&force, "force", false, "although a node of the old primary's Region answers")
	return cmd
}
