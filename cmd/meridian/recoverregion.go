package main

import (
	"cmp"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster"
)

func (a *app) recoverRegion() *cobra.Command {
	var accept bool
	var from cluster.Rescue
	cmd := &cobra.Command{
		Use:   "recover-region REGION --accept-data-loss",
		Short: "Make a Region anew that lost most of its nodes for ever",
		Long: `Makes a Region anew, in its place, that lost most of its nodes for ever: from the surviving node with the longest log, from a backup
(--backup), or without any key (--empty). CHANGES THAT ONLY THE LOST NODES HAD ARE LOST: the newest keys may be missing, and keys that were
disabled, rotated or deleted last may be as before, although their callers were told otherwise. --accept-data-loss confirms it.

The other Regions go on meanwhile. They learn that this one may have forgotten something, and tell it again: so multi-Region keys that they
have come back, also into an empty Region. All its nodes get new folders and new ids; a lost node that turns up again is refused. The old
folders are kept as NODE.lost-TIME. They hold keys.

Nodes on other machines are made anew when their machines join again. If there are no others, one here stands in until they have.

If the Region still has a leader, nothing is changed. ` + "`meridian status`" + ` says what a Region needs. If the command is interrupted, run it again.`,
		Example: `  meridian recover-region us-east-1 --accept-data-loss
  meridian recover-region us-east-1 --accept-data-loss --backup s3://backups/friday/us-east-1 --keyring keyrings
  meridian recover-region us-east-1 --accept-data-loss --empty`,
		Args:              exactly(1),
		ValidArgsFunction: a.targets(false),
		RunE: func(cmd *cobra.Command, args []string) error {
			if !accept {
				return fmt.Errorf("%w: writes that only the lost nodes had are lost for ever: say --accept-data-loss", cluster.ErrUsage)
			}
			c, err := a.open()
			if err != nil {
				return err
			}
			done, err := c.RecoverRegion(cmd.Context(), args[0], from)
			if err != nil {
				return err
			}
			return a.show(done, fmt.Sprintf("%s life %d seq %d from %s\n", done.Region, done.Life, done.Seq, cmp.Or(done.Source, "nothing")))
		},
	}
	f := cmd.Flags()
	f.BoolVar(&accept, "accept-data-loss", false, "writes that only the lost nodes had may be lost")
	f.BoolVar(&from.Force, "force", false, "although a majority of the nodes runs or can be read, or one has more than the backup")
	f.StringVar(&from.Backup, "backup", "", "go on from this backup of the Region, a file or s3://BUCKET/NAME, or the newest usable one in a directory")
	f.StringSliceVar(&from.Keys, "keyring", nil, "with --backup: folder with the Region's key ring, as for restore")
	f.StringSliceVar(&from.Until, "until", nil, "with --backup: end at a time (RFC 3339), or behind a record: REGION=SEQ")
	f.BoolVar(&from.Empty, "empty", false, "go on without any key; those that other Regions have come back")
	return cmd
}
