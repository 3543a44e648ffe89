package client

import (
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/backup"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/region/layout"
)

// Backups returns the backup catalog, which lists the newest backup of each Region.
func (c *Client) Backups() (layout.BackupsFile, error) {
	return backup.Catalog{Dir: c.Dir}.Read()
}

// addInheritedFiles reports the backups and key rings that need the operator's attention.
func (c *Client) addInheritedFiles(s *view.Status) {
	r := backup.Catalog{Dir: c.Dir}.Report(c.Layout)
	s.InheritedBackups = r.InheritedBackups
	s.Adoptable = r.Adoptable
	s.InheritedKeyRings = len(r.InheritedRings)
	s.InheritedKeyRingPaths = r.InheritedRings
	s.UnlockedKeyRings = r.UnlockedRings
	s.UnsavedKeyRings = r.UnsavedRings
	if schedule := c.Layout.Backups; schedule != nil && schedule.Keyring == "" {
		s.ScheduleLacksKeyRing = len(r.UnsavedRings) > 0
	}
	s.MissingKeyRings = r.MissingRings
}

// BackupDue reports whether any Region has no backup, or none within the given interval of now. It uses wall
// time, so the machine's sleep counts, and a backup that a wrong clock dated far ahead does not stop the schedule.
func (c *Client) BackupDue(every time.Duration) bool {
	file, err := c.Backups()
	for _, region := range c.Layout.Names() {
		at, parsed := time.Parse(time.RFC3339, file.Newest[region].Time)
		if err != nil || parsed != nil || time.Since(at).Abs() >= every {
			return true
		}
	}
	return false
}
