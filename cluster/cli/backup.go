package cli

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/internal/escape"
	"github.com/meridian-kms/meridian/internal/shellquote"
)

func (a *app) backup() *cobra.Command {
	var o operate.BackupOptions
	cmd := a.declare(traits{readOnly: true, view: true, survivesClosedPipe: true}, &cobra.Command{
		Use:   "backup [REGION FILE]",
		Short: "Back up all Regions, or one",
		Long: `Writes each Region's state, event log and encrypted key material to a new file in --to, saves its
key ring in --keyring, and verifies both with a trial restore. The Regions stay available. A restore
needs both directories; store them apart, so that a stolen backup reveals no key material.

With REGION and FILE, backs up one Region. Without those and without --to, runs the schedule that
` + "`up --backup-to`" + ` has set.

Without --keyring, the key ring goes to the directory that it was last saved in. If that is offline
or lacks the current key ring, the backup is sealed: any key ring that was saved earlier restores
it. If none was ever saved, or exported with ` + "`meridian keyring`" + `, the command writes nothing.

A key that is deleted later stays in the backup until that expires or is pruned.

Backups may be in S3-compatible storage: s3://BUCKET/PREFIX. The credentials and Region come from
the standard AWS configuration. Set AWS_ENDPOINT_URL_S3 for storage other than Amazon S3.`,
		Example: `  meridian backup --to backups --keyring /safe
  meridian restore backups --keyring /safe --data restored
  meridian backup us-east-1 us-east-1.backup --keyring /safe/us-east-1
  meridian backup --to s3://backups/meridian --keyring /safe`,
		Args:              argsBetween(0, 2),
		ValidArgsFunction: a.completeTargets(),
		RunE: with(a.open, func(ctx context.Context, c *operate.Cluster, args []string) error {
			switch {
			case len(args) > 0 && o.To != "":
				return fmt.Errorf("%w: --to backs up all Regions, so it takes no REGION or FILE", operate.ErrUsage)
			case len(args) == 1:
				return fmt.Errorf("%w: missing destination file: "+
					"run `meridian backup %s FILE --keyring DIRECTORY`, "+
					"or `meridian backup --to PLACE --keyring DIRECTORY` for all Regions",
					operate.ErrUsage, shellquote.Join(args[0]))
			case len(args) == 2:
				if _, err := c.Client().Region(args[0]); err != nil {
					return err
				}
				o.Region, o.To = args[0], args[1]
			}
			backups, err := c.BackupWith(ctx, o)
			if len(backups) == 0 {
				return err
			}
			return errors.Join(err, a.printBackups(backups))
		}),
	})
	cmd.Flags().StringVar(&o.To, "to", "", "back up all Regions to this directory or s3://BUCKET/PREFIX")
	cmd.Flags().StringVar(&o.Keyring, "keyring", "", "save the key rings, which a restore needs, in this directory")
	cmd.AddCommand(a.pruneBackups(), a.adoptBackups())
	return cmd
}

func (a *app) adoptBackups() *cobra.Command {
	var force bool
	cmd := &cobra.Command{
		Use:   "adopt",
		Short: "Take over the backups from before a move or a change of location",
		Long: `A data directory that was copied, or moved to another file system, never expires the backups of
the original. This command declares that the original is gone for good, so that its scheduled
backups expire like the cluster's own.

It does not change saved key rings, which stay until ` + "`meridian backup prune`" + `.`,
		Example: `  meridian backup adopt`,
		Args:    exactly(0),
		RunE: with(a.open, func(_ context.Context, c *operate.Cluster, _ []string) error {
			adopted, err := c.AdoptBackups(force)
			if err != nil {
				return err
			}
			return a.show(adopted, fmt.Sprintf("adopted %s\n", view.Count(adopted.Backups, "backup")))
		}),
	}
	cmd.Flags().BoolVar(&force, "force", false, "adopt the files even if the original data directory still exists")
	return cmd
}

func (a *app) pruneBackups() *cobra.Command {
	var all, accept bool
	cmd := a.declare(traits{view: true}, &cobra.Command{
		Use:   "prune",
		Short: "Remove deleted keys from backups, and delete inherited backups",
		Long: `A deleted key stays in a backup until that expires. The backups and saved key rings from before a
restore, a copy of the data directory or a change of its backup locations never expire.

This command replaces the key rings from the cluster's own history with its current one, which
removes the deleted keys from its backups, and deletes the inherited files that are older than
--backup-keep. It first lists each file with the keys that it would no longer recover, and changes
nothing without --accept-data-loss. It deletes nothing without a replacement unless the Region's
own backup and saved key ring pass a trial restore.

Deleting a key ring makes every backup that needs it useless, wherever that backup is stored. Do
not prune in a restore drill: the files belong to the original cluster, which still needs them.`,
		Example: `  meridian backup prune
  meridian backup prune --accept-data-loss`,
		Args: exactly(0),
		RunE: with(a.open, func(ctx context.Context, c *operate.Cluster, _ []string) error {
			planned := 0
			// PruneBackups calls confirm with its plan, and changes the files only if proceed is true.
			confirm := func(files []operate.PrunedFile) (proceed bool, err error) {
				planned = len(files)
				return accept, a.show(files, prunedText(files))
			}
			if err := c.PruneBackups(ctx, all, confirm); err != nil {
				return err
			}
			switch {
			case planned == 0 && all:
				a.note("nothing to prune")
			case planned == 0:
				a.note("nothing to prune now; --all also deletes the inherited files that have not expired")
				a.note("a key ring from before a move or a change of location is replaced only after " +
					"a backup with the --keyring that saved it")
			case accept:
				a.note("pruned %s", view.Count(planned, "file"))
			default:
				a.note("nothing was changed: if you need none of the listed keys, confirm with --accept-data-loss")
			}
			return nil
		}),
	})
	cmd.Flags().BoolVar(&accept, "accept-data-loss", false, "make the listed changes, which cannot be undone")
	cmd.Flags().BoolVar(&all, "all", false,
		"delete inherited files of any age, including key rings that manual backups need")
	return cmd
}

func prunedText(files []operate.PrunedFile) string {
	var b strings.Builder
	for _, f := range files {
		escape.Fprintf(&b, "%s %s (%s of cluster %s)\n", f.Action, f.Path, f.Region, f.ClusterID)
		for _, key := range f.Keys {
			for _, account := range f.Accounts[key] {
				owner := "account " + account
				if account == "*" {
					owner = "an unknown account"
				}
				escape.Fprintf(&b, "  no longer recovers %s of %s\n", key, owner)
			}
		}
		if f.Incomplete {
			b.WriteString("  may also lose keys created after it was saved, " +
				"in later backups that this cluster does not know\n")
		}
	}
	return b.String()
}

func (a *app) printBackups(list []operate.BackupInfo) error {
	return a.show(list, view.Table(func(row func(string, ...any)) {
		row("FILE\tREGION\tLIFE\tSEQ\tTIME\tBYTES\tDIGEST")
		for _, b := range list {
			row("%s\t%s\t%d\t%d\t%s\t%d\t%s", b.File, b.Region, b.Life, b.Seq, b.Time, b.Bytes, b.Digest)
		}
	}))
}
