package cluster

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/client"
	"github.com/meridian-kms/meridian/region/keystore"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/node/rebirth"
	"github.com/meridian-kms/meridian/region/scratch"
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
	for path, to := range map[string]*string{s.BackupTo: &b.To, s.BackupKeyring: &b.Keyring} {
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
	for text, to := range map[string]*int64{s.BackupEvery: &b.Every, s.BackupKeep: &b.Keep} {
		if text == "" {
			continue
		}
		span, err := ParseSpan(text)
		if err != nil {
			return err
		}
		*to = span.Milliseconds()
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

// backupStamp is the time in the name of a backup: REGION.TIME.
const backupStamp = "20060102T150405Z"

// scheduled reads the name of a backup that a schedule made.
func scheduled(file string) (region string, at time.Time, ok bool) {
	region, stamp, _ := strings.Cut(filepath.Base(file), ".")
	at, err := time.Parse(backupStamp, stamp)
	return region, at, err == nil
}

// newestOf leaves out the backups of a schedule beside which there is a newer one of the same Region.
func newestOf(files []string) []string {
	newest := map[string]time.Time{}
	for _, file := range files {
		if region, at, ok := scheduled(file); ok && at.After(newest[region]) {
			newest[region] = at
		}
	}
	return slices.DeleteFunc(files, func(file string) bool {
		region, at, ok := scheduled(file)
		return ok && at.Before(newest[region])
	})
}

// BackUpAll backs up every Region as the cluster's schedule says. Each backup is tried by a restore, in a folder that is removed again. Then those
// go that are too old. A Region that cannot be backed up keeps its old ones.
func (c *Cluster) BackUpAll(ctx context.Context) (made []BackupInfo, err error) {
	s := c.File.Backups
	if s == nil {
		return nil, fmt.Errorf("%w: which Region, and where to? `meridian backup REGION FILE`, or `meridian up --backup-to PLACE` for all Regions every day", ErrUsage)
	}
	for _, region := range c.File.Names() {
		info, failed := c.backUpOne(ctx, region, s)
		if failed != nil {
			err = errors.Join(err, failed)
			continue
		}
		made = append(made, info)
		err = errors.Join(err, c.removeOld(ctx, region, s, info))
	}
	return made, err
}

func (c *Cluster) backUpOne(ctx context.Context, region string, s *layout.Backups) (BackupInfo, error) {
	if s.Keyring != "" {
		if err := c.BackupRing(region, filepath.Join(s.Keyring, region)); err != nil {
			return BackupInfo{}, err
		}
	}
	file := strings.TrimSuffix(s.To, "/") + "/" + region + "." + time.Now().UTC().Format(backupStamp)
	info, err := c.Backup(ctx, region, file)
	if err != nil {
		return info, err
	}
	if err := c.tryBackup(ctx, info); err != nil {
		return info, fmt.Errorf("backup %s cannot be restored: %w", file, err)
	}
	return info, nil
}

// tryBackup restores a backup to a folder that is removed again: its event log must lead to its state, and the Region's key ring open its keys.
func (c *Cluster) tryBackup(ctx context.Context, b BackupInfo) (err error) {
	region, err := c.Client().Region(b.Region)
	if err != nil {
		return err
	}
	ring, err := c.ring(region, "")
	if err != nil {
		return err
	}
	folder, remove, err := scratch.Folder(filepath.Join(string(c.Dir), b.Region), ".trial-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, remove()) }()
	in, err := openBackup(ctx, b.File)
	if err != nil {
		return err
	}
	defer in.Close()
	begun, err := rebirth.Begin(in, filepath.Join(folder, "state"), ring, keystore.Origin{Domain: rebirth.Domain(b.Region)})
	if err == nil && len(begun.Lost) > 0 {
		c.Note("%s: %d key materials were deleted since the backup was begun", b.File, len(begun.Lost))
	}
	return err
}

// removeOld removes the backups of a Region that are too old. It knows them by their names, and leaves all other files.
func (c *Cluster) removeOld(ctx context.Context, region string, s *layout.Backups, newest BackupInfo) error {
	place, err := storage.Open(ctx, s.To)
	if err != nil {
		return err
	}
	var old []string
	for f, err := range place.List(ctx, "") {
		if err != nil {
			return err
		}
		_, at, ok := scheduled(f.Name)
		if ok && strings.HasPrefix(f.Name, region+".") && time.Since(at).Milliseconds() > s.Keep && !strings.HasSuffix(newest.File, "/"+f.Name) {
			old = append(old, f.Name)
		}
	}
	for _, name := range old {
		if err := place.Delete(ctx, name); err != nil {
			return err
		}
	}
	return nil
}

const (
	backupLook  = 30 * time.Second // between two looks whether a backup is due
	backupRetry = 10 * time.Minute // after one that failed
)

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

// noteBackup remembers the newest backup of a Region, or the copy of its key ring, for the day when that is needed.
func (c *Cluster) noteBackup(region string, note func(*layout.Backup)) error {
	unlock, err := c.Dir.Lock()
	if err != nil {
		return err
	}
	defer unlock()
	file, err := c.Client().Backups()
	if err != nil {
		return err
	}
	b := file.Newest[region]
	note(&b)
	file.Newest[region] = b
	return layout.WriteFile(c.Dir.BackupsFile(), file, 0o644)
}
