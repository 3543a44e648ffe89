package keyring

import (
	"fmt"
	"io"
	"slices"

	"github.com/meridian-kms/meridian/keyengine/primitive"
)

// DestroyExcept destroys every key-encryption key (KEK) whose leaf number in the key tree is below
// next and not in leaves. A Region allocates leaves in increasing order, so an unused leaf below
// next will never be used. Leaves from next on are unaffected.
//
// Legacy KEKs, numbered below FirstLeaf, derive from a single master key. If the ring still has
// that key, DestroyExcept first copies the legacy KEKs to be kept into the key tree and destroys
// the master key. Until then, Destroy has no effect.
func (r *Ring) DestroyExcept(leaves []uint64, next uint64) error {
	r.treeMu.Lock()
	defer r.treeMu.Unlock()
	leaves = slices.Sorted(slices.Values(leaves))
	if r.master.Len() > 0 {
		if err := r.migrateFromMaster(leaves); err != nil {
			return fmt.Errorf("key ring of %s: %w", r.region, err)
		}
	}
	from := uint64(0)
	for _, leaf := range leaves {
		if leaf >= next {
			break
		}
		if leaf > from {
			r.destroy(span{from, leaf - 1})
		}
		from = leaf + 1
	}
	if from < next {
		r.destroy(span{from, next - 1})
	}
	return nil
}

// migrateFromMaster copies the given legacy key-encryption keys, which derive from the master key,
// into the key tree and then destroys the master key. leaves holds their numbers, sorted and below
// FirstLeaf.
func (r *Ring) migrateFromMaster(leaves []uint64) error {
	r.tree = r.tree.replace(allLeaves, span{0, FirstLeaf - 1}, emptyTree)
	for _, leaf := range leaves {
		if leaf >= FirstLeaf {
			break
		}
		key, err := derivedKey(r.master, legacyKEKInfo(leaf))
		if err != nil {
			return err
		}
		seed := [keyBytes]byte(key)
		clear(key)
		r.tree = r.tree.replace(allLeaves, span{leaf, leaf}, func() *tree { return &tree{seed: &seed} })
	}
	r.master.Destroy()
	r.changes.Add(1)
	return nil
}

// Destroy permanently destroys the key-encryption keys at leaves first through last of the key tree
// (crypto-shredding). Key material wrapped under them is unrecoverable once every node has done
// this and saved its ring. Destroy has no effect while the ring still has its legacy master key.
func (r *Ring) Destroy(first, last uint64) {
	r.treeMu.Lock()
	defer r.treeMu.Unlock()
	if r.master.Len() == 0 {
		r.destroy(span{first, last})
	}
}

func (r *Ring) destroy(target span) {
	if r.tree.has(allLeaves, target) {
		r.tree = r.tree.replace(allLeaves, target, emptyTree)
		r.changes.Add(1)
	}
}

// HasLeaf reports whether the key-encryption key at the given leaf of the key tree has not been
// destroyed.
func (r *Ring) HasLeaf(leaf uint64) bool {
	r.treeMu.RLock()
	defer r.treeMu.RUnlock()
	return (leaf < FirstLeaf && r.master.Len() > 0) || r.tree.has(allLeaves, span{leaf, leaf})
}

// Changes returns the number of modifications since the ring was created or loaded. Callers compare
// counts to decide whether to save the ring.
func (r *Ring) Changes() uint64 { return r.changes.Load() }

// Fork returns a copy of the ring, under the given cluster ID, for a Region that resumes from an
// earlier state such as a backup. next is the index of the first key-encryption key (leaf of the
// key tree) that is unused in that state. Keys from next on are generated afresh, because this ring
// may have destroyed them or used them for material that the restored state does not contain.
func (r *Ring) Fork(clusterID string, next uint64, rand io.Reader) (*Ring, error) {
	c := r.contents()
	defer c.clear()
	c.ClusterID = clusterID
	forked, err := c.ring()
	if err != nil || forked.master.Len() > 0 {
		return forked, err
	}
	forked.tree = forked.tree.replace(allLeaves, span{max(next, FirstLeaf), allLeaves.last}, randomSeeds(rand, &err))
	return forked, err
}

// treeFromMaster derives the initial key tree from the master key.
func treeFromMaster(master primitive.Material) (*tree, error) {
	key, err := derivedKey(master, "meridian/tree/1")
	if err != nil {
		return nil, err
	}
	defer clear(key)
	seed := [keyBytes]byte(key)
	return &tree{seed: &seed}, nil
}
