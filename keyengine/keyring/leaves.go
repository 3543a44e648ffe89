package keyring

import "io"

// leavesPurpose separates the output of SealLeaves from other tokens.
const leavesPurpose = "backup leaves"

// SealLeaves encrypts the key-encryption keys at the given leaves, and no others, under the ring's
// token key. [Ring.Fork] keeps that key, so every earlier and later copy of the ring can open the result.
func (r *Ring) SealLeaves(rand io.Reader, leaves []uint64) ([]byte, error) {
	c := r.contents()
	defer c.clear()
	subset, err := c.ring()
	if err != nil {
		return nil, err
	}
	// This spares the unused seed at Transit, so the tree is never empty.
	if err := subset.DestroyExcept(leaves, Transit); err != nil {
		return nil, err
	}
	seeds := subset.tree.seeds(nil, allLeaves, 0)
	defer clear(seeds)
	subset.tree.erase()
	return r.SealToken(rand, leavesPurpose, seeds)
}

// OpenLeaves returns a copy of the ring whose only key-encryption keys are those in sealed, the output
// of [Ring.SealLeaves]. The error matches [ErrToken] if an unrelated ring sealed them.
func (r *Ring) OpenLeaves(sealed []byte) (*Ring, error) {
	seeds, err := r.OpenToken(leavesPurpose, sealed)
	if err != nil {
		return nil, err
	}
	c := r.contents()
	defer c.clear()
	clear(c.Master)
	clear(c.Tree)
	c.Master, c.Tree = nil, seeds
	return c.ring()
}
