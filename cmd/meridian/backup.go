package main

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
		Long: `Writes a Region's state, event log and encrypted key material, as one node holds them now, to a new file. The Region keeps
working meanwhile. The backup is verified by a trial restore.

FILE may be in S3-compatible storage: s3://BUCKET/PREFIX/NAME. Credentials and Region come from where the AWS CLI takes them, and the
address of a storage other than AWS's from AWS_ENDPOINT_URL_S3.

The backup alone decrypts nothing. You also need the Region's key ring, the files ` + "`keystore` and `root.key`" + `: --keyring copies them to a folder.
Do not keep that beside the backups. Rings from before a restore or recovery stay in the folder, for the backups that need them. Repeat this
after deletions: until then, the folder still decrypts the deleted keys.

Without arguments all Regions are backed up now, as ` + "`up --backup-to`" + ` has it done by itself.`,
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
				return fmt.Errorf("%w: where to? `meridian backup %s FILE`", cluster.ErrUsage, args[0])
			}
			info, err := c.Backup(ctx, args[0], args[1])
			if err != nil {
				return err
			}
			if keyring != "" {
				if err := c.BackupRing(args[0], keyring); err != nil {
					return fmt.Errorf("the backup is there, the copy of the key ring is not: %w", err)
				}
			}
			return a.printBackups([]cluster.BackupInfo{info})
		}),
	}
	cmd.Flags().StringVar(&keyring, "keyring", "", "also copy the Region's key ring to this folder")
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
