package backup

import (
	"cmp"
	"context"
	"maps"
	"path/filepath"
	"slices"
	"time"

	"github.com/meridian-kms/meridian/region/layout"
)

// Values of Loss.Action.
const (
	actionDeleteBackup = "delete backup"
	actionDeleteRing   = "delete key ring"
	actionShredRing    = "shred key ring"
)

// Loss is a change to an inherited file. It converts to cluster.PrunedFile, which documents the
// fields.
type Loss struct {
	Action     string
	Path       string
	ClusterID  string
	Region     string
	Keys       []string
	Incomplete bool
}

// PrunePlan lists the changes to a Region's inherited files: those that it may not expire or shred
// automatically, although it or an ancestor wrote them.
type PrunePlan struct {
	Losses []Loss
	// Refusal is why the plan cannot be applied, or nil. Its deletions then list all keys of each file.
	Refusal error

	m       *Manager // has the authority of a confirmed prune
	owner   owner    // lacks it
	all     bool
	cutoff  time.Time
	live    snapshot
	catalog layout.BackupsFile
	states  map[string]*inventory // of the backups that were read, by path; nil for a damaged one
	keys    map[materialID]string // key IDs from the Region and from the inherited backups
	backups []storedBackup        // that remain
	doomed  [][]materialID        // parallel to Losses: the material that each file stops recovering
	steps   []pruneStep

	backupsRead bool // see readRemainingBackups
}

// pruneStep makes one of the planned changes.
type pruneStep func(context.Context) error

// PlanPrune plans the cleanup of the Region's inherited files, and changes none of them. Those are the
// backups and key ring copies that it may not expire or shred automatically, such as the files of a
// cluster that it was restored or copied from.
//
// The plan deletes the files that are past the retention period, or every one if all is set. In the
// remaining key ring copies, it shreds the key material that the Region has deleted. It lists the keys
// that each change loses.
func (m *Manager) PlanPrune(ctx context.Context, all bool) (p *PrunePlan, err error) {
	p, err = m.newPrunePlan(ctx, all)
	if err != nil {
		return nil, err
	}
	if m.Schedule != nil { // backups are deleted only from the schedule's destination
		p.cutoff = m.cutoff(now()) // older backups are past the retention period
		if err := p.planBackups(ctx); err != nil {
			return nil, err
		}
	}
	for _, dir := range m.knownRingDirs(p.catalog) {
		if err := p.planRingDir(ctx, dir); err != nil {
			return nil, err
		}
	}
	if err := p.planLostDirs(ctx); err != nil { // the key rings in the old directories of replaced nodes
		return nil, err
	}
	return p, p.listLosses(ctx)
}

// newPrunePlan returns a plan without steps. It reads what planning needs: the running Region's key material,
// the rules for which files are its own, and the catalog of its backups.
func (m *Manager) newPrunePlan(ctx context.Context, all bool) (p *PrunePlan, err error) {
	pruner := *m
	pruner.pruning = true // lets the plan's steps change inherited files
	p = &PrunePlan{m: &pruner, all: all, states: map[string]*inventory{}}
	if p.live, err = pruner.checkedSnapshot(ctx); err != nil {
		return nil, err
	}
	if p.owner, err = m.owner(); err != nil {
		return nil, err
	}
	p.keys = maps.Clone(p.live.state.keys) // planning adds the keys of the backups that it reads
	p.catalog, err = Catalog{m.Dir}.Read()
	if err != nil {
		return nil, err
	}
	return p, nil
}

// Apply makes the planned changes, backups first, so that no backup outlives its key ring.
func (p *PrunePlan) Apply(ctx context.Context) error {
	if p.Refusal != nil {
		return p.Refusal
	}
	for _, step := range p.steps {
		if err := step(ctx); err != nil {
			return err
		}
	}
	if p.m.Schedule == nil {
		return nil
	}
	_, err := p.m.survey(ctx, p.cutoff) // removes the deleted backups from the ledger
	return err
}

