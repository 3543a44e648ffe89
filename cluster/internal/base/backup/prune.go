package backup

import (
	"bytes"
	"context"
	"errors"
	"io"
	"io/fs"
	"maps"
	"slices"
	"time"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/keyring"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/storage"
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
	Accounts   map[string][]string
}

// PrunePlan lists the changes to a Region's inherited files: those that it may not expire or shred
// automatically, although it or an ancestor wrote them.
type PrunePlan struct {
	Losses []Loss
	// Refusal is why the plan cannot be applied, or nil. Its deletions then list all keys of each file.
	Refusal error

	m        *Manager
	owner    owner
	all      bool
	cutoff   time.Time
	live     snapshot
	catalog  layout.BackupsFile
	keys     map[materialID]keyengine.Ref // from the Region and from the inherited backups
	backups  []storedBackup               // that remain
	ownRings []savedRing                  // that the Region's next save, or this prune, replaces
	changes  []change
}

// change is one step of a prune.
type change struct {
	Loss                 // without Keys and Accounts
	materials []material // that the file stops recovering
	// needsBackup means that the change is allowed only if the Region's own backup restores. What that recovers
	// is then no loss.
	needsBackup bool
	apply       func(context.Context) error
}

// PlanPrune plans the cleanup of the Region's inherited files, and changes none of them.
//
// The plan deletes the key rings that the Region's own ring can replace, and the files that are past the
// retention period, or every one if all is set. In the remaining key rings, it shreds the key material that they
// list and the Region has deleted. It lists the keys that each change loses.
func (m *Manager) PlanPrune(ctx context.Context, all bool) (p *PrunePlan, err error) {
	p = &PrunePlan{m: m, all: all}
	if err := p.readRegion(ctx); err != nil {
		return nil, err
	}
	if m.Schedule != nil { // backups are deleted only from the schedule's destination
		p.cutoff = m.cutoff(now())
		if err := p.planBackups(ctx); err != nil {
			return nil, err
		}
	}
	if dir := p.owner.lastRingDir(p.catalog); dir != "" && !hasRing(dir) {
		m.Logf("warning: the key rings that were saved in %s cannot be found, so they are not pruned. "+
			"If its disk is not mounted, mount it and prune again", dir)
	}
	for _, dir := range m.knownRingDirs(p.catalog) {
		if err := p.planRingDir(ctx, dir); err != nil {
			return nil, err
		}
	}
	if err := p.planLostRings(ctx); err != nil {
		return nil, err
	}
	return p, p.listLosses(ctx)
}

// readRegion reads what the plan needs to know of the running Region.
func (p *PrunePlan) readRegion(ctx context.Context) (err error) {
	if p.owner, err = p.m.owner(); err != nil {
		return err
	}
	if p.catalog, err = (Catalog{p.m.Dir}).Read(); err != nil {
		return err
	}
	if p.live, err = p.m.readSnapshot(ctx); err != nil {
		return err
	}
	state := p.live.state
	if state.archived.Seq > 0 {
		for stored, err := range p.m.archivedRecords(ctx)(state.archived, 1) {
			if err == nil {
				err = state.addRecord(stored)
			}
			if err != nil {
				p.m.Logf("warning: keys of %s whose deletion was archived may not be shredded: %v", p.m.Name, err)
				break
			}
		}
	}
	p.keys = maps.Clone(state.keys) // planning adds the keys of the backups that it reads
	return nil
}

// Apply makes the planned changes, backups first, so that no backup outlives its key ring.
func (p *PrunePlan) Apply(ctx context.Context) error {
	if p.Refusal != nil {
		return p.Refusal
	}
	for _, c := range p.changes {
		if err := c.apply(ctx); err != nil {
			return err
		}
	}
	for _, file := range p.owner.record.Sealed { // the status cannot see that one has left remote storage
		err := withFile(ctx, file, func(io.Reader) error { return nil })
		if storage.Remote(file) && errors.Is(err, fs.ErrNotExist) {
			_ = p.m.forgetSealed(p.owner, file) // the next prune tries again
		}
	}
	if p.m.Schedule == nil {
		return nil
	}
	_, err := p.m.survey(ctx, p.cutoff) // removes the deleted backups from the ledger
	return err
}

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
		state, err := p.readBackup(ctx, b.path)
		if err != nil {
			return err
		}
		p.changes = append(p.changes, change{
			Loss:        Loss{Action: actionDeleteBackup, Path: b.path, ClusterID: b.ClusterID},
			materials:   state.materials(),
			needsBackup: true,
			apply:       func(ctx context.Context) error { return p.m.expireBackup(ctx, b) },
		})
	}
	return nil
}

