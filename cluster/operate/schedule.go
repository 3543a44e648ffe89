package operate

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/client/freshness"
	"github.com/meridian-kms/meridian/internal/wake"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/storage/objectstore"
)

// Schedule configures the supervisor's periodic backups of all Regions. Zero fields keep the stored
// settings or select the defaults.
type Schedule struct {
	BackupTo      string // a directory or s3://BUCKET/PREFIX; NoBackups disables the schedule
	BackupEvery   string // interval, in ParseSpan format
	BackupKeep    string // retention period, in ParseSpan format
	BackupKeyring string // directory for key ring copies; keep it separate from BackupTo
}

// NoBackups is the BackupTo value that disables scheduled backups.
const NoBackups = "none"

// Default backup interval and retention period.
const (
	defaultBackupInterval  = 24 * time.Hour
	defaultBackupRetention = 30 * 24 * time.Hour
)

// apply validates the backup schedule and stores it in c.
func (s Schedule) apply(c *layout.Cluster) error {
	if s == (Schedule{}) {
		return nil
	}
	if s.BackupTo == NoBackups {
		c.Backups = nil
		return nil
	}
	b := layout.Backups{Every: defaultBackupInterval.Milliseconds(), Keep: defaultBackupRetention.Milliseconds()}
	if c.Backups != nil {
		b = *c.Backups
	}
	if err := setLocation(&b.To, "--backup-to", s.BackupTo); err != nil {
		return err
	}
	if err := setLocation(&b.Keyring, "--backup-keyring", s.BackupKeyring); err != nil {
		return err
	}
	for _, flag := range []struct {
		text string
		to   *int64
	}{{s.BackupEvery, &b.Every}, {s.BackupKeep, &b.Keep}} {
		if flag.text == "" {
			continue
		}
		span, err := ParseSpan(flag.text)
		if err != nil {
			return err
		}
		*flag.to = span.Milliseconds()
	}
	switch {
	case b.To == "":
		return fmt.Errorf("%w: a backup schedule needs a destination: --backup-to DIRECTORY or s3://BUCKET/PREFIX",
			ErrUsage)
	case objectstore.Remote(b.Keyring):
		return fmt.Errorf("%w: --backup-keyring %s must be a local directory: "+
			"key rings must be stored separately from backups", ErrUsage, b.Keyring)
	case b.Every < time.Minute.Milliseconds() || b.Keep < b.Every:
		return fmt.Errorf("%w: --backup-every must be at least 1m, "+
			"and --backup-keep at least as long as --backup-every", ErrUsage)
	}
	c.Backups = &b
	return nil
}

// checkSchedule rejects the schedule in planned if nothing would restore its backups. It accepts the stored one, which
// may be nil, so that a cluster always starts again with the command that it was started with.
func (c *Cluster) checkSchedule(stored *layout.Backups, planned *layout.Cluster) error {
	if planned.Backups == nil || (stored != nil && *stored == *planned.Backups) {
		return nil
	}
	unsaved := c.regionsWithoutRing(planned, planned.Names())
	if len(unsaved) == 0 {
		return nil
	}
	return fmt.Errorf("%w: a restore needs the key ring of %s, which this backup schedule would not save: add "+
		"--backup-keyring DIRECTORY", ErrUsage, strings.Join(unsaved, ", "))
}

// setLocation validates a directory or S3 URL and stores it in *to, unless it is empty.
func setLocation(to *string, flag, place string) (err error) {
	if place == "" {
		return nil
	}
	if objectstore.Remote(place) {
		if bucket, _, _ := strings.Cut(strings.TrimPrefix(place, "s3://"), "/"); bucket == "" {
			return fmt.Errorf("%w: %s %.100q has no bucket name: use s3://BUCKET/PREFIX", ErrUsage, flag, place)
		}
		*to = place
		return nil
	}
	info, err := os.Stat(place)
	if errors.Is(err, syscall.ENOTDIR) || (err == nil && !info.IsDir()) {
		return fmt.Errorf("%w: %s %.200q is not a directory", ErrUsage, flag, place)
	}
	*to, err = filepath.Abs(place)
	return err
}

// BackUpAll runs the backup schedule once for every Region: it writes a backup, saves the key ring, verifies both
// with a trial restore, and removes expired backups. A Region whose backup fails keeps its old ones, and does not
// stop the other Regions.
func (c *Cluster) BackUpAll(ctx context.Context) (infos []BackupInfo, err error) {
	return c.BackupWith(ctx, BackupOptions{unattended: true})
}

const (
	backupPollInterval = 30 * time.Second // between checks for a due backup
	backupRetry        = 10 * time.Minute // delay after a failed backup
)

// runBackups makes scheduled backups when they are due, until ctx is canceled.
func (c *Cluster) runBackups(ctx context.Context) {
	ctx = freshness.Print(ctx, c.Note)
	var failed time.Time
	for wake.Sleep(ctx, backupPollInterval) == nil {
		now := c.reloaded()
		if now.File.Backups == nil || time.Since(failed).Abs() < backupRetry {
			continue
		}
		interval := time.Duration(now.File.Backups.Every) * time.Millisecond
		if !now.Client().BackupDue(interval) {
			continue
		}
		infos, err := now.BackUpAll(ctx)
		for _, b := range infos {
			c.Note("backed up %s to %s, verified by a trial restore", b.Region, b.File)
		}
		if err != nil {
			failed = time.Now().Round(0) // wall time, because monotonic time stops while the machine sleeps
			c.Note("scheduled backup failed: %v", err)
		}
	}
}
