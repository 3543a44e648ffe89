package archtest

import (
	"fmt"
	"slices"
	"strings"
)

// nodeImporters are the packages that run a node in their own process.
var nodeImporters = []string{
	"cluster/test/bubbletest",
	"cluster/cli",
	"cluster/operate/inprocess",
	"cluster/chaos/simulator/worker",
	"region/node/nodetest",
}

// nodeIsBlackBox restricts the imports of region/node, which links the whole server, including the NATS
// broker. Every other package reaches a node through its files and its admin API.
func nodeIsBlackBox(t *Tree) []string {
	var violations []string
	for _, p := range t.Packages {
		for path, at := range p.Imports() {
			if path == module+"/region/node" && !slices.Contains(nodeImporters, p.Dir) {
				violations = append(violations, fmt.Sprintf(
					"%s: %s imports region/node; use region/adminapi, because only these packages run a node: %s",
					at, p.Dir, strings.Join(nodeImporters, ", "),
				))
			}
		}
	}
	return violations
}
