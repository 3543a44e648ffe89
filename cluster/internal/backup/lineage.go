package backup

import (
	"maps"
	"math"
	"os"

	"github.com/meridian-kms/meridian/keyengine/keyring"
	"github.com/meridian-kms/meridian/region/layout"
)

// Lineage returns the lineage of the ring child, which rebirth.Begin derived from parent while it
// wrote the file snapshot. The cluster file saved with parent may be nil.
func Lineage(child, parent *keyring.Ring, savedWith *layout.Cluster, snapshot string) (*layout.RingLineage, error) {
	f, err := os.Open(snapshot)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	state, err := readInventory(f)
	if err != nil {
		return nil, err
	}
	lineage := &layout.RingLineage{Generation: child.Generation(), Ancestors: ancestors(parent, savedWith)}
	for generation, end := range lineage.Ancestors {
		lineage.Ancestors[generation] = min(end, state.nextLeaf)
	}
	return lineage, nil
}

// ancestors maps the generations that ring descends from, and its own, to the leaf at which their
// histories diverge. A cluster file that describes another ring is ignored.
func ancestors(ring *keyring.Ring, file *layout.Cluster) map[string]uint64 {
	all := map[string]uint64{ring.Generation(): math.MaxUint64}
	if file == nil {
		return all
	}
	if r, ok := file.Region(ring.Region()); ok && r.RingLineage != nil && r.RingLineage.Generation == ring.Generation() {
		// A ring with a master key keeps its generation in a recovery, so it can be its own ancestor.
		maps.Copy(all, r.RingLineage.Ancestors)
	}
	return all
}

// divergence returns the leaf before which two rings, given by their ancestors, have the same
// history. It is 0 for unrelated rings.
func divergence(a, b map[string]uint64) (leaf uint64) {
	for generation, end := range a {
		leaf = max(leaf, min(end, b[generation]))
	}
	return leaf
}