// planRingDir plans to replace, delete or shred each inherited key ring in dir.
func (p *PrunePlan) planRingDir(ctx context.Context, dir string) error {
	rings, err := savedRings(dir)
	if err != nil {
		return err
	}
	var inherited []savedRing
	hasOwnRing := false
	for _, s := range rings {
		if p.m.replaces(ctx, p.owner, p.live, s) {
			p.ownRings, hasOwnRing = append(p.ownRings, s), true
		} else {
			inherited = append(inherited, s)
		}
	}
	for _, s := range inherited {
		r, ok, err := p.open(ctx, s)
		if err != nil {
			return err
		}
		if !ok {
			continue
		}
		// A copy of the data directory must not move into a ring directory that only its original uses.
		ownBeforeUpgrade := !r.Covering && r.Owner == p.owner.ID && p.live.opensLike(ctx, r.savedRing)
		switch {
		case (hasOwnRing || ownBeforeUpgrade) && p.m.descendsFrom(ctx, p.live, r.savedRing):
			p.planReplace(dir, r)
		case p.all || p.expired(r, rings):
			p.planDelete(dir, r)
		default:
			if err := p.planShred(dir, r); err != nil {
				return err
			}
		}
	}
	return nil
}

// planLostRings plans to shred the key rings in old node directories. They are never deleted, because one may be
// the only ring that decrypts keys that a recovery lost.
func (p *PrunePlan) planLostRings(ctx context.Context) error {
	rings, err := p.m.lostRings()
	if err != nil {
		return err
	}
	for _, s := range rings {
		r, ok, err := p.open(ctx, s)
		if err == nil && ok {
			err = p.planShred("", r)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// openedRing is an inherited key ring that a prune has opened.
type openedRing struct {
	savedRing
	ring  *keyring.Ring
	lock  *keyring.Lock
	index []indexEntry // the key material that the ring lists and still decrypts
}

// open opens a saved key ring. It reports false if the ring is unrelated to the Region or, after a warning, if it
// does not open.
func (p *PrunePlan) open(ctx context.Context, s savedRing) (r openedRing, ok bool, err error) {
	if !p.owner.mayBeRelated(s) { // opening it could need another cluster's passphrase
		return r, false, nil
	}
	r.savedRing = s
	if r.ring, r.lock, err = openRing(ctx, s.path); err != nil {
		p.m.Logf("warning: cannot open the key ring in %s, so it may still decrypt deleted keys; "+
			"remove the directory once no backup needs it: %v", s.path, err)
		return r, false, nil
	}
	if s.Generation != r.ring.Generation() { // the manifest is missing, or another ring's
		files, _ := readFiles(s.path, clusterFile)
		r.manifest = describe(r.ring, parseCluster(files))
		r.Pinned = true // nothing records which backups need it
		if r.Life == 0 && r.Generation == p.live.Generation {
			r.Life = p.live.Life
		}
	}
	indexName := indexFile
	if isDataDir(s.path) {
		indexName = lostIndexFile(r.ring)
	}
	r.index, err = readIndex(s.path, indexName)
	r.index = slices.DeleteFunc(r.index, func(e indexEntry) bool { return !r.ring.HasLeaf(e.Leaf) })
	return r, r.Region == p.m.Name && p.owner.related(r.ClusterID), err
}

// planReplace plans a save that replaces r, as one would by itself if r were in the record. Another history may
// branch off after r, so the loss includes the keys that this one is already set to destroy.
func (p *PrunePlan) planReplace(dir string, r openedRing) {
	c := change{Loss: Loss{Action: actionDeleteRing, Path: r.path, ClusterID: r.ClusterID, Incomplete: !r.Covering}}
	for _, e := range r.index {
		kept := p.live.state.has(e.material()) && p.live.state.leaves[e.ID] == e.Leaf && p.live.ring.HasLeaf(e.Leaf)
		if !kept || p.live.state.doomed[e.ID] {
			c.materials = append(c.materials, e.material())
		}
	}
	if r.path != dir { // a trial restore from the top level would also use the rings that the prune deletes
		p.ownRings = append(p.ownRings, r.savedRing)
	}
	c.apply = func(ctx context.Context) error {
		if _, err := p.m.save(ctx, dir, p.live, usage{}, r.savedRing); err != nil {
			return p.m.saveError(dir, err)
		}
		return nil
	}
	p.changes = append(p.changes, c)
}

// expired reports whether no backup needs the key ring s any more. neighbors are the rings in its directory.
// Missing backup files are not enough: the storage may only be unmounted.
func (p *PrunePlan) expired(s openedRing, neighbors []savedRing) bool {
	if p.m.Schedule == nil || s.Pinned || s.Place != p.m.Schedule.To || !s.Last.Before(p.cutoff) {
		return false
	}
	// Sealed backups pin nothing, and the Region's own ring opens them only if it has not been replaced since.
	if len(p.owner.record.Sealed) > 0 && !bytes.Equal(s.ring.Public().Signing, p.live.ring.Public().Signing) {
		return false
	}
	mayNeedRing := func(b storedBackup) bool {
		tookOver := func(next savedRing) bool {
			sameRegion := next.ClusterID == s.ClusterID && next.Region == s.Region
			savedInBetween := !next.First.Before(s.Last) && !next.First.After(b.time)
			return sameRegion && savedInBetween && next.path != s.path
		}
		hasLaterRing := b.Scheduled && slices.ContainsFunc(neighbors, tookOver)
		sameCluster := b.ClusterID == s.ClusterID || b.unreadable
		return sameCluster && !b.failed && !b.Manual && !hasLaterRing // a manual backup pins its own ring
	}
	return !slices.ContainsFunc(p.backups, mayNeedRing)
}

// planDelete plans to delete r. Its loss is always incomplete, because the backups that need r no longer restore.
func (p *PrunePlan) planDelete(dir string, r openedRing) {
	c := change{Loss: Loss{Action: actionDeleteRing, Path: r.path, ClusterID: r.ClusterID, Incomplete: true}}
	c.needsBackup = true
	for _, e := range r.index {
		c.materials = append(c.materials, e.material())
	}
	c.apply = func(context.Context) error {
		return p.unlinked(dir, r, func() error { return p.m.eraseAndForget(p.owner, dir, r.savedRing) })
	}
	p.changes = append(p.changes, c)
}

// planShred shreds r in memory, and plans to store the result if it has lost key material. Only the ring's own
// index identifies what a leaf stands for, because another history gives the same leaves to other keys.
func (p *PrunePlan) planShred(dir string, r openedRing) error {
	// The key ring of a node that stopped early may still contain the master key, which makes
	// Destroy a no-op. Once a leaf at or above FirstLeaf is in use, the index lists every leaf that
	// depends on the master key, so all other leaves below FirstLeaf can be destroyed.
	var leaves []uint64
	for _, e := range r.index {
		leaves = append(leaves, e.Leaf)
	}
	if len(leaves) > 0 && slices.Max(leaves) >= keyring.FirstLeaf {
		if err := r.ring.DestroyExcept(leaves, keyring.FirstLeaf); err != nil {
			return err
		}
	}
	c := change{Loss: Loss{Action: actionShredRing, Path: r.path, ClusterID: r.ClusterID, Incomplete: !r.Covering}}
	for _, e := range r.index {
		deleted := !p.live.state.holds(e.ID) && p.live.state.destroyed[e.material().scopedID()] > e.Destroyed
		switch {
		case deleted && e.account == anyAccount && p.live.state.importedAfter(e.ID, max(r.Life, 1)):
			p.m.Logf("warning: %s keeps the imported material of key %s, which may have been another account's "+
				"before the recovery; remove the key ring once no backup needs it", r.path, p.keys[e.ID].KeyID)
		case deleted:
			r.ring.Destroy(e.Leaf, e.Leaf)
		}
		if !r.ring.HasLeaf(e.Leaf) {
			c.materials = append(c.materials, e.material())
		}
	}
	c.apply = func(context.Context) error {
		return p.unlinked(dir, r, func() error { return p.m.overwriteRing(r) })
	}
	if len(c.materials) > 0 {
		p.changes = append(p.changes, c)
	}
	return nil
}

// unlinked calls modify, which erases or overwrites r, while the top level of dir has no link that would preserve
// the old contents. dir is empty for an old node directory.
func (p *PrunePlan) unlinked(dir string, r openedRing, modify func() error) error {
	if dir == "" {
		return modify()
	}
	unlock, err := lockRingDir(dir)
	if err != nil {
		return err
	}
	defer unlock()
	if !exists(r.file(keystoreFile)) { // another prune was faster
		return nil
	}
	if r.path == dir || !r.sharesFile(dir, keystoreFile) {
		return modify()
	}
	if err := p.m.clearTopLevel(dir); err != nil {
		return err
	}
	if err := modify(); err != nil {
		return err
	}
	successors := append(p.owner.ownRings(dir, p.live.Generation), r.savedRing)
	if !exists(successors[0].path) {
		return nil
	}
	return p.m.linkTopLevel(dir, successors[0])
}
