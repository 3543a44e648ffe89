package backup

import (
	"path/filepath"
	"slices"

	"github.com/meridian-kms/meridian/region/layout"
)

// Report describes the backups and saved key rings that need the operator's attention. view.Status documents
// the fields.
type Report struct {
	InheritedBackups int
	Adoptable        string
	InheritedRings   []string // paths
	UnlockedRings    int
	UnsavedRings     []string // Regions
	MissingRings     []string // directories
}

// Values of Report.Adoptable.
const (
	becauseCopied    = "copy"
	becauseRelocated = "location"
)

// Report is cheap enough for every status request: it reads local files only, opens no key ring, and
// skips what it cannot read.
func (c Catalog) Report(cluster *layout.Cluster) (r Report) {
	s, _ := currentSuccession(c.Dir)
	r.InheritedBackups = c.inheritedBackups(cluster, s)
	if r.InheritedBackups > 0 && c.adoptableBackups(cluster, s) > 0 {
		r.Adoptable = becauseRelocated
		if slices.ContainsFunc(s.Predecessors, func(p predecessor) bool { return p.copied() && !p.adopted() }) {
			r.Adoptable = becauseCopied
		}
	}
	catalog, _ := c.Read()
	for _, region := range cluster.Names() {
		m := &Manager{Dir: c.Dir, Name: region, Schedule: cluster.Backups}
		o := ownerOf(cluster, s, region)
		o.record, _ = readRecord(c.Dir, o)
		for _, dir := range m.knownRingDirs(catalog) {
			rings, _ := savedRings(dir)
			r.addRings(o, rings)
		}
		if m.ringIsUnsaved(o, catalog) {
			r.UnsavedRings = append(r.UnsavedRings, region)
		}
		r.MissingRings = append(r.MissingRings, o.dirsMissingRings(catalog)...)
	}
	slices.Sort(r.MissingRings)
	r.MissingRings = slices.Compact(r.MissingRings) // Regions can share a directory
	return r
}

// ringIsUnsaved reports whether the Region has a backup, or will get a scheduled one, that no saved key ring decrypts.
func (m *Manager) ringIsUnsaved(o owner, catalog layout.BackupsFile) bool {
	newest := catalog.Newest[m.Name]
	switch {
	case o.exported():
		return false
	case o.isCurrent(o.record.Needed):
		return true
	case o.lastRingDir(catalog) != "":
		return false
	case m.scheduledRingDir() != "": // that helps only the backups to come
		return newest.File != "" && newest.Keyring == ""
	}
	return m.Schedule != nil || newest.File != ""
}

// dirsMissingRings returns the ring directories that a save has found empty, and that of the last save if it lacks
// the key ring now.
func (o owner) dirsMissingRings(catalog layout.BackupsFile) (dirs []string) {
	for _, dir := range catalog.Keyrings[o.region.Name] {
		if exists(filepath.Join(dir, missingFile)) {
			dirs = append(dirs, dir)
		}
	}
	last := o.record.LastSave
	if last.Dir == "" {
		return dirs
	}
	rings, _ := savedRings(last.Dir)
	mayBeLast := func(s savedRing) bool { return o.mayBeRelated(s) && (s.Life == 0 || s.Life >= last.Life) }
	if !slices.ContainsFunc(rings, mayBeLast) {
		dirs = append(dirs, last.Dir)
	}
	return dirs
}

// inheritedBackups counts the backups that expire only through a prune, given the succession s.
func (c Catalog) inheritedBackups(cluster *layout.Cluster, s succession) (count int) {
	if cluster.Backups == nil {
		return 0
	}
	for _, region := range cluster.Names() {
		o := ownerOf(cluster, s, region)
		l, _ := readLedger(c.Dir, region)
		for _, e := range l.Files {
			if o.inheritedBackup(e) {
				count++
			}
		}
	}
	return count
}

// addRings counts the key rings of one directory.
func (r *Report) addRings(o owner, rings []savedRing) {
	for _, s := range rings {
		if !o.mayBeRelated(s) || slices.Contains(r.InheritedRings, s.path) {
			continue
		}
		if !o.saved(s) {
			r.InheritedRings = append(r.InheritedRings, s.path)
		}
		if o.cluster.RootKey != "" && !locked(s.path) {
			r.UnlockedRings++
		}
	}
}
