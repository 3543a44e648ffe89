package cli

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster"
	"github.com/meridian-kms/meridian/cluster/internal/base/escape"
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
them. A cluster changes only the backups and key rings that it wrote itself.`,
		Example: `  meridian backup us-east-1 us-east-1.backup
  meridian backup us-east-1 us-east-1.backup --keyring /safe/us-east-1
  meridian backup us-east-1 s3://backups/meridian/us-east-1.$(date +%F)`,
		Args:              between(0, 2),
		ValidArgsFunction: a.completeTargets(withoutLeader),
		RunE: with(a.open, func(ctx context.Context, c *cluster.Cluster, args []string) error {
			switch len(args) {
			case 0:
				return a.backUpAll(ctx, c, keyring)
			case 1:
				return fmt.Errorf("%w: missing destination file: run `meridian backup %s FILE`",
					cluster.ErrUsage, args[0])
			}
			return a.backUpRegion(ctx, c, args[0], args[1], keyring)
		}),
	}
	cmd.Flags().StringVar(&keyring, "keyring", "", "also copy the Region's key ring to this directory")
	cmd.AddCommand(a.pruneBackups(), a.adoptBackups())
	return cmd
}

// backUpAll backs up every Region to the configured destination, and copies the key rings to
// subdirectories of keyringDir if it is set. It lists the backups that succeeded even if others failed.
func (a *app) backUpAll(ctx context.Context, c *cluster.Cluster, keyringDir string) error {
	backups, err := c.BackUpAll(ctx)
	if keyringDir != "" {
		for _, b := range backups {
			err = errors.Join(err, c.BackupRing(b.Region, filepath.Join(keyringDir, b.Region)))
		}
	}
	return errors.Join(err, a.printBackups(backups))
}

// backUpRegion backs up one Region to file, and copies its key ring to keyringDir if it is set.
func (a *app) backUpRegion(ctx context.Context, c *cluster.Cluster, region, file, keyringDir string) error {
	info, err := c.Backup(ctx, region, file)
	if err != nil {
		return err
	}
	if keyringDir != "" {
		if err := c.BackupRing(region, keyringDir); err != nil {
			return fmt.Errorf("the backup was written, but copying the key ring failed: %w", err)
		}
	}
	return a.printBackups([]cluster.BackupInfo{info})
}

func (a *app) adoptBackups() *cobra.Command {
	var force bool
	cmd := &cobra.Command{
		Use:   "adopt",
		Short: "Take over the backups and key rings from before a move or a change of location",
		Long: `A data directory that was copied, or moved to another file system, never changes the backups and
saved key rings of the original. Neither does a cluster change those from before its --backup-to or
--backup-keyring changed, because it could be a clone of another machine.

This command declares that no such original exists. The cluster then expires those files, and
crypto-shreds its deleted keys in them, including those that it has already deleted.

An adopted key ring is never overwritten, and loses only keys that existed when it was saved,
because the original may have made later backups with it. Other deleted keys stay recoverable
there until the key ring expires or you prune it. If a file shows that the original went on after
the copy, its key rings are not adopted at all.`,
		Example: `  meridian backup adopt`,
		Args:    exactly(0),
		RunE: with(a.open, func(ctx context.Context, c *cluster.Cluster, _ []string) error {
			adopted, err := c.AdoptBackups(force)
			if err != nil {
				return err
			}
			if s, err := c.Client().Status(ctx); err == nil && s.InheritedBecause != "" {
				a.note("some key rings stay inherited, because %s; see `meridian backup prune`", s.InheritedBecause)
			}
			return a.show(adopted, fmt.Sprintf("adopted %s and %s\n",
				view.Count(adopted.Backups, "backup"), view.Count(adopted.KeyRings, "saved key ring")))
		}),
	}
	cmd.Flags().BoolVar(&force, "force", false, "adopt the files even if the original data directory still exists")
	return cmd
}

func (a *app) pruneBackups() *cobra.Command {
	var all, accept bool
	cmd := &cobra.Command{
		Use:   "prune",
		Short: "Expire and shred the backups and key rings that this cluster inherited",
		Long: `A restored cluster never changes the backups and saved key rings of the clusters that it was
restored from, so they do not expire and still recover keys that it deletes. The same holds for
the files from before a data directory was copied or its backup locations changed, for scheduled
backups from earlier releases, for some key rings from before a recovery, and for key rings that a
clone of the data directory may need. Adopted key rings can also keep deleted keys.

This command deletes those files that are older than --backup-keep, and crypto-shreds this
cluster's deleted keys in the key rings that remain. It first lists each file with the keys that
it would no longer recover, and changes nothing without --accept-data-loss. It deletes nothing
unless the Region's own backup and saved key ring pass a trial restore.

Deleting a key ring makes every backup that needs it useless, wherever that backup is stored. Do
not prune in a restore drill: the files belong to the original cluster, which still needs them.`,
		Example: `  meridian backup prune
  meridian backup prune --accept-data-loss`,
		Args: exactly(0),
		RunE: with(a.open, func(ctx context.Context, c *cluster.Cluster, _ []string) error {
			planned := 0
			// PruneBackups calls confirm with its plan, and changes the files only if proceed is true.
			confirm := func(files []cluster.PrunedFile) (proceed bool, err error) {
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
			case accept:
				a.note("pruned %s", view.Count(planned, "file"))
			default:
				a.note("nothing was changed: confirm with --accept-data-loss")
			}
			return nil
		}),
	}
	cmd.Flags().BoolVar(&accept, "accept-data-loss", false, "make the listed changes, which cannot be undone")
	cmd.Flags().BoolVar(&all, "all", false,
		"delete inherited files of any age, including key rings that manual backups need")
	return cmd
}

func prunedText(files []cluster.PrunedFile) string {
	var b strings.Builder
	for _, f := range files {
		escape.Fprintf(&b, "%s %s (%s of cluster %s)\n", f.Action, f.Path, f.Region, f.ClusterID)
		for _, key := range f.Keys {
			escape.Fprintf(&b, "  no longer recovers %s\n", key)
		}
		if f.Incomplete {
			b.WriteString("  may also lose keys created after it was saved, " +
				"in later backups that this cluster does not know\n")
		}
	}
	return b.String()
}

func (a *app) printBackups(list []cluster.BackupInfo) error {
	return a.show(list, view.Table(func(row func(string, ...any)) {
		row("FILE\tREGION\tLIFE\tSEQ\tTIME\tBYTES\tDIGEST")
		for _, b := range list {
			row("%s\t%s\t%d\t%d\t%s\t%d\t%s", b.File, b.Region, b.Life, b.Seq, b.Time, b.Bytes, b.Digest)
		}
	}))
}