func (p *PrunePlan) add(action, path string, f origin, materials []materialID, step pruneStep) *Loss {
	p.Losses = append(p.Losses, Loss{Action: action, Path: path, ClusterID: f.ClusterID, Region: p.m.Name})
	p.doomed = append(p.doomed, materials)
	p.steps = append(p.steps, step)
	return &p.Losses[len(p.Losses)-1]
}

// inheritedBackup reports whether a backup expires only through a prune.
func (o owner) inheritedBackup(e ledgerEntry) bool {
	return o.related(e.origin) && !o.ofBackups().mayExpire(e.origin) && !e.Manual
}

// inheritedRing reports whether a key ring copy is shredded only by a prune.
func (o owner) inheritedRing(f origin) bool { return o.related(f) && !o.mayShred(f) }

// prunableRing reports whether a key ring copy is inherited or adopted, so that it may keep deleted keys
// until a prune.
func (o owner) prunableRing(f origin) bool { return o.related(f) && !o.keepsCurrent(f) }

func (p *PrunePlan) planBackups(ctx context.Context) error {
	backups, err := p.m.survey(ctx, p.cutoff)
	if err != nil {
		return err
	}
	for _, b := range backups {
		due := p.all || b.time.Before(p.cutoff)
		if !due || !p.owner.inheritedBackup(b.ledgerEntry) {
			p.backups = append(p.backups, b)
			continue
		}
		state, err := p.stateOf(ctx, b.path)
		if err != nil {
			return err
		}
		var materials []materialID
		if state != nil { // a damaged backup has no keys to lose
			materials = slices.Collect(maps.Keys(state.leaves))
		}
		p.add(actionDeleteBackup, b.path, b.origin, materials, func(ctx context.Context) error {
			return p.m.expireBackup(ctx, b)
		})
	}
	return nil
}

