package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"
)

// cutoff returns the time before which backups have expired, if the newest was started at newest.
func (m *Manager) cutoff(newest time.Time) time.Time {
	return newest.Add(-time.Duration(m.Schedule.Keep) * time.Millisecond)
}

// expire deletes the schedule's own backups that are older than cutoff, and then the key ring copies
// that only those backups needed. Clusters can share storage, so it skips the files that another one wrote
// (errNotOwner).
func (m *Manager) expire(ctx context.Context, cutoff time.Time) error {
	o, err := m.owner()
	if err != nil {
		return err
	}
	backups, err := m.survey(ctx, cutoff) // the Region's backups at the destination, with who wrote each
	if err != nil {
		return err
	}
	var remaining []storedBackup
	for _, b := range backups {
		ownScheduled := o.ofBackups().mayExpire(b.origin) // not a manual backup, nor another cluster's
		if !ownScheduled || !b.time.Before(cutoff) {
			remaining = append(remaining, b)
			continue
		}
		if err := unlessNotOwner(m.expireBackup(ctx, b)); err != nil {
			return fmt.Errorf("remove expired backup: %w", err)
		}
	}
	return m.expireRings(ctx, remaining, cutoff)
}

// expireRings erases the schedule's key ring copies that were last saved before cutoff, and that none of the
// remaining backups needs. It skips those that another cluster wrote.
func (m *Manager) expireRings(ctx context.Context, remaining []storedBackup, cutoff time.Time) error {
	dir := m.scheduledRingDir()
	if dir == "" { // the schedule does not copy the key ring
		return nil
	}
	return m.withRingDir(ctx, dir, func(d *ringDir) error {
		for _, c := range slices.Clone(d.copies) {
			if !m.ringExpired(c, d.copies, remaining, cutoff) {
				continue
			}
			err := d.remove(ctx, c)
			if errors.Is(err, errNotOwner) {
				continue
			}
			if err != nil {
				return err
			}
			m.Logf("erased the key ring %s: the last backup that needed it has expired", c.path)
		}
		return nil
	})
}

// ringExpired reports whether no backup needs the key ring copy c any more. copies are all those in
// its directory, and remaining are the backups left at the schedule's place. Missing backup files are
// not enough: the storage may only be unmounted.
func (m *Manager) ringExpired(c ringCopy, copies []ringCopy, remaining []storedBackup, cutoff time.Time) bool {
	if c.Region != m.Name || c.Pinned || c.Place != m.Schedule.To || !c.Last.Before(cutoff) {
		return false
	}
	// A backup needs the copy unless the same owner copied a later generation before the backup.
	return !slices.ContainsFunc(remaining, func(b storedBackup) bool {
		supersedes := func(next ringCopy) bool {
			sameWriter := next.ClusterID == c.ClusterID && next.Owner == c.Owner && next.Region == c.Region
			return sameWriter && next.dirName != c.dirName && !next.First.Before(c.Last) && !next.First.After(b.time)
		}
		sameCluster := b.ClusterID == c.ClusterID || b.unreadable
		// A manual backup pins its own generation, and its name need not be its time.
		return sameCluster && !b.failed && !b.Manual && !slices.ContainsFunc(copies, supersedes)
	})
}
