package backup

import (
	"cmp"
	"context"
	"fmt"
	"maps"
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
}

// manifest describes a copy of the live key ring.
func (live snapshot) manifest(ownerID string) manifest {
	m := describe(live.ring, parseCluster(live.settings), ownerID)
	m.Life = max(m.Life, live.state.life)
	m.Seq, m.Chain = live.state.seq, live.state.chainAt(live.state.seq)
	return m
}

// store saves the live Region's key ring in the directory d, in four steps. It moves stray rings into the
// "generations" subdirectory, crypto-shreds deleted key material in the copies of the Region's earlier
// rings, writes the copy of the live ring, and hard-links that into d's top level.
//
// It fails if the Region's log does not continue from where the live ring was last saved, because the
// copy that it would replace may then decrypt keys that this Region does not have.
//
// use describes the backup that needs the copy: its time (Last), its destination (Place), and whether
// the copy must never expire (Pinned). A zero use.Last means that no backup accompanies this copy, so
// storing it does not postpone its expiry.
func (d *ringDir) store(ctx context.Context, live snapshot, use manifest) error {
	next := live.manifest(d.owner.ID) // describes the copy to write
	if old, ok := d.current(next); ok && !live.state.continues(old.Seq, old.Chain) {
		return fmt.Errorf("%s was saved at log record %d, which no responding node of %s has: "+
			"start the missing nodes or, if this data directory is a copy or was rolled back, "+
			"use another key ring directory",
			old.path, old.Seq, next.Region)
	}
	topLevelWriter, err := d.adoptLooseCopies(ctx)
	if err != nil {
		return err
	}

	at := cmp.Or(use.Last, now())
	next.First, next.Last = at, at
	next.Place, next.Pinned = use.Place, use.Pinned
	dirName := d.newDirName(next)
	if old, ok := d.current(next); ok { // look again: a stray ring may have become the live ring's copy
		dirName = old.dirName
		next.First = old.First
		next.Last = cmp.Or(use.Last, old.Last)
		next.Place = cmp.Or(use.Place, old.Place)
		// Backups at a former destination never expire, so neither may their key ring.
		next.Pinned = use.Pinned || old.Pinned || old.Place != next.Place
		// Material that has disappeared since the old copy counts as destroyed in the shredding below.
		if err := live.noteDisappeared(old); err != nil {
			return err
		}
	}
	for _, c := range slices.Clone(d.copies) {
		mayBeOfRegion := c.Region == next.Region || c.Region == "" // empty if the manifest is unreadable
		if c.dirName != dirName && mayBeOfRegion {
			if err := d.shred(ctx, c, live); err != nil {
				return err
			}
		}
	}
	files := maps.Clone(live.settings)
	files[indexFile], err = live.state.index()
	if err != nil {
		return err
	}
	if err := d.write(ctx, dirName, next, live.ring, live.lock, files); err != nil {
		return err
	}
	written, _ := d.find(dirName)
	return unlessNotOwner(d.publish(ctx, written, topLevelWriter)) // leaves another cluster's top level alone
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
	r, ok, err := d.m.shredded(ctx, d.owner, c, live)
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
