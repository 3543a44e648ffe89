package backup

import (
	"errors"
	"path/filepath"
	"slices"

	"github.com/meridian-kms/meridian/region/layout"
)

// errNotOwner reports a change that the ownership rule forbids.
var errNotOwner = errors.New("no record shows that this cluster wrote it")

// origin is the record of who wrote a backup or a key ring copy. The zero value means unknown.
type origin struct {
	ClusterID string `json:"clusterId"`
	Owner     string `json:"owner,omitempty"`     // the ID of a tenure
	Scheduled bool   `json:"scheduled,omitempty"` // written by the schedule, or needed only by its backups
	life      uint64 // of a key ring copy; 0 if unknown
}

// owner decides which files a Region may change.
type owner struct {
	succession
	clusterID      string
	region         string
	ids            []string // the owner IDs whose files it may change
	ancestors      []string // IDs of the clusters that this one was restored from
	shredsFromLife uint64
	pruning        bool // the operator has confirmed a prune, which extends to all inherited files
}

func ownerOf(c *layout.Cluster, s succession, region string) owner {
	o := owner{succession: s, clusterID: c.ID, region: region, ids: []string{s.ID}, ancestors: c.RestoredFrom}
	for _, p := range s.Predecessors {
		if p.Adopted {
			o.ids = append(o.ids, p.ID)
		}
	}
	if r, ok := c.Region(region); ok {
		o.shredsFromLife = shredsFromLife(*r)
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
	o := ownerOf(c, s, m.Name).inRingDir(m.ringDir)
	if m.named {
		o = o.reclaiming(func(tenure) bool { return true })
	}
	o.pruning = m.pruning
	return o, nil
}

// reclaiming extends o to the files of the matching predecessors from which only a change of
// locations separates it. Nothing but an adoption or a prune crosses a copy.
func (o owner) reclaiming(match func(tenure) bool) owner {
	o.ids = slices.Clone(o.ids)
	for _, p := range o.Predecessors {
		if !p.Copied && match(p.tenure) {
			o.ids = append(o.ids, p.ID)
		}
	}
	return o
}

// ofBackups returns the owner of the backups at the schedule's place, which include those of
// predecessors with the same place.
func (o owner) ofBackups() owner {
	return o.reclaiming(func(t tenure) bool { return t.To == o.To })
}

// inRingDir returns the owner of the key ring copies in dir. In the schedule's ring directory, they
// include those of predecessors with the same two locations. With another place, the backups there
// need the copies, and are inherited.
func (o owner) inRingDir(dir string) owner {
	if o.Keyring == "" || dir != filepath.Join(o.Keyring, o.region) {
		return o
	}
	return o.reclaiming(func(t tenure) bool { return t.To == o.To && t.Keyring == o.Keyring })
}

// own returns the origin of a file that the Region writes now.
func (o owner) own() origin { return origin{ClusterID: o.clusterID, Owner: o.ID} }

// owns reports whether a file is the Region's own, and not inherited or another cluster's.
func (o owner) owns(f origin) bool {
	return f.ClusterID == o.clusterID && slices.Contains(o.ids, f.Owner)
}

// related reports whether this cluster, a copy of it or one of its ancestors wrote a file.
func (o owner) related(f origin) bool {
	return f.ClusterID == o.clusterID || slices.Contains(o.ancestors, f.ClusterID)
}

// mayReplace reports whether a file may be overwritten or removed once its contents are safe
// elsewhere, or useless.
func (o owner) mayReplace(f origin) bool {
	if o.pruning {
		return o.related(f)
	}
	return o.owns(f)
}

// mayExpire reports whether a file may be removed because of its age.
func (o owner) mayExpire(f origin) bool {
	return o.mayReplace(f) && (f.Scheduled || o.pruning)
}

// mayShred reports whether a key ring copy may lose the wrapping keys of deleted key material.
func (o owner) mayShred(f origin) bool {
	return o.mayReplace(f) && (max(f.life, 1) >= o.shredsFromLife || o.pruning)
}

// shredsFromLife returns the earliest life whose key ring copies a Region shreds automatically.
func shredsFromLife(r layout.Region) uint64 {
	if r.ShredsFromLife == 0 {
		return max(r.Life, 1)
	}
	return r.ShredsFromLife
}

// ShredsFromLife returns the value of [layout.Region.ShredsFromLife] after the Region before is
// recovered from r, whose snapshot is in the given file.
//
// A recovery can lose the end of the log, which may have cancelled a deletion, extended the expiry of
// imported material or imported it again. The Region would then destroy a key that is live in a later
// backup. If the snapshot has such a destruction scheduled, the Region therefore gives up the earlier
// lives' copies.
//
// It also does if it was recovered with the key ring of another life, because the same leaf can then
// stand for different keys.
func (r Restored) ShredsFromLife(before layout.Region, snapshot string) (uint64, error) {
	state, err := readInventoryFile(snapshot)
	if err != nil || state.destructionScheduled || r.ringOfOtherLife {
		return 0, err
	}
	return shredsFromLife(before), nil
}

// MayBeOfTwin reports whether r may come from a backup that another copy of the cluster in dir wrote.
// That copy's deletions are not this cluster's, so they must not reach its earlier key rings.
func (r Restored) MayBeOfTwin(dir layout.Dir, c *layout.Cluster) bool {
	s, err := currentSuccession(dir)
	if err != nil {
		return true
	}
	o := ownerOf(c, s, r.backup.Region)
	if slices.ContainsFunc(r.writers, func(f origin) bool { return f.ClusterID == c.ID && !o.owns(f) }) {
		return true
	}
	hasTwin := slices.ContainsFunc(s.Predecessors, func(p predecessor) bool { return !p.Adopted })
	return hasTwin && r.backup.File != "" && !Catalog{dir}.Wrote(r.backup.Region, r.backup.File)
}
