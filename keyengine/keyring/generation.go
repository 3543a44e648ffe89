package keyring

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
)

// Generation identifies the ring's key tree. It stays the same while leaves are destroyed, and
// changes with the cluster ID and whenever [Ring.Fork] generates new keys. It is not secret.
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

// DestroyedDigest identifies the ring's generation and its set of destroyed leaves. It is not secret.
func (r *Ring) DestroyedDigest() string {
	b := []byte(r.Generation())
	for _, s := range r.destroyedSpans() {
		b = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(b, s.first), s.last)
	}
	sum := sha256.Sum256(b)
	return hex.EncodeToString(sum[:])
}

// DestroyMissing destroys every leaf key below end that other has destroyed. The caller must ensure
// that both rings share the same history up to that leaf.
//
// If the ring still has its master key, the master key is destroyed too. The exception is end <
// FirstLeaf: the ring then cannot tell which later leaves are in use, and destroys nothing.
func (r *Ring) DestroyMissing(other *Ring, end uint64) error {
	missing := other.destroyedSpans()
	r.treeMu.Lock()
	defer r.treeMu.Unlock()
	if r.master.Len() > 0 {
		if len(missing) == 0 || end < FirstLeaf {
			return nil
		}
		var held []uint64
		next := uint64(0)
		for _, s := range missing {
			for ; next < min(s.first, FirstLeaf); next++ {
				held = append(held, next)
			}
			next = s.last + 1
		}
		if err := r.migrateFromMaster(held); err != nil {
			return err
		}
	}
	for _, s := range missing {
		if s.first < end {
			r.destroy(span{s.first, min(s.last, end-1)})
		}
	}
	return nil
}

// destroyedSpans returns the ranges of destroyed leaves in ascending order.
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
