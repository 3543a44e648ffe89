package keyengine

import "slices"

// CanDelegate reports whether g permits creating the grant child. That requires g to include
// CreateGrant and all of child's operations, and child's constraints to be at least as strict. A
// subset constraint may gain pairs or become an equality constraint, but not the reverse.
func (g *Grant) CanDelegate(child *Grant) bool {
	if !slices.Contains(g.Operations, "CreateGrant") {
		return false
	}
	for _, op := range child.Operations {
		if !slices.Contains(g.Operations, op) {
			return false
		}
	}
	if g.SourceARN != "" && child.SourceARN != g.SourceARN {
		return false
	}
	if len(g.Equals) > 0 && !slices.Equal(lowerNames(child.Equals), lowerNames(g.Equals)) {
		return false
	}
	given := append(lowerNames(child.Equals), lowerNames(child.Subset)...)
	for _, p := range lowerNames(g.Subset) {
		if !slices.Contains(given, p) {
			return false
		}
	}
	return true
}
