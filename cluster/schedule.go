package cluster

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/meridian-kms/meridian/cluster/client"
	"github.com/meridian-kms/meridian/cluster/internal/backup"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/storage"
)

// Backups that the supervisor makes by itself.

// Schedule is when all Regions are backed up; zero values: as stored, or the defaults.
type Schedule struct {
	BackupTo      string // a folder or s3://BUCKET/PREFIX; NoBackups ends it
	BackupEvery   string // as ParseSpan reads it
	BackupKeep    string // likewise: older ones are removed
	BackupKeyring string // folder that gets copies of the key rings; it belongs elsewhere than BackupTo
}

// NoBackups ends the backups that are made by themselves.
const NoBackups = "none"

// Defaults of a schedule.
const (
	backupEvery = 24 * time.Hour
	backupKeep  = 30 * 24 * time.Hour
)

// enter puts what was asked for into the cluster's file.
func (s Schedule) enter(f *layout.Cluster) error {
	if s == (Schedule{}) {
		return nil
	}
	if s.BackupTo == NoBackups {
		f.Backups = nil
		return nil
	}
	b := layout.Backups{Every: backupEvery.Milliseconds(), Keep: backupKeep.Milliseconds()}
	if f.Backups != nil {
		b = *f.Backups
	}
	for _, flag := range []struct {
		path string
		to   *string
	}{{s.BackupTo, &b.To}, {s.BackupKeyring, &b.Keyring}} {
		path, to := flag.path, flag.to
		if path == "" {
			continue
		}
		if *to = path; !storage.Remote(path) {
			var err error
			if *to, err = filepath.Abs(path); err != nil {
				return err
			}
		}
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
		return fmt.Errorf("%w: where do the backups go? --backup-to FOLDER or s3://BUCKET/PREFIX", ErrUsage)
	case storage.Remote(b.Keyring):
		return fmt.Errorf("%w: --backup-keyring %s is no folder of this machine: a key ring does not go where backups are", ErrUsage, b.Keyring)
	case b.Every < time.Minute.Milliseconds() || b.Keep < b.Every:
		return fmt.Errorf("%w: backups are made once a minute at most, and kept until the next one is there", ErrUsage)
	}
	f.Backups = &b
	return nil
}

// changeSchedule changes when backups are made. The supervisor looks each time.
func (c *Cluster) changeSchedule(s Schedule) error {
	if s == (Schedule{}) {
		return nil
	}
	return c.update(s.enter)
}

// BackUpAll runs the backup schedule once for every Region: it copies the key ring, writes a backup,
// verifies it with a trial restore, and removes expired backups and rings. A Region whose backup
// fails keeps its old ones, and does not stop the other Regions.
func (c *Cluster) BackUpAll(ctx context.Context) (made []BackupInfo, err error) {
	if c.File.Backups == nil {
		return nil, fmt.Errorf("%w: which Region, and where to? `meridian backup REGION FILE`, or `meridian up --backup-to PLACE` for all Regions every day", ErrUsage)
	}
	var errs []error
	for _, region := range c.File.Names() {
		m, err := c.backups(region)
		if err != nil {
			return made, err
		}
		info, err := m.RunScheduled(ctx)
		if info.File != "" {
			made = append(made, BackupInfo(info))
		}
		errs = append(errs, asUsage(err))
		if ctx.Err() != nil {
			break
		}
	}
	return made, errors.Join(errs...)
}

const (
	backupLook  = 30 * time.Second // between two looks whether a backup is due
	backupRetry = 10 * time.Minute // after one that failed
)

// keepShredding crypto-shreds destroyed material in the key ring copies, until ctx ends.
func (c *Cluster) keepShredding(ctx context.Context) {
	type progress struct {
		backup.Shredder
		failure string // logged once, because it may repeat at every poll
	}
	regions := map[string]progress{}
	for client.Wait(ctx, backupLook) == nil {
		now := c.now()
		for _, region := range now.File.Names() {
			p := regions[region]
			m, err := now.backups(region)
			if err == nil {
				err = p.Poll(ctx, m, now.File)
			}
			switch {
			case ctx.Err() != nil:
				return
			case err == nil:
				p.failure = ""
			case err.Error() != p.failure:
				p.failure = err.Error()
				c.Note("warning: key ring copies of %s may still decrypt deleted keys, retrying every %v: %v", region, backupLook, err)
			}
			regions[region] = p
		}
	}
}

// keepBackups backs up the Regions when that is due, until ctx ends.
func (c *Cluster) keepBackups(ctx context.Context) {
	var failed time.Time
	for client.Wait(ctx, backupLook) == nil {
		now := c.now()
		if now.File.Backups == nil || !now.Client().BackupDue(time.Duration(now.File.Backups.Every)*time.Millisecond) || time.Since(failed) < backupRetry {
			continue
		}
		made, err := now.BackUpAll(ctx)
		for _, b := range made {
			c.Note("backed up %s: %s, which was tried by a restore", b.Region, b.File)
		}
		if err != nil {
			failed = time.Now()
			c.Note("not all Regions are backed up: %v", err)
		}
	}
}
