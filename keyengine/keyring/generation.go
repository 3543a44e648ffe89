package keyring

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
)

// Generation returns an identifier of the ring's tree of key-encryption keys. Destroying keys does
// not change it; a new cluster ID or new keys from [Ring.Fork] do. It is not secret.
func (r *Ring) Generation() string {
	r.treeMu.RLock()
	defer r.treeMu.RUnlock()
	key, _ := r.tree.key(Transit - 1) // a leaf that is never used or destroyed
	defer clear(key[:])
	h := sha256.New()
	h.Write([]byte("meridian/generation/1"))
	h.Write(key[:])
	h.Write([]byte(r.clusterID))
	return hex.EncodeToString(h.Sum(nil)[:12])
}

// DestroyedDigest returns a fingerprint of the ring's key tree ([Ring.Generation]) and of which
// key-encryption keys in it have been destroyed. It is not secret.
func (r *Ring) DestroyedDigest() string {
	b := []byte(r.Generation())
	for _, s := range r.destroyedSpans() {
		b = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(b, s.first), s.last)
	}
	sum := sha256.Sum256(b)
	return hex.EncodeToString(sum[:])
}

// DestroyMissing repeats in r the crypto-shredding that the ring other has done. Key-encryption keys
// are numbered as leaves of a key tree, and it destroys each one below end that other has destroyed.
// The caller must ensure that both rings share the same history up to that leaf.
//
// In a legacy ring, the keys below FirstLeaf derive from one master key, which could derive a destroyed
// key again. The surviving keys are therefore first moved into the tree, and the master key is
// destroyed. If end is below FirstLeaf, such a ring cannot tell which later legacy keys are in use, so
// it destroys nothing.
func (r *Ring) DestroyMissing(other *Ring, end uint64) error {
	destroyed := other.destroyedSpans()
	r.treeMu.Lock()
	defer r.treeMu.Unlock()
	if r.master.Len() > 0 { // a legacy ring
		if len(destroyed) == 0 || end < FirstLeaf {
			return nil
		}
		if err := r.migrateFromMaster(survivingLegacyLeaves(destroyed)); err != nil {
			return err
		}
	}
	for _, s := range destroyed {
		if s.first < end {
			r.destroy(span{s.first, min(s.last, end-1)})
		}
	}
	return nil
}

// survivingLegacyLeaves returns the leaves below FirstLeaf that lie before or between the destroyed
// spans, which must be in ascending order.
func survivingLegacyLeaves(destroyed []span) (leaves []uint64) {
	next := uint64(0)
	for _, s := range destroyed {
		for ; next < min(s.first, FirstLeaf); next++ {
			leaves = append(leaves, next)
		}
		next = s.last + 1
	}
	return leaves
}

// destroyedSpans returns the ranges of leaves in the key tree whose keys are destroyed, in
// ascending order.
func (r *Ring) destroyedSpans() (spans []span) {
	r.treeMu.RLock()
	defer r.treeMu.RUnlock()
	var walk func(t *tree, in span)
	walk = func(t *tree, in span) {
		switch {
		case t == nil:
			spans = append(spans, in)
		case t.seed == nil:
			for i, s := range in.halves() {
				walk(t.children[i], s)
			}
		}
	}
	walk(r.tree, allLeaves)
	return spans
}

// Merge gives the ring back each key-encryption key that it has destroyed and other still has. It
// does nothing unless both are distinct copies of the same generation that no longer have a legacy
// master key. It must not run concurrently with other.Merge.
func (r *Ring) Merge(other *Ring) {
	if r == other || r.Generation() != other.Generation() {
		return
	}
	r.treeMu.Lock()
	defer r.treeMu.Unlock()
	other.treeMu.RLock()
	defer other.treeMu.RUnlock()
	if r.master.Len() > 0 || other.master.Len() > 0 {
		return
	}
	r.tree = r.tree.union(other.tree)
	r.changes.Add(1)
}
