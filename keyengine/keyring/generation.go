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
