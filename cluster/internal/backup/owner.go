package backup

import (
	"bytes"
	"os"
	"slices"

	"github.com/meridian-kms/meridian/region/layout"
)

// owner is what a data directory knows about its right to change one Region's files.
type owner struct {
	succession
	cluster *layout.Cluster
	region  layout.Region
	record  record
}

// ownerOf returns an owner without a record.
func ownerOf(c *layout.Cluster, s succession, region string) owner {
	o := owner{succession: s, cluster: c}
	if r, ok := c.Region(region); ok {
		o.region = *r
	}
	return o
}

// owner reads cluster.json and owner.json again, because a recovery or a new schedule may have changed
// them since the Manager was created. The caller must not hold the lock of the data directory.
func (m *Manager) owner() (owner, error) {
	c, err := layout.ReadCluster(m.Dir)
	if err != nil {
		return owner{}, err
	}
	s, err := readSuccession(m.Dir, c)
	if err == nil && s.unsaved {
		if err := Claim(m.Dir, m.Logf); err != nil {
			return owner{}, err
		}
		s, err = readSuccession(m.Dir, c)
	}
	if err != nil {
		return owner{}, err
	}
	o := ownerOf(c, s, m.Name)
	o.record, err = readRecord(m.Dir, o)
	return o, err
}

// related reports whether an ID is that of this cluster, or of one that it was restored from.
func (o owner) related(clusterID string) bool {
	return clusterID == o.cluster.ID || slices.Contains(o.cluster.RestoredFrom, clusterID)
}

// expires reports whether the schedule deletes a backup once it is old. That includes the backups of adopted
// predecessors, and of those with the same place.
func (o owner) expires(origin origin) bool {
	continues := func(p predecessor) bool {
		samePlace := !p.copied() && p.To == o.To
		return p.ID == origin.Owner && (p.adopted() || samePlace)
	}
	own := origin.Owner == o.ID || slices.ContainsFunc(o.Predecessors, continues)
	return origin.Scheduled && origin.ClusterID == o.cluster.ID && own
}

// inheritedBackup reports whether a backup expires only through a prune.
func (o owner) inheritedBackup(e ledgerEntry) bool {
	return o.related(e.ClusterID) && !o.expires(e.origin) && !e.Manual
}

// saved reports whether this data directory saved a key ring, together with a backup and in the Region's current life.
func (o owner) saved(s savedRing) bool {
	isOfRegion := s.ClusterID == o.cluster.ID && s.Region == o.region.Name
	return isOfRegion && s.Life >= o.region.Life && s.Writer == o.writer() && s.Covering
}

// mayBeRelated reports whether a saved key ring may be one of this Region, or of the same Region in a related
// cluster. If it lacks a manifest, only opening it can tell.
func (o owner) mayBeRelated(s savedRing) bool {
	mayBeOfRegion := s.Region == "" || s.Region == o.region.Name
	mayBeOfCluster := s.ClusterID == "" || o.related(s.ClusterID)
	return mayBeOfRegion && mayBeOfCluster && exists(s.file(keystoreFile))
}

// lastRingDir returns the directory that the Region last saved its key ring to, or "" if there is none. It does not
// count if the key ring was replaced since, because a ring there could then not even open a sealed backup.
func (o owner) lastRingDir(catalog layout.BackupsFile) string {
	last := o.record.LastSave
	switch {
	case last.Dir != "" && bytes.Equal(last.SigningKey, o.region.SigningKey):
		return last.Dir
	case last.Dir == "" && len(o.region.FormerKeys) == 0: // an earlier release may have saved it
		return catalog.Newest[o.region.Name].Keyring
	}
	return ""
}

// exported reports whether the current generation of the key ring was exported.
func (o owner) exported() bool { return o.isCurrent(o.record.LastExport) }

// savedSinceRecovery reports whether the key ring in lastRingDir is of the current life, and so derives the
// wrapping keys of new key material.
func (o owner) savedSinceRecovery() bool { return max(o.record.LastSave.Life, 1) >= o.region.Life }

// isCurrent reports whether v, which may be nil, identifies the Region's current key ring.
func (o owner) isCurrent(v *ringVersion) bool {
	return v != nil && v.Life == o.region.Life && bytes.Equal(v.SigningKey, o.region.SigningKey)
}

// ringVersion identifies the Region's current key ring.
func (o owner) ringVersion() ringVersion {
	return ringVersion{Life: o.region.Life, SigningKey: o.region.SigningKey}
}

// lockDataDir locks a data directory for a change to its records. It fails if the cluster was purged meanwhile,
// because a file that is written then would keep a new cluster out of the directory.
func lockDataDir(dir layout.Dir) (unlock func(), err error) {
	unlock, err = dir.Lock()
	if err != nil {
		return nil, err
	}
	if _, err := os.Stat(dir.ClusterFile()); err != nil {
		unlock()
		return nil, err
	}
	return unlock, nil
}
