package backup

import (
	"cmp"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/storage"
)

// Report describes the backups and saved key rings that need the operator's attention. view.Status documents
// the fields.
type Report struct {
	InheritedBackups int
	Adoptable        string
	InheritedRings   []string // paths
	InheritedBecause string
	UnlockedRings    int
	SealedBackups    int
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
		lost, _ := m.lostRings()
		r.addRings(o, lost)
		for _, file := range o.record.Sealed {
			if storage.Remote(file) || exists(file) {
				r.SealedBackups++
			}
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

// addRings counts the key rings of one directory as inherited, except for the newest that the Region has saved
// there in its current life.
func (r *Report) addRings(o owner, rings []savedRing) {
	current, newest := "", -1
	for _, s := range rings {
		age := slices.Index(o.record.Saved, s.Owner)
		if age > newest && s.Life >= o.region.Life && o.mayBeRelated(s) {
			current, newest = s.path, age
		}
	}
	for _, s := range rings {
		if s.path == current || !o.mayBeRelated(s) || slices.Contains(r.InheritedRings, s.path) {
			continue
		}
		r.InheritedRings = append(r.InheritedRings, s.path)
		r.InheritedBecause = cmp.Or(r.InheritedBecause, s.path+" "+o.whyInherited(s))
		if o.cluster.RootKey != "" && !locked(s.path) {
			r.UnlockedRings++
		}
	}
}

// whyInherited says why no save replaces a key ring.
func (o owner) whyInherited(s savedRing) string {
	switch {
	case isDataDir(s.path):
		return "is an old node directory"
	case s.ClusterID != "" && s.ClusterID != o.cluster.ID:
		return "belongs to a cluster that this one was restored from"
	case !s.Covering:
		return "was saved by an earlier release"
	case s.Life < o.region.Life:
		return "was saved before a recovery"
	case !o.recorded(s):
		return "was saved by another copy of this data directory, or before a copy or a change of backup locations"
	}
	reason := fmt.Sprintf("may have keys that %[2]s has lost: it was saved at log record %[1]d, perhaps of a history "+
		"that %[2]s does not have, or cannot find in its archive", s.Seq, o.region.Name)
	if o.cluster.RootKey == passphraseProvider {
		return "may open without the passphrase of the newest key ring, or " + reason
	}
	return reason
}
