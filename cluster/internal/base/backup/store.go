package backup

import (
	"cmp"
	"context"
	"maps"
	"path/filepath"
	"slices"

	"github.com/meridian-kms/meridian/keyengine/keyring"
	"github.com/meridian-kms/meridian/region/layout"
)

// This file saves the live key ring in a ring directory.

// snapshot is a Region's key ring together with its state and settings at about the same time.
type snapshot struct {
	ring     *keyring.Ring
	lock     *keyring.Lock
	state    *inventory
	settings layout.Files
	backups  []*inventory // in a prune, the backups that it can see and leaves in place
}

// manifest describes a copy of the live key ring.
func (live snapshot) manifest(ownerID string) manifest {
	m := describe(live.ring, parseCluster(live.settings), ownerID)
	m.Life = max(m.Life, live.state.life)
	m.Seq, m.Chain = live.state.seq, live.state.head().Chain
	return m
}

// store saves the running Region's key ring (live.ring) in the directory d. That keeps a copy of each ring
// that the Region has had, because every recovery creates a new one. store also erases the wrapping keys of
// deleted key material from the older rings (crypto-shredding).
//
// use describes the backup that needs the copy, which determines when the copy expires.
func (d *ringDir) store(ctx context.Context, live snapshot, use manifest) error {
	next := live.manifest(d.owner.ID) // describes the copy to write
	// Turn the rings that lie loose in d, such as the one at its top level, into regular copies, so that
	// replacing the top level below loses nothing. topLevelOrigin says which cluster saved the ring there.
	topLevelOrigin, err := d.adoptLooseCopies(ctx)
	if err != nil {
		return err
	}

	old, replaces := d.current(next) // look again: a loose ring may have become the live ring's copy
	next = withRetention(next, use, old.manifest, replaces)
	dirName := d.newDirName(next)
	if replaces {
		dirName = old.dirName
		// Material that has disappeared since the old copy counts as deleted in the shredding below.
		if err := live.noteDisappeared(old); err != nil {
			return err
		}
	}
	if err := d.shredOthers(ctx, next.Region, dirName, live); err != nil {
		return err
	}
	files := maps.Clone(live.settings)         // the cluster's settings are saved with the ring
	files[indexFile], err = live.state.index() // so is the list of the key material that it decrypts
	if err != nil {
		return err
	}
	if err := d.write(ctx, dirName, next, live.ring, live.lock, files); err != nil {
		return err
	}
	if top, latest, outdated := d.outdatedAdoptedTopLevel(ctx); outdated {
		return d.publish(ctx, latest, top.origin())
	}
	if d.owner.adopted(topLevelOrigin) && exists(filepath.Join(d.path, keystoreFile)) {
		return nil
	}
	// Hard-link the new copy into d's top level, unless the ring there is another cluster's.
	written, _ := d.find(dirName)
	return unlessNotOwner(d.publish(ctx, written, topLevelOrigin))
}

// outdatedAdoptedTopLevel returns the top level of d if it is adopted and not a link to the latest version
// of its copy, and that version. An adopted ring stays at the top level, and is shredded there too.
func (d *ringDir) outdatedAdoptedTopLevel(ctx context.Context) (top, latest ringCopy, outdated bool) {
	if len(d.owner.adoptedIDs) == 0 {
		return top, latest, false
	}
	top, ok := d.topLevel(ctx)
	if !ok || !d.owner.adopted(top.origin()) {
		return top, latest, false
	}
	incomplete := !exists(top.file(rootFile)) || !exists(top.file(keystoreFile)) // after a crash in publish
	for _, c := range d.copies {
		sameRing := c.Generation == top.Generation || (incomplete && c.Life >= latest.Life)
		if sameRing && c.Region == d.m.Name && c.Owner == top.Owner && d.owner.adopted(c.origin()) {
			latest = c
		}
	}
	return top, latest, latest.path != "" && !latest.hasFilesOf(top)
}

// withRetention returns next, the manifest of a new key ring copy, with the fields that decide when the copy
// expires. If replaces is set, old describes the previous copy of the same ring.
//
// use describes the backup that needs the copy: its time (Last), its destination (Place), and whether
// the copy must never expire (Pinned). A zero use.Last means that no backup accompanies this copy, so
// storing it does not postpone its expiry.
func withRetention(next, use, old manifest, replaces bool) manifest {
	if !replaces {
		at := cmp.Or(use.Last, now())
		next.First, next.Last = at, at
		next.Place, next.Pinned = use.Place, use.Pinned
		return next
	}
	next.First = old.First
	next.Last = cmp.Or(use.Last, old.Last)
	next.Place = cmp.Or(use.Place, old.Place)
	// Backups at a former destination never expire, so neither may their key ring.
	next.Pinned = use.Pinned || old.Pinned || old.Place != next.Place
	return next
}