// planRingDir plans to delete or shred each inherited key ring copy in dir. A copy is inherited if the
// Region may not shred it without the operator's consent, as when it comes from a cluster that this one
// was restored or copied from. It is deleted if no backup needs it any more, or if p.all is set. Otherwise
// it is shredded: it loses the wrapping keys of the key material that the Region has deleted.
func (p *PrunePlan) planRingDir(ctx context.Context, dir string) error {
	copies, _, err := readCopies(dir)
	if err != nil {
		return err
	}
	o := p.owner.inRingDir(dir) // the ownership rules for this directory
	// Each copy normally has its own subdirectory of dir/generations. A loose one lies elsewhere in dir.
	for _, c := range slices.Concat(copies, looseCopies(ctx, dir, copies)) {
		if c.isLoose() && containsGeneration(copies, c.manifest) {
			continue // the step for the regular copy of the same ring also covers this one
		}
		if !o.mayBeInherited(c) {
			continue // decided from the copy's metadata, because opening a ring can need a passphrase
		}
		if c.isLoose() {
			// Its step will first move it into dir/generations, so plan as if it were there already.
			c.dirName = (&ringDir{copies: copies}).newDirName(c.manifest)
			copies = append(copies, c)
		}
		ring, inherited, err := p.openInherited(ctx, o, c)
		if err != nil {
			return err
		}
		if !inherited {
			continue
		}
		expired := p.m.Schedule != nil && p.m.ringExpired(c, copies, p.backups, p.cutoff)
		if p.all || expired {
			err = p.planDeleteCopy(ctx, dir, ring)
		} else {
			err = p.planShredCopy(ctx, dir, ring)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// planDeleteCopy adds a step that deletes the key ring copy r from dir.
func (p *PrunePlan) planDeleteCopy(ctx context.Context, dir string, r retainedRing) error {
	lost, err := p.decryptedBy(ctx, r)
	if err != nil {
		return err
	}
	remove := p.stepOnCopy(dir, r.dirName, r.manifest, (*ringDir).remove)
	loss := p.add(actionDeleteRing, r.path, r.origin(), lost, remove)
	loss.Incomplete = true // the ring may also decrypt keys in backups that this cluster does not know
	return nil
}

// planShredCopy adds a step that shreds the Region's deleted key material in the key ring copy r in dir,
// if it has any.
func (p *PrunePlan) planShredCopy(ctx context.Context, dir string, r retainedRing) error {
	shred := func(d *ringDir, ctx context.Context, c ringCopy) error { return d.shred(ctx, c, p.live) }
	return p.planShred(ctx, r, p.stepOnCopy(dir, r.dirName, r.manifest, shred))
}

// mayBeInherited reports whether a key ring copy may be an inherited one of the Region. Only opening a
// copy without a manifest can tell, and the operator must learn if that fails.
func (o owner) mayBeInherited(c ringCopy) bool {
	if c.Region == "" {
		return !c.isLoose() || (o.related(c.origin()) && exists(c.file(keystoreFile)))
	}
	return c.Region == o.region && o.prunableRing(c.origin())
}

// openInherited opens a key ring copy, and reports whether it is an inherited one of the Region.
func (p *PrunePlan) openInherited(ctx context.Context, o owner, c ringCopy) (r retainedRing, ok bool, err error) {
	r, ok, err = p.m.openRetained(ctx, c, p.live)
	return r, ok && o.prunableRing(r.origin()), err
}

// stepOnCopy returns a step that locks a ring directory and changes the copy with the given dirName. It
// first absorbs the loose rings of the same generation and owner, which would otherwise keep decrypting what
// the copy no longer does.
func (p *PrunePlan) stepOnCopy(
	dir, dirName string, of manifest, change func(*ringDir, context.Context, ringCopy) error,
) pruneStep {
	return func(ctx context.Context) error {
		return p.m.withRingDir(ctx, dir, func(d *ringDir) error {
			for _, loose := range looseCopies(ctx, dir, d.copies) {
				if loose.Generation != of.Generation || loose.Owner != of.Owner {
					continue
				}
				if err := d.absorb(ctx, loose); err != nil {
					return err
				}
			}
			c, ok := d.find(dirName)
			if !ok {
				return nil
			}
			return change(d, ctx, c)
		})
	}
}

func (p *PrunePlan) planLostDirs(ctx context.Context) error {
	dirs, err := p.m.lostDirs()
	if err != nil {
		return err
	}
	for _, dir := range dirs {
		r, ok, err := p.openInherited(ctx, p.owner, p.owner.lostDir(dir))
		if err == nil && ok {
			err = p.planShred(ctx, r, func(ctx context.Context) error { return p.m.shredLost(ctx, dir, p.live) })
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// planShred shreds r in memory, and adds step if that changes the ring.
func (p *PrunePlan) planShred(ctx context.Context, r retainedRing, step pruneStep) error {
	entries, err := p.wrappedBy(ctx, r)
	if err != nil {
		return err
	}
	if err := p.live.destroyIn(r); err != nil || r.ring.Changes() == 0 {
		return err
	}
	var lost []materialID
	for _, e := range entries {
		if !r.ring.HasLeaf(e.Leaf) {
			lost = append(lost, e.ID)
		}
	}
	loss := p.add(actionShredRing, r.path, r.origin(), lost, step)
	// A copy of the data directory gives the same leaves to keys of its own.
	loss.Incomplete = p.mayBeOfTwin(r)
	return nil
}

// mayBeOfTwin reports whether r may be from another history than the one that the Region continues.
func (p *PrunePlan) mayBeOfTwin(r retainedRing) bool {
	if r.ClusterID == p.owner.clusterID {
		return r.Owner != p.owner.ID || p.owner.whyInherited(r.origin()) != ""
	}
	// An ancestor has had a twin if several owners have saved its key ring.
	return r.Owner != "" || slices.ContainsFunc(p.m.knownRingDirs(p.catalog), func(dir string) bool {
		copies, _, _ := readCopies(dir)
		return slices.ContainsFunc(copies, func(c ringCopy) bool { return c.ClusterID == r.ClusterID && c.Owner != "" })
	})
}

// knownRingDirs returns the existing ring directories that the Region has written or was restored
// from.
func (m *Manager) knownRingDirs(catalog layout.BackupsFile) (dirs []string) {
	places := slices.Concat(catalog.Keyrings[m.Name], []string{m.scheduledRingDir(), catalog.Newest[m.Name].Keyring})
	for _, b := range catalog.Earlier[m.Name] {
		places = append(places, b.Keyring)
	}
	for _, place := range places {
		if place != "" {
			dirs = append(dirs, place, filepath.Join(place, m.Name))
		}
	}
	slices.Sort(dirs)
	return slices.DeleteFunc(slices.Compact(dirs), func(dir string) bool { return !hasRing(dir) })
}

// Inheritance counts the files that may keep deleted keys until the operator acts.
type Inheritance struct {
	Backups int // that only a prune expires
	Rings   int // that only a prune shreds
	// Because is the sign of a twin that made one of those key rings inherited, or "".
	Because string
	// AdoptedRings lose only the keys that they list.
	AdoptedRings int
}

// Inherited is cheap enough for every status request: it reads local files only, opens no key ring, and
// skips what it cannot read.
func (c Catalog) Inherited(cluster *layout.Cluster) Inheritance {
	s, _ := currentSuccession(c.Dir)
	return c.inherited(cluster, s)
}

func (c Catalog) inherited(cluster *layout.Cluster, s succession) (in Inheritance) {
	catalog, _ := c.Read()
	for _, region := range cluster.Names() {
		m := &Manager{Dir: c.Dir, Name: region, Schedule: cluster.Backups}
		o, _ := ownerOf(c.Dir, cluster, s, region)
		if m.Schedule != nil {
			l, _ := readLedger(c.Dir, region)
			for _, e := range l.Files {
				if o.inheritedBackup(e) {
					in.Backups++
				}
			}
		}
		lostDirs, _ := m.lostDirs()
		for _, dir := range slices.Concat(m.knownRingDirs(catalog), lostDirs) {
			for _, f := range o.recordedOrigins(dir, slices.Contains(lostDirs, dir)) {
				switch {
				case o.inRingDir(dir).inheritedRing(f):
					in.Rings++
					in.Because = cmp.Or(in.Because, o.whyInherited(f))
				case o.adopted(f):
					in.AdoptedRings++
				}
			}
		}
	}
	return in
}

// recordedOrigins returns who wrote each of the Region's key rings in dir, without opening any. dir is a
// directory of key ring copies or, if oldNodeDir is set, that of a node that was taken out of use.
func (o owner) recordedOrigins(dir string, oldNodeDir bool) (origins []origin) {
	copies, _, _ := readCopies(dir)
	for _, c := range copies {
		if c.Region == o.region {
			origins = append(origins, c.origin())
		}
	}
	top, ok := o.topLevelOrigin(dir, oldNodeDir)
	// The top level is normally a hard link to one of the copies, and must not count twice.
	linked := slices.ContainsFunc(copies, func(c ringCopy) bool {
		return c.ClusterID == top.ClusterID && c.Owner == top.Owner
	})
	if ok && !linked {
		origins = append(origins, top)
	}
	return origins
}

// topLevelOrigin returns who wrote the key ring that lies directly in dir, and false if there is no saved
// ring of the Region. Such a ring has no manifest, so the cluster.json that was saved beside it identifies it.
// oldNodeDir means that dir belonged to a node that was taken out of use.
func (o owner) topLevelOrigin(dir string, oldNodeDir bool) (origin, bool) {
	files, _ := readFiles(dir, clusterFile)
	savedWith := parseCluster(files)
	if savedWith == nil || !exists(filepath.Join(dir, keystoreFile)) {
		return origin{}, false
	}
	if !oldNodeDir && isDataDir(dir) { // the ring is in use, and not a copy
		return origin{}, false
	}
	region, hasRegion := savedWith.Region(o.region)
	top := origin{ClusterID: savedWith.ID, Owner: topLevelOwner(dir)}
	if oldNodeDir {
		top.Owner = o.ID // the directory is inside this cluster's data directory
	}
	if hasRegion {
		top.life = region.Life // the recovery epoch in which the ring was used
	}
	return top, hasRegion
}
