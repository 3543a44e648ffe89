package backup

import (
	"cmp"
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
	manifest  string // digest of a key ring copy's manifest
}

// owner decides which files a Region may change. Its methods are about key rings, unless it comes from
// ofBackups.
type owner struct {
	succession
	clusterID      string
	region         string
	life           uint64
	ids            []string          // the owner IDs whose files are its own
	adoptedIDs     []string          // the owner IDs whose key rings lose only the keys that they list
	disowned       map[string]string // recordedRing.Disowned, by the digest of the manifest
	ancestors      []string          // IDs of the clusters that this one was restored from
	shredsFromLife uint64
	shredsBecause  string // record.ShredsBecause, if that has raised shredsFromLife
	pruning        bool   // the operator has confirmed a prune, which extends to all inherited files
}

func ownerOf(dir layout.Dir, c *layout.Cluster, s succession, region string) (owner, error) {
	o := owner{succession: s, clusterID: c.ID, region: region, ids: s.ownIDs(), ancestors: c.RestoredFrom}
	for _, p := range s.Predecessors {
		if p.Adopted && p.Diverged == "" && !slices.Contains(o.ids, p.ID) {
			o.adoptedIDs = append(o.adoptedIDs, p.ID)
		}
	}
	if r, ok := c.Region(region); ok {
		o.life, o.shredsFromLife = r.Life, shredsFromLife(*r)
	}
	rec, err := readRecord(dir, c.ID, region)
	if rec.ShredsFromLife > o.shredsFromLife {
		o.shredsFromLife, o.shredsBecause = rec.ShredsFromLife, rec.ShredsBecause
	}
	o.disowned = map[string]string{}
	for _, e := range rec.Rings {
		if e.Disowned != "" {
			o.disowned[e.Manifest] = e.Disowned
		}
	}
	return o, err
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
	o, err := ownerOf(m.Dir, c, s, m.Name)
	if err != nil {
		return owner{}, err
	}
	o = o.inRingDir(m.ringDir)
	if m.named {
		o = o.reclaiming(func(tenure) bool { return true })
	}
	o.pruning = m.pruning
	return o, nil
}

// reclaiming extends o to the key rings of the matching predecessors from which only a change of
// locations separates it. Nothing but an adoption or a prune crosses a copy.
func (o owner) reclaiming(match func(tenure) bool) owner {
	o.ids = slices.Clone(o.ids)
	for _, p := range o.Predecessors {
		if !p.Copied && !p.Adopted && p.Diverged == "" && match(p.tenure) {
			o.ids = append(o.ids, p.ID)
		}
	}
	return o
}

// ofBackups returns the owner of the backups at the schedule's place, which include those of
// adopted predecessors and of those with the same place. A twin does not matter here: the ledger lists
// only backups of this directory's history, and they expire when the twin's ledger says so too.
func (o owner) ofBackups() owner {
	o.ids = slices.Clone(o.ids)
	for _, p := range o.Predecessors {
		if p.Adopted || (!p.Copied && p.To == o.To) {
			o.ids = append(o.ids, p.ID)
		}
	}
	return o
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

// owns reports whether a file is the Region's own, and not adopted, inherited or another cluster's.
func (o owner) owns(f origin) bool { return o.isOf(o.ids, f) }

// adopted reports whether a key ring copy is the Region's through an adoption.
func (o owner) adopted(f origin) bool { return o.isOf(o.adoptedIDs, f) }

func (o owner) isOf(ids []string, f origin) bool {
	return f.ClusterID == o.clusterID && slices.Contains(ids, f.Owner) && o.disowned[f.manifest] == ""
}

// keepsCurrent reports whether a key ring copy loses every key that the Region deletes.
func (o owner) keepsCurrent(f origin) bool { return o.owns(f) && o.mayShred(f) }

// whyInherited returns what the check for a twin has found against a key ring copy, or "".
func (o owner) whyInherited(f origin) string {
	if f.ClusterID != o.clusterID {
		return ""
	}
	reason := cmp.Or(o.divergence(f.Owner), o.disowned[f.manifest])
	if max(f.life, 1) < o.shredsFromLife {
		return cmp.Or(reason, o.shredsBecause)
	}
	return reason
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
	return o.owns(f) || o.adopted(f)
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
	o, err := ownerOf(dir, c, s, r.backup.Region)
	if err != nil {
		return true
	}
	if slices.ContainsFunc(r.writers, func(f origin) bool { return f.ClusterID == c.ID && !o.mayReplace(f) }) {
		return true
	}
	hasTwin := slices.ContainsFunc(s.Predecessors, func(p predecessor) bool { return !p.Adopted })
	return hasTwin && r.backup.File != "" && !Catalog{dir}.Wrote(r.backup.Region, r.backup.File)
}
