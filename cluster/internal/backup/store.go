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

// store saves the live Region's key ring as its current copy, hard-links that copy into the top level of
// the directory, and crypto-shreds deleted key material in the older copies. It fails if the Region's
// log does not continue from where the current copy was saved.
//
// use describes the backup that needs the copy: its time (Last), its destination (Place), and whether
// the copy must never expire (Pinned). A zero use.Last means that no backup accompanies this copy, so
// storing it does not postpone its expiry.
func (d *ringDir) store(ctx context.Context, live snapshot, use manifest) error {
	m := live.manifest(d.owner.ID)
	if old, ok := d.current(m); ok && !live.state.continues(old.Seq, old.Chain) {
		return fmt.Errorf("%s was saved at log record %d, which no responding node of %s has: "+
			"start the missing nodes or, if this data directory is a copy or was rolled back, "+
			"use another key ring directory",
			old.path, old.Seq, m.Region)
	}
	topLevel, err := d.adoptLooseCopies(ctx)
	if err != nil {
		return err
	}

	at := cmp.Or(use.Last, now())
	m.First, m.Last = at, at
	m.Place, m.Pinned = use.Place, use.Pinned
	key := d.newKey(m)
	if old, ok := d.current(m); ok {
		key = old.key
		m.Last = cmp.Or(use.Last, old.Last)
		m.First, m.Place = old.First, cmp.Or(m.Place, old.Place)
		// Backups at a former destination never expire, so neither may their key ring.
		m.Pinned = m.Pinned || old.Pinned || old.Place != m.Place
		// Material that has disappeared since the old copy counts as destroyed in the shredding below.
		if err := live.noteDisappeared(old); err != nil {
			return err
		}
	}
	for _, c := range slices.Clone(d.copies) {
		mayBeOfRegion := c.Region == m.Region || c.Region == "" // empty if the manifest is unreadable
		if c.key != key && mayBeOfRegion {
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
	if err := d.write(ctx, key, m, live.ring, live.lock, files); err != nil {
		return err
	}
	current, _ := d.find(key)
	return unlessNotOwner(d.publish(ctx, current, topLevel))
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
	key := c.key
	if c.Generation != r.Generation { // it had no manifest, so its name may be wrong
		key = d.newKey(r.manifest)
	}
	if err := d.write(ctx, key, r.manifest, r.ring, cmp.Or(live.lock, r.lock), r.files); err != nil || key == c.key {
		return err
	}
	return d.erase(ctx, r.ringCopy)
}
