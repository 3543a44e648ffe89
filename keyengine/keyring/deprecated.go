package keyring

import (
	"io"
)

// Safe is the former name of [Store].
//
// Deprecated: Use [Store].
type Safe = Store

// Reborn is the former name of [Ring.Fork].
//
// Deprecated: Use [Ring.Fork].
func (r *Ring) Reborn(clusterID string, next uint64, rand io.Reader) (*Ring, error) {
	return r.Fork(clusterID, next, rand)
}

// Holds is the former name of [Ring.HasLeaf].
//
// Deprecated: Use [Ring.HasLeaf].
func (r *Ring) Holds(leaf uint64) bool {
	return r.HasLeaf(leaf)
}

// Keep is the former name of [Ring.DestroyExcept].
//
// Deprecated: Use [Ring.DestroyExcept].
func (r *Ring) Keep(leaves []uint64, next uint64) error {
	return r.DestroyExcept(leaves, next)
}
