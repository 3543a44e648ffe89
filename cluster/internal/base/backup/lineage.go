package backup

import (
	"maps"
	"math"

	"github.com/meridian-kms/meridian/keyengine/keyring"
	"github.com/meridian-kms/meridian/region/layout"
)

// Lineage returns the ancestry of the key ring child, which rebirth.Begin derived from parent
// during a restore or recovery. snapshot is the file that rebirth.Begin wrote. savedWith is the
// cluster.json saved with parent, and may be nil.
func Lineage(child, parent *keyring.Ring, savedWith *layout.Cluster, snapshot string) (*layout.RingLineage, error) {
	state, err := readInventoryFile(snapshot)
	if err != nil {
		return nil, err
	}
	lineage := &layout.RingLineage{Generation: child.Generation(), Ancestors: ancestors(parent, savedWith)}
	for generation, end := range lineage.Ancestors {
		lineage.Ancestors[generation] = min(end, state.nextLeaf)
	}
	return lineage, nil
}

// ancestors maps the key ring's own generation, and each one that it descends from, to the leaf
// (position in the key hierarchy) at which that generation and this ring diverge. It ignores a
// cluster.json that describes another ring.
func ancestors(ring *keyring.Ring, file *layout.Cluster) map[string]uint64 {
	all := map[string]uint64{ring.Generation(): math.MaxUint64}
	if file == nil {
		return all
	}
	r, ok := file.Region(ring.Region())
	if ok && r.RingLineage != nil && r.RingLineage.Generation == ring.Generation() {
		// A key ring that still has a master key keeps its generation ID in a recovery, so it can
		// be its own ancestor.
		maps.Copy(all, r.RingLineage.Ancestors)
	}
	return all
}

// divergence returns the first leaf (position in the key hierarchy) at which two key rings may
// differ, given their ancestors. It is 0 for unrelated rings.
func divergence(a, b map[string]uint64) (leaf uint64) {
	for generation, end := range a {
		leaf = max(leaf, min(end, b[generation]))
	}
	return leaf
}