// shredOthers crypto-shreds the Region's key ring copies in d, apart from the one whose dirName is except.
func (d *ringDir) shredOthers(ctx context.Context, region, except string, live snapshot) error {
	for _, c := range slices.Clone(d.copies) {
		mayBeOfRegion := c.Region == region || c.Region == "" // empty if the manifest is unreadable
		if c.dirName != except && mayBeOfRegion {
			if err := d.shred(ctx, c, live); err != nil {
				return err
			}
		}
	}
	return nil
}

// adoptLooseCopies saves the Region's own key rings that are outside "generations" as copies inside it,
// and erases the originals except the one at the top level. It returns who wrote that one.
func (d *ringDir) adoptLooseCopies(ctx context.Context) (origin, error) {
	topLevel := d.owner.own() // whoever fills an empty top level owns it
	for _, c := range looseCopies(ctx, d.path, d.copies) {
		var err error
		if c.path == d.path { // publish replaces it
			topLevel = c.origin()
			err = d.adopt(ctx, c)
		} else {
			err = d.absorb(ctx, c)
		}
		if err := unlessNotOwner(err); err != nil {
			return origin{}, err
		}
	}
	return topLevel, nil
}

// noteDisappeared treats the material that has disappeared since the last copy of the key ring as
// destroyed, even if its deletion event has been archived. Checking the key ring distinguishes it
// from material that a lagging node has not stored yet.
func (live snapshot) noteDisappeared(last ringCopy) error {
	index, err := readIndex(last.file(indexFile))
	for _, e := range index {
		if !live.state.holds(e.ID) && !live.ring.HasLeaf(e.Leaf) {
			live.state.destroyed[e.ID] = destroyedNow
		}
	}
	return err
}

// shred crypto-shreds an older key ring copy, if the Region may: it destroys the wrapping keys of
// all key material that the live Region has destroyed. A predecessor's copy also gets the current
// owner's ID, so that it stays the Region's own.
func (d *ringDir) shred(ctx context.Context, c ringCopy, live snapshot) error {
	r, ok, err := d.m.shredInMemory(ctx, d.owner, c, live)
	if err != nil || !ok {
		return err
	}
	reclaims := d.owner.owns(r.origin()) && r.Owner != d.owner.ID
	locks := r.lock == nil && live.lock != nil
	if r.ring.Changes() == 0 && !reclaims && !locks {
		return nil
	}
	if reclaims {
		r.Owner = d.owner.ID
	}
	dirName := c.dirName
	if c.Generation != r.Generation { // it had no manifest, so its name may be wrong
		dirName = d.newDirName(r.manifest)
	}
	err = d.write(ctx, dirName, r.manifest, r.ring, cmp.Or(live.lock, r.lock), r.files)
	if err != nil || dirName == c.dirName {
		return err
	}
	return d.erase(ctx, r.ringCopy)
}

// keepOwnRing is for a backup that saves no key ring, and so depends on the directory in which the Region
// last saved one. If the copy there now belongs to a twin, it may lose the backup's keys, so keepOwnRing
// saves another beside it.
func (m *Manager) keepOwnRing(ctx context.Context) {
	catalog, _ := Catalog{m.Dir}.Read()
	dir := catalog.Newest[m.Name].Keyring
	if dir == "" || !m.hasOnlyTwinsCopy(dir) {
		return
	}
	if _, err := m.copyRing(ctx, dir, manifest{Last: now(), Pinned: true}); err != nil {
		m.Logf("warning: the key ring in %s may not decrypt this backup, so save it with --keyring: %v", dir, err)
		return
	}
	m.Logf("saved the key ring in %s again, because another copy of this data directory may change the one there", dir)
}

// hasOnlyTwinsCopy reports whether dir has a key ring copy of the Region that a twin may change, and none
// that the data directory has written since.
func (m *Manager) hasOnlyTwinsCopy(dir string) bool {
	o, err := m.owner()
	if err != nil {
		return false
	}
	rec, _ := readRecord(m.Dir, o.clusterID, m.Name)
	copies, _, _ := readCopies(dir)
	found := false
	for _, c := range copies {
		if c.ClusterID != o.clusterID || c.Region != m.Name || !o.includes(c.Owner) {
			continue
		}
		_, recorded := rec.find(dir, c.digest)
		switch {
		case c.Write != "" && !recorded, o.divergence(c.Owner) != "", o.isOriginalsManualRing(c):
			found = true
		case c.Owner == o.ID && c.Life >= o.life:
			return false
		}
	}
	return found
}

// isOriginalsManualRing reports whether the directory that this one was copied from saved c with --keyring.
// A schedule's directory does not count, because a copy that has left it must stay out of it.
func (o owner) isOriginalsManualRing(c ringCopy) bool {
	i := o.indexOf(c.Owner)
	return i >= 0 && o.Predecessors[i].Copied && !o.Predecessors[i].Adopted && c.Place == ""
}
