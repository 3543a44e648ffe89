package cli

import (
	"cmp"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster/operate"
)

func (a *app) recoverRegion() *cobra.Command {
	var accept bool
	var from operate.RecoverOptions
	cmd := a.declare(traits{survivesClosedPipe: true}, &cobra.Command{
		Use:   "recover-region REGION --accept-data-loss",
		Short: "Rebuild a Region that has permanently lost its quorum",
		Long: `Rebuilds a Region in place after it has permanently lost a majority of its nodes. The state
comes from the surviving node with the longest log or from a backup (--backup), or starts empty
(--empty).

WRITES STORED ONLY ON THE LOST NODES ARE LOST, even if they were acknowledged. Recent keys may
be missing, and recently disabled, rotated or deleted keys may revert. Confirm with
--accept-data-loss.

The other Regions stay available and replicate their multi-Region keys back, even into an empty
Region. Every node gets a new ID and directory, so a lost node that reappears is rejected. The
old directories are renamed to NODE.lost-TIME and still contain keys.

Nodes on other machines are re-created when those machines join again. If the Region has no
local voter, a temporary one substitutes until then.

The command ends with a receipt: the age of the state, the keys that are pending deletion, and
those that return from other Regions, disabled and without their own policy. Every other key has
the state that the recovered data has. A pending deletion gets at least seven more days. --empty
needs --force while the cluster knows a usable backup.

The command changes nothing if the Region still has a leader; ` + "`meridian status`" + ` shows which
repair a Region needs. If the command is interrupted, run it again.`,
		Example: `  meridian recover-region us-east-1 --accept-data-loss
  meridian recover-region us-east-1 --accept-data-loss --backup s3://backups/friday/us-east-1 --keyring keyrings
  meridian recover-region us-east-1 --accept-data-loss --empty`,
		Args:              exactly(1),
		ValidArgsFunction: a.completeTargets(),
		RunE: func(cmd *cobra.Command, args []string) error {
			if !accept {
				return fmt.Errorf("%w: writes stored only on the lost nodes will be lost permanently: "+
					"confirm with --accept-data-loss", operate.ErrUsage)
			}
			c, err := a.open()
			if err != nil {
				return err
			}
			done, err := c.RecoverRegion(cmd.Context(), args[0], from)
			if len(done.Nodes) == 0 {
				return a.explainAmbiguity(err, cmd, func(_ string, files []string) []string {
					return []string{args[0], "--backup", files[0]}
				})
			}
			// Life is a counter that each recovery increases. Seq is the position of the recovered event log.
			source := cmp.Or(done.Source, "nothing")
			text := fmt.Sprintf("%s life %d seq %d from %s\n", done.Region, done.Life, done.Seq, source)
			return cmp.Or(err, a.show(done, text))
		},
	})
	f := cmd.Flags()
	f.BoolVar(&accept, "accept-data-loss", false, "confirm that writes stored only on the lost nodes may be lost")
	f.BoolVar(&from.Force, "force", false,
		"recover even if a majority is running or readable, a node or a backup has more, or the backup has diverged")
	f.StringVar(&from.Backup, "backup", "",
		"recover from a backup: a file, s3://BUCKET/NAME, or a directory (uses the newest that this cluster wrote)")
	f.StringSliceVar(&from.Keys, "keyring", nil, "the Region's key ring, for --backup or a damaged node (see restore)")
	f.StringSliceVar(&from.Until, "until", nil,
		"with --backup, recover up to a time (RFC 3339) or a log record (REGION=SEQ)")
	f.BoolVar(&from.Partial, "partial", false, "with --backup, leave out key material that the key ring cannot decrypt")
	f.BoolVar(&from.Empty, "empty", false,
		"recover with no keys; multi-Region keys are replicated back from other Regions")
	return cmd
}
