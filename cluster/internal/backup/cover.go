package backup

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/meridian-kms/meridian/internal/fsync"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/keyring"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/storage/objectstore"
	"github.com/meridian-kms/meridian/region/storage/statedb"
)

// This file makes each backup restorable before it gets its name. A backup is covered if a key ring was saved
// from its own state. Relying on an earlier ring would not do: that derives the same keys, but its index lacks
// them, so it may be replaced or expire. A backup that cannot be covered is sealed instead.

// levelBackupOrigin is the feature level from which a backup records its statedb.Origin.
const levelBackupOrigin = keyengine.Level21

// errNotCovered aborts the upload of a backup that must be sealed.
var errNotCovered = errors.New("the key ring was not saved")

// cover is the plan to make one backup restorable, and its outcome.
type cover struct {
	owner   owner
	live    *keyring.Ring // nil if it cannot be read, because of liveErr
	liveErr error
	targets []target
	dir     string // the ring directory that the backup depends on, or ""
	lastDir string // see owner.lastRingDir

	saved *keyring.Ring // from dir, once the backup is covered
}

// target is a directory to save the key ring in.
type target struct {
	dir      string
	use      usage
	required bool // the backup fails without it
}

// planCover decides where a backup saves the key ring. named is the operator's directory, or "". scheduledAt is
// the time of a scheduled backup, and zero for a manual one.
func (m *Manager) planCover(ctx context.Context, named string, scheduledAt time.Time) (c *cover, err error) {
	c = new(cover)
	if c.owner, err = m.owner(); err != nil {
		return nil, err
	}
	catalog, _ := Catalog{m.Dir}.Read() // a damaged catalog must not stop a backup
	c.lastDir = c.owner.lastRingDir(catalog)
	c.live, c.liveErr = m.Region.Ring()
	pinned := usage{Last: now(), Pinned: true}
	if dir := m.scheduledRingDir(); dir != "" {
		t := target{dir: dir, use: pinned}
		if !scheduledAt.IsZero() {
			t = target{dir: dir, use: usage{Last: scheduledAt, Place: m.Schedule.To}, required: true}
		}
		c.targets, c.dir = append(c.targets, t), dir
	}
	if named != "" {
		if c.dir, err = localRingDir(named); err != nil {
			return nil, err
		}
		c.targets = append(c.targets, target{dir: c.dir, use: pinned, required: true})
	}
	for _, t := range c.targets {
		if err := m.prepareRingDir(t.dir); err != nil && t.required {
			return nil, m.saveError(t.dir, err)
		}
	}
	if c.dir == "" && c.live != nil {
		c.dir = c.lastDir
		if c.continuesIn(ctx, c.dir) {
			c.targets = append(c.targets, target{dir: c.dir, use: pinned})
		}
	}
	return c, nil
}

const missingText = `Meridian had saved key rings in this directory, and then found none.
If a disk belongs here, move this directory aside, mount the disk, and back up again. Keep the key ring that
was saved here meanwhile as long as its backups.
If the key rings are gone for good, delete this file. Until then, "meridian status" reports the directory.
`

// prepareRingDir creates a ring directory.
//
// An empty mount point looks like a directory that has lost its rings, and that one needs the save. So the save
// goes ahead, but leaves missingFile for [Catalog.Report]. Mounting the disk hides that file, which ends the report.
func (m *Manager) prepareRingDir(dir string) error {
	if err := fsync.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	catalog, _ := Catalog{m.Dir}.Read() // a damaged catalog must not stop a backup
	if !slices.Contains(catalog.Keyrings[m.Name], dir) || hasRing(dir) || hasRing(filepath.Join(dir, m.Name)) {
		return nil
	}
	m.Logf("warning: the key rings that were saved in %s are gone. If its disk is not mounted, "+
		"mount it and back up again, because that hides any key ring that is saved there now", dir)
	if exists(filepath.Join(dir, missingFile)) {
		return nil
	}
	return createFiles(dir, layout.Files{missingFile: []byte(missingText)})
}

