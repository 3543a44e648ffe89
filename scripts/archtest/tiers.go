package archtest

import (
	"fmt"
	"io/fs"
	"path"
	"regexp"
	"strings"
)

// tierPage defines the tiers of the cluster layer. The rule reads its table, so the two cannot disagree.
const tierPage = "ARCHITECTURE.md"

var (
	tierTable  = regexp.MustCompile(`(?s)<!-- tiers -->\n(.*)<!-- /tiers -->`)
	quotedName = regexp.MustCompile("`([^`]+)`")
)

// A tier is a group of packages in the cluster layer.
type tier struct {
	name string
	rank int // a package may import the tiers of its own and lower ranks
}

// tiers maps a directory to its tier.
type tiers map[string]tier

// parseTiers reads the table of tiers, which lists the highest first. A row has the tier's name in its
// first cell and its directories, relative to cluster, in the last.
func parseTiers(page string) tiers {
	table := tierTable.FindStringSubmatch(page)
	if table == nil {
		return nil
	}
	byDir := tiers{}
	for i, row := range strings.Split(table[1], "\n") {
		cells := strings.Split(strings.Trim(row, "| "), "|")
		rowTier := tier{name: strings.TrimSpace(cells[0]), rank: -i}
		for _, name := range quotedName.FindAllStringSubmatch(cells[len(cells)-1], -1) {
			byDir[path.Join("cluster", name[1])] = rowTier
		}
	}
	return byDir
}

// of returns the tier of dir, or else of its closest listed parent. Nothing inherits the tier of the
// layer's root package, so every new component must be added to the table.
func (ts tiers) of(dir string) (tier, bool) {
	for {
		if found, ok := ts[dir]; ok {
			return found, true
		}
		dir = path.Dir(dir)
		if dir == "cluster" || dir == "." {
			return tier{}, false
		}
	}
}

// clusterImportsGoDown requires every package of the cluster layer to have a tier, and forbids imports
// from a higher tier. Test files are exempt, so that they can combine real components.
func clusterImportsGoDown(t *Tree) []string {
	page, err := fs.ReadFile(t.fsys, tierPage)
	if err != nil {
		return []string{err.Error()}
	}
	table := parseTiers(string(page))
	var violations []string
	for _, p := range t.Packages {
		if dirPrefix(p.Folder, 1) != "cluster" {
			continue
		}
		from, ok := table.of(p.Folder)
		if !ok {
			violations = append(violations, fmt.Sprintf(
				"%s: no tier: move it to cluster/internal/TIER; see the table in %s", p.Folder, tierPage,
			))
			continue
		}
		for importPath, at := range p.Imports() {
			dir := strings.TrimPrefix(importPath, Module+"/")
			to, ok := table.of(dir)
			if ok && to.rank > from.rank {
				violations = append(violations, fmt.Sprintf("%s: %s (%s) imports %s, which is in a higher tier (%s)",
					at, p.Folder, from.name, dir, to.name))
			}
		}
	}
	return violations
}
