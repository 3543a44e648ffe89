package archtest

import (
	"fmt"
	"slices"
	"strings"
)

// module is the path of the module that the rules check.
const module = "github.com/meridian-kms/meridian"

// layers returns the top-level source directories, highest layer first. A package may import only
// its own layer and lower ones.
func layers() []string {
	return []string{
		"cmd",         // main packages
		"cluster",     // multi-node tooling: commands, processes, gateway, checkers, scenarios, chaos
		"region",      // one Region's nodes, storage, KMS API and admin API
		"replication", // cross-Region replication
		"eventlog",    // a Region's Raft log
		"keyengine",   // deterministic key semantics
		"internal",    // what several layers share, but no other module may import
	}
}

// importsGoDown forbids imports from a higher layer. Test files are exempt, so that they can
// combine real components.
func importsGoDown(t *Tree) []string {
	var violations []string
	for _, p := range t.Packages {
		fromLayer := slices.Index(layers(), dirPrefix(p.Dir, 1))
		for path, at := range p.Imports() {
			dir, ours := strings.CutPrefix(path, module+"/")
			toLayer := slices.Index(layers(), dirPrefix(dir, 1))
			if ours && fromLayer >= 0 && toLayer < fromLayer {
				violations = append(violations, fmt.Sprintf(
					"%s: %s imports %s: a package may import only its own or a lower layer (%s)",
					at, p.Dir, dir, strings.Join(layers(), " → "),
				))
			}
		}
	}
	return violations
}

// siblingsAreAcyclic forbids import cycles between the entries of any directory. An entry is a subdirectory with
// everything below it, or the directory's own package. Test files and test helper packages are exempt.
func siblingsAreAcyclic(t *Tree) []string {
	uses := map[string]map[string]string{} // importer → imported sibling → position of an import
	for _, p := range t.Packages {
		for path, at := range p.Imports() {
			dir, ours := strings.CutPrefix(path, module+"/")
			if !ours || p.isTestHelper() {
				continue
			}
			from, to := siblings(p.Dir, dir)
			if uses[from] == nil {
				uses[from] = map[string]string{}
			}
			uses[from][to] = at
		}
	}
	var violations []string
	for from, imported := range uses {
		for to, at := range imported {
			if reaches(uses, to, from, map[string]bool{}) {
				violations = append(violations, fmt.Sprintf("%s: import cycle between %s and %s", at, from, to))
			}
		}
	}
	slices.Sort(violations)
	return violations
}

// siblings returns the entries that contain two different packages, in the deepest directory that contains both.
// The directory's own package is the entry DIR/*.go.
func siblings(a, b string) (string, string) {
	a, b = a+"/*.go", b+"/*.go"
	levels := 1
	for dirPrefix(a, levels) == dirPrefix(b, levels) && a != b {
		levels++
	}
	return dirPrefix(a, levels), dirPrefix(b, levels)
}

// reaches reports whether from imports to, directly or transitively.
func reaches(uses map[string]map[string]string, from, to string, seen map[string]bool) bool {
	if from == to {
		return true
	}
	if seen[from] {
		return false
	}
	seen[from] = true
	for next := range uses[from] {
		if reaches(uses, next, to, seen) {
			return true
		}
	}
	return false
}

// dirPrefix returns the first levels elements of a directory path. The first is the layer.
func dirPrefix(dir string, levels int) string {
	parts := strings.SplitN(dir, "/", levels+1)
	return strings.Join(parts[:min(levels, len(parts))], "/")
}