// localRingDir returns the absolute path of a ring directory that the operator has named.
func localRingDir(dir string) (string, error) {
	if objectstore.Remote(dir) {
		return "", usagef("%s is not a local directory: key rings must be kept apart from backups", dir)
	}
	return filepath.Abs(dir)
}

// continuesIn reports whether a backup that names no directory saves the key ring in dir. That needs a ring of the
// current generation there which no other copy of the data directory saved, so an empty mount point does not qualify.
func (c *cover) continuesIn(ctx context.Context, dir string) bool {
	if dir == "" {
		return false
	}
	isCurrent := func(m manifest) bool { return m.Generation == c.live.Generation() && m.Writer == c.owner.writer() }
	rings, _ := savedRings(dir) // an unreadable directory counts as offline
	if slices.ContainsFunc(rings, func(s savedRing) bool { return isCurrent(s.manifest) }) {
		return true
	}
	opened := NewRings(ctx, []string{dir}).load(c.owner.region.Name) // early releases wrote no manifest
	return slices.ContainsFunc(opened, func(s source) bool { return isCurrent(s.manifest) })
}

// HasRing reports whether the Region's backups can be restored although they name no ring directory: the schedule has
// one, or the key ring was saved or exported earlier. It changes no file.
func (c Catalog) HasRing(cluster *layout.Cluster, region string) bool {
	if cluster.Backups != nil && cluster.Backups.Keyring != "" {
		return true
	}
	o := ownerOf(cluster, succession{}, region)
	o.record, _ = readRecord(c.Dir, o) // a file that cannot be read shows nothing
	catalog, _ := c.Read()
	return o.exported() || o.lastRingDir(catalog) != ""
}

// reliesOnEarlierRing reports whether the live key ring cannot be read, but a saved one derives the same keys.
func (c *cover) reliesOnEarlierRing() bool {
	return c.live == nil && c.lastDir != "" && c.owner.savedSinceRecovery()
}

// checkRestorable enforces RequireRing for a backup that is not sealed.
func (m *Manager) checkRestorable(c *cover) error {
	if !m.RequireRing || c.saved != nil || c.owner.exported() || c.reliesOnEarlierRing() {
		return nil
	}
	if c.liveErr != nil {
		return fmt.Errorf("%s was not backed up, because its key ring cannot be read, and no saved one would restore "+
			"the backup: %w", m.Name, c.liveErr)
	}
	return fmt.Errorf("%s was not backed up, because its key ring could not be saved, and a restore needs it: "+
		"name another directory with --keyring", m.Name)
}

// canSeal reports whether a key ring was saved that would open a sealed backup.
func (c *cover) canSeal() bool { return c.live != nil && c.lastDir != "" }

// writeCovered writes a backup that is covered or, failing that, sealed. If the Region has never saved its key
// ring, it is neither.
func (m *Manager) writeCovered(ctx context.Context, file string, c *cover) (Info, error) {
	o := statedb.BackupOptions{
		Origin: statedb.Origin{
			Writer:     c.owner.writer(),
			SigningKey: hex.EncodeToString(c.owner.region.SigningKey),
			Time:       now().Unix(),
		},
		OriginLevel: levelBackupOrigin,
	}
	savesInDir := slices.ContainsFunc(c.targets, func(t target) bool { return t.dir == c.dir })
	if savesInDir || !c.canSeal() {
		info, err := m.write(ctx, file, o, func(state *inventory) error { return m.saveTargets(ctx, c, state) })
		if !errors.Is(err, errNotCovered) {
			return info, err
		}
	}
	o.SealLeaves = func(leaves []uint64) ([]byte, error) { return c.live.SealLeaves(rand.Reader, leaves) }
	return m.write(ctx, file, o, func(*inventory) error { return nil })
}

