package archtest

import (
	"fmt"
	"slices"
	"strings"
)

// Module is the path of the module that the rules check.
const Module = "github.com/meridian-kms/meridian"

// Floors are the folders of the product, the top one first. A package imports its own folder and those below it.
func Floors() []string {
	return []string{
		"cmd",         // flags and printing
		"cluster",     // many nodes: processes, the common address, views, judges, stories, chaos
		"region",      // one Region: its nodes, their store, their API, their admin side
		"replication", // what Regions tell each other
		"eventlog",    // a Region's ordered log
		"keyengine",   // what a key is and does: values in, values out
		"internal",    // utilities that import no other layer
	}
}

// ImportsGoDown is the rule of the floors. Tests are free: they may put real parts together.
func ImportsGoDown(t *Tree) []string {
	var broken []string
	for _, p := range t.Packages {
		here := slices.Index(Floors(), room(p.Folder, 1))
		for path, at := range p.Imports() {
			folder, ours := strings.CutPrefix(path, Module+"/")
			there := slices.Index(Floors(), room(folder, 1))
			if ours && here >= 0 && there < here {
				broken = append(broken, fmt.Sprintf("%s: %s imports %s: imports go down %s, or stay in their folder",
					at, p.Folder, folder, strings.Join(Floors(), " → ")))
			}
		}
	}
	return broken
}

// RoomsHaveNoCircle is the rule that the rooms of a floor, which are its folders of the second level, build on each other
// in one direction. The packages directly in a floor's folder are a room of their own.
func RoomsHaveNoCircle(t *Tree) []string {
	uses := map[string]map[string]string{} // room to room, and where
	for _, p := range t.Packages {
		for path, at := range p.Imports() {
			folder, ours := strings.CutPrefix(path, Module+"/")
			from, to := room(p.Folder, 2), room(folder, 2)
			if !ours || from == to {
				continue
			}
			if uses[from] == nil {
				uses[from] = map[string]string{}
			}
			uses[from][to] = at
		}
	}
	var broken []string
	for from, rooms := range uses {
		for to, at := range rooms {
			if reaches(uses, to, from, map[string]bool{}) {
				broken = append(broken, fmt.Sprintf("%s: %s uses %s, which uses it in turn", at, from, to))
			}
		}
	}
	slices.Sort(broken)
	return broken
}

// reaches reports whether one room uses another, directly or through others.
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

// room returns the first levels of a folder.
// A package under internal/LAYER or LAYER/internal counts as part of that layer.
func room(folder string, levels int) string {
	if rest, ok := strings.CutPrefix(folder, "internal/"); ok && slices.Contains(Floors(), strings.Split(rest, "/")[0]) {
		folder = rest
	}
	folder = strings.Replace(folder, "/internal/", "/", 1)
	parts := strings.SplitN(folder, "/", levels+1)
	return strings.Join(parts[:min(levels, len(parts))], "/")
}
