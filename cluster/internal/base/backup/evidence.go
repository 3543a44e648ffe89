package backup

import (
	"context"
	"errors"
	"io"
	"path/filepath"
	"slices"
	"time"

	"github.com/meridian-kms/meridian/keyengine/format"
	"github.com/meridian-kms/meridian/region/keystore"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/storage"
)

// This file finds the key ring copies and backups that twin.go checks.

// listTimeout bounds the search for backups, so that unreachable storage does not stop the saving and
// shredding of key rings.
const listTimeout = 20 * time.Second

// evidence is what a Region can see of its saved key rings and backups.
type evidence struct {
	owner   owner
	record  record
	rings   []seenRing
	backups []*visibleBackup
	listed  bool // backups is complete, as far as one can tell
}

// seenRing is a key ring copy that has the owner ID of the data directory or of a predecessor.
type seenRing struct {
	ringCopy
	dir      string
	keys     string // see keysDigest
	entry    recordedRing
	recorded bool // entry is valid
}

// visibleBackup is a file that may be a backup of the Region.
type visibleBackup struct {
	seenBackup
	path          string
	key           string // in record.Backups
	inCatalog     bool   // the data directory has written a backup to this path
	atFormerPlace bool   // of the schedule
}

// collectEvidence reads the known ring directories and the headers of new backups. It skips what it
// cannot read. The caller must not hold the lock of a ring directory.
func (m *Manager) collectEvidence(ctx context.Context) (e *evidence, err error) {
	if m.CheckOthers != nil {
		m.CheckOthers(ctx)
	}
	e = new(evidence)
	if e.owner, err = m.owner(); err != nil {
		return nil, err
	}
	if e.record, err = readRecord(m.Dir, e.owner.clusterID, m.Name); err != nil {
		return nil, err
	}
	catalog, _ := Catalog{m.Dir}.Read() // a damaged catalog must not stop a backup
	dirs := m.knownRingDirs(catalog)
	if m.ringDir != "" && !slices.Contains(dirs, m.ringDir) {
		dirs = append(dirs, m.ringDir)
	}
	for _, dir := range dirs {
		_ = e.lockAndReadRingDir(m, dir)
	}
	listCtx, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	e.findBackups(listCtx, m, catalog)
	return e, ctx.Err()
}

// hasUnknownFiles reports whether a key ring or backup is in none of the data directory's records.
func (e *evidence) hasUnknownFiles() bool {
	unknownRing := func(r seenRing) bool { return !r.recorded }
	unknownBackup := func(b *visibleBackup) bool { return b.Seq > 0 && b.Life == 0 && !b.inCatalog }
	return slices.ContainsFunc(e.rings, unknownRing) || slices.ContainsFunc(e.backups, unknownBackup)
}

func (e *evidence) lockAndReadRingDir(m *Manager, dir string) error {
	unlock, err := layout.Dir(filepath.Join(dir, generationsDir)).Lock()
	if err != nil {
		return err
	}
	defer unlock()
	return e.readRingDir(m, dir)
}

// readRingDir replaces the evidence from dir. The caller holds that directory's lock, so that no other
// process changes a copy and its entry in the record between the two reads.
func (e *evidence) readRingDir(m *Manager, dir string) error {
	e.rings = slices.DeleteFunc(e.rings, func(r seenRing) bool { return r.dir == dir })
	o, err := m.owner()
	if err != nil {
		return err
	}
	rec, err := readRecord(m.Dir, o.clusterID, m.Name)
	if err != nil {
		return err
	}
	copies, _, err := readCopies(dir)
	if err != nil {
		return err
	}
	for _, c := range copies {
		if c.ClusterID != o.clusterID || c.Region != m.Name || !o.includes(c.Owner) || o.divergence(c.Owner) != "" {
			continue
		}
		r := seenRing{ringCopy: c, dir: dir}
		if r.keys, err = keysDigest(c.path); err != nil {
			return err
		}
		r.entry, r.recorded = rec.find(dir, c.digest)
		e.rings = append(e.rings, r)
	}
	return nil
}

// findBackups adds the files at the schedule's place, and the local backups in the catalog. It also lists a
// former place if the key rings from that time are about to change.
func (e *evidence) findBackups(ctx context.Context, m *Manager, catalog layout.BackupsFile) {
	ledger, _ := readLedger(m.Dir, m.Name)
	recent := []string{catalog.Newest[m.Name].File}
	for _, b := range catalog.Earlier[m.Name] {
		recent = append(recent, b.File)
	}
	addPlace := func(place string, former bool) (hasFiles bool) {
		entries, _ := list(ctx, place)
		for _, f := range slices.Backward(entries) { // newest first, in case time runs out
			inCatalog := slices.Contains(recent, f.path) || ledger.Files[f.path].Manual
			olderOwn := ledger.Files[f.path].Scheduled && !inCatalog // the recent ones stand for these
			ofOtherRegion := f.region != "" && f.region != m.Name
			if !f.failed && !ofOtherRegion && !olderOwn {
				e.addBackup(ctx, &visibleBackup{path: f.path, inCatalog: inCatalog, atFormerPlace: former}, f.version)
			}
		}
		return len(entries) > 0
	}
	e.listed = m.Schedule == nil || addPlace(m.Schedule.To, false)
	for _, file := range recent {
		listed := slices.ContainsFunc(e.backups, func(b *visibleBackup) bool { return b.path == file })
		if file != "" && !listed && !storage.Remote(file) { // this process may lack the credentials
			e.addBackup(ctx, &visibleBackup{path: file, inCatalog: true}, fileVersion(ctx, file))
		}
	}
	for _, p := range e.owner.Predecessors {
		mayChange := func(r seenRing) bool { return r.Owner == p.ID && e.owner.inRingDir(r.dir).mayReplace(r.origin()) }
		if p.To != "" && p.To != e.owner.To && slices.ContainsFunc(e.rings, mayChange) {
			addPlace(p.To, true)
		}
	}
	e.listed = e.listed && ctx.Err() == nil
}

// addBackup adds b, with its position from the record or else from its header.
func (e *evidence) addBackup(ctx context.Context, b *visibleBackup, version string) {
	b.key = b.path + " " + version
	known, ok := e.record.Backups[b.key]
	if !ok {
		var err error
		if known.position, err = e.readPosition(ctx, b.path); err != nil {
			return
		}
	}
	b.seenBackup = known
	e.backups = append(e.backups, b)
}

// readPosition returns the position of a backup of the Region, and zero for any other file.
func (e *evidence) readPosition(ctx context.Context, file string) (p position, err error) {
	err = withFile(ctx, file, func(in io.Reader) error {
		header, err := keystore.InspectHeader(in)
		if isStorageError(err) || errors.Is(err, format.ErrNewer) {
			return err
		}
		if header.ClusterID == e.owner.clusterID && header.Region == e.owner.region {
			p = position{Seq: header.Seq, Chain: chainPrefix(header.Chain[:])}
		}
		return ctx.Err()
	})
	return p, err
}
