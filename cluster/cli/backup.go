package cli

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster"
	"github.com/meridian-kms/meridian/cluster/view"
)

func (a *app) backup() *cobra.Command {
	var keyring string
	cmd := &cobra.Command{
		Use:   "backup [REGION FILE]",
		Short: "Back up a running Region to a file",
		Long: `Writes a snapshot of a Region's state, event log and encrypted key material to a new file, and
verifies it with a trial restore. The Region stays available. Without arguments, backs up all
Regions now to the destination set by ` + "`up --backup-to`" + `.

FILE may be in S3-compatible storage: s3://BUCKET/PREFIX/NAME. The credentials and Region come
from the standard AWS configuration. Set AWS_ENDPOINT_URL_S3 for storage other than Amazon S3.

Restoring a backup also requires the Region's key ring: the files keystore and root.key.
--keyring copies them to a directory, which you should store separately from the backups. That
directory also retains key rings from before a restore or recovery, because older backups need
them. Refresh the copy after deleting keys; until then, it can still decrypt them.`,
		Example: `  meridian backup us-east-1 us-east-1.backup
  meridian backup us-east-1 us-east-1.backup --keyring /safe/us-east-1
  meridian backup us-east-1 s3://backups/meridian/us-east-1.$(date +%F)`,
		Args:              between(0, 2),
		ValidArgsFunction: a.targets(false),
		RunE: with(a.open, func(ctx context.Context, c *cluster.Cluster, args []string) error {
			switch len(args) {
			case 0:
				made, err := c.BackUpAll(ctx)
				return errors.Join(err, a.printBackups(made))
			case 1:
				return fmt.Errorf("%w: missing destination file: run `meridian backup %s FILE`", cluster.ErrUsage, args[0])
			}
			info, err := c.Backup(ctx, args[0], args[1])
			if err != nil {
				return err
			}
			if keyring != "" {
				if err := c.BackupRing(args[0], keyring); err != nil {
					return fmt.Errorf("the backup was written, but copying the key ring failed: %w", err)
				}
			}
			return a.printBackups([]cluster.BackupInfo{info})
		}),
	}
	cmd.Flags().StringVar(&keyring, "keyring", "", "also copy the Region's key ring to this directory")
	return cmd
}

func (a *app) printBackups(list []cluster.BackupInfo) error {
	return a.show(list, view.Table(func(row func(string, ...any)) {
		row("FILE\tREGION\tLIFE\tSEQ\tTIME\tBYTES\tDIGEST")
		for _, b := range list {
			row("%s\t%s\t%d\t%d\t%s\t%d\t%s", b.File, b.Region, b.Life, b.Seq, b.Time, b.Bytes, b.Digest)
		}
	}))
}
