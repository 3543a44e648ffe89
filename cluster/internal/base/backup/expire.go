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
	o, err := m.in(dir).owner()
	if err != nil {
		return err
	}
	copies, _, err := readCopies(dir)
	due := func(c ringCopy) bool { return o.mayExpire(c.origin()) && m.ringExpired(c, copies, remaining, cutoff) }
	if err != nil || !slices.ContainsFunc(copies, due) { // avoids reading the Region's state again
		return err
	}
	return m.withRingDir(ctx, dir, func(d *ringDir) error {
		for _, c := range slices.Clone(d.copies) {
			if !m.ringExpired(c, d.copies, remaining, cutoff) {
				continue
			}
			err := d.expire(ctx, c)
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

// expire removes a key ring copy. If the top level is a link to it, as it can be to an adopted one, the
// Region's current copy takes its place first.
func (d *ringDir) expire(ctx context.Context, c ringCopy) error {
	if !d.owner.mayExpire(c.origin()) {
		return errNotOwner
	}
	current, hasCurrent := d.current(d.live.manifest(d.owner.ID))
	top, hasTop := d.topLevel(ctx)
	if hasCurrent && hasTop && top.hasFilesOf(c) {
		if err := d.publish(ctx, current, top.origin()); err != nil {
			return err
		}
	}
	return d.remove(ctx, c)
}

// ringExpired reports whether no backup needs the key ring copy c any more. copies are all those in
// its directory, and remaining are the backups left at the schedule's place. Missing backup files are
// not enough: the storage may only be unmounted.
func (m *Manager) ringExpired(c ringCopy, copies []ringCopy, remaining []storedBackup, cutoff time.Time) bool {
	if c.Region != m.Name || c.Pinned || c.Place != m.Schedule.To || !c.Last.Before(cutoff) {
		return false
	}
	// A backup needs the copy unless, before the backup, the same owner copied a later generation or the
	// backup's owner saved a copy of its own.
	return !slices.ContainsFunc(remaining, func(b storedBackup) bool {
		supersedes := func(next ringCopy) bool {
			if next.ClusterID != c.ClusterID || next.Region != c.Region || next.First.After(b.time) {
				return false
			}
			if next.Owner == c.Owner {
				return next.dirName != c.dirName && !next.First.Before(c.Last)
			}
			return b.Scheduled && next.Owner == b.Owner && next.Life >= c.Life
		}
		sameCluster := b.ClusterID == c.ClusterID || b.unreadable
		// A manual backup pins its own generation, and its name need not be its time.
		return sameCluster && !b.failed && !b.Manual && !slices.ContainsFunc(copies, supersedes)
	})
}