// saveTargets saves the key ring from a backup's state in each of c's directories.
func (m *Manager) saveTargets(ctx context.Context, c *cover, state *inventory) error {
	if len(c.targets) == 0 {
		return m.checkRestorable(c)
	}
	live, liveErr := m.snapshotAt(ctx, state)
	for _, t := range c.targets {
		var ring *keyring.Ring
		err := liveErr
		if err == nil {
			ring, err = m.save(ctx, t.dir, live, t.use)
		}
		switch {
		case err != nil && t.required:
			return m.saveError(t.dir, err)
		case err != nil:
			m.Logf("warning: %v", m.saveError(t.dir, err))
		case t.dir == c.dir:
			c.saved = ring
			m.noteSave(c.owner, t.dir)
		}
	}
	if c.saved == nil && c.canSeal() {
		return errNotCovered
	}
	return m.checkRestorable(c)
}

func (m *Manager) saveError(dir string, cause error) error {
	return fmt.Errorf("copy the key ring of %s to %s: %w", m.Name, dir, cause)
}

// noteSave records dir as the one that later backups depend on.
func (m *Manager) noteSave(o owner, dir string) {
	recordErr := m.updateRecord(o, func(r *record) {
		r.LastSave = lastSave{Dir: dir, ringVersion: o.ringVersion()}
		r.Needed = nil
	})
	catalogErr := Catalog{m.Dir}.update(func(f layout.BackupsFile) { rememberKeyring(f, m.Name, dir) })
	if err := errors.Join(recordErr, catalogErr); err != nil {
		m.Logf("warning: the key ring was copied to %s, but `meridian status` may not know it: %v", dir, err)
	}
}

// verify runs the trial restore of info, with the saved key ring if it can read one, and reports what info depends on.
func (m *Manager) verify(ctx context.Context, info *Info, c *cover) error {
	ring := c.live
	switch {
	case c.saved != nil:
		ring, info.Keyring = c.saved, c.dir
	case info.Sealed():
		info.Keyring = c.lastDir
		var err error
		if ring, err = m.reportSealed(ctx, *info, c); err != nil {
			return err
		}
	case c.owner.exported():
		m.Logf("%s restores only with the key ring that `meridian keyring %s` has exported", info.File, m.Name)
	case c.reliesOnEarlierRing():
		m.Logf("warning: the key ring of %s cannot be read, so %s depends on the one that was saved earlier in %s",
			m.Name, info.File, c.lastDir)
		if err := c.owner.markReliedOn(c.lastDir); err != nil {
			m.Logf("warning: keep a copy of %s, because that key ring may be replaced: %v", c.lastDir, err)
		}
	default:
		m.Logf("warning: %s cannot be restored without the key ring of %s, which was not saved. Back up with "+
			"--keyring DIRECTORY", info.File, m.Name)
		if err := m.updateRecord(c.owner, func(r *record) { r.Needed = new(c.owner.ringVersion()) }); err != nil {
			m.Logf("warning: `meridian status` may not report that: %v", err)
		}
	}
	if ring == nil {
		return unverifiedError{c.liveErr}
	}
	return m.trial(ctx, *info, ring)
}

// markReliedOn keeps the Region's key rings in dir from being replaced or expiring, because a backup needs one of them
// for keys that its index may not list.
func (o owner) markReliedOn(dir string) error {
	unlock, err := lockRingDir(dir)
	if err != nil {
		return err
	}
	defer unlock()
	rings, err := savedRings(dir)
	for _, s := range rings {
		if o.saved(s) {
			err = errors.Join(err, createFiles(s.path, layout.Files{reliedOnFile: nil}), fsync.Dir(s.path))
		}
	}
	return err
}

// reportSealed warns of a sealed backup, and returns the key ring that it carries.
func (m *Manager) reportSealed(ctx context.Context, info Info, c *cover) (*keyring.Ring, error) {
	m.Logf("warning: %s is sealed, because the key ring of %s was not saved in %s, which is offline or lacks this "+
		"cluster's current one. Back up with --keyring DIRECTORY to end that", info.File, m.Name, c.dir)
	saved, err := NewRings(ctx, []string{c.lastDir}).candidates(info)
	if err == nil {
		return saved[0].ring, nil
	}
	m.Logf("warning: %s cannot be restored without a key ring of %s that was saved earlier, "+
		"and none that fits can be read in %s now", info.File, m.Name, c.lastDir)
	return c.live.OpenLeaves([]byte(info.sealedKeys))
}
