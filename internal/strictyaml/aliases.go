package strictyaml

import (
	"fmt"
	"regexp"
	"strings"

	"go.yaml.in/yaml/v3"
)

// The alias budget is the number of nodes that aliases may add to a document. It grows with the
// file, so that any number of entries can share a policy while the work of reading stays linear
// in the file's size.
const (
	baseBudget    = 1_000_000
	budgetPerByte = 4
	bytesPerNode  = 32 // a long scalar counts as several nodes, because callers scan it at each use
)

// expansion measures a document as if its aliases were expanded, visiting each node only once.
type expansion struct {
	budget, added int64
	sizes         map[*yaml.Node]int64 // expanded size of each fully visited node that has an anchor
}

// checkAliases rejects a document whose aliases are circular or exceed the budget.
func checkAliases(root *yaml.Node, fileBytes int) error {
	e := expansion{budget: baseBudget + budgetPerByte*int64(fileBytes), sizes: map[*yaml.Node]int64{}}
	_, err := e.size(root)
	return err
}

// size returns the number of nodes in n once its aliases are expanded, where a long scalar counts as
// several. It fails when the aliases seen so far exceed the budget.
func (e *expansion) size(n *yaml.Node) (int64, error) {
	if n.Kind == yaml.AliasNode {
		// An anchor always precedes its aliases. If its size is not known yet, it is still being
		// measured, so it contains this alias: a cycle.
		size, ok := e.sizes[n.Alias]
		if !ok {
			return 0, fmt.Errorf("line %d: the alias is inside the value that it refers to: remove it", n.Line)
		}
		e.added += size
		if e.added > e.budget {
			return 0, fmt.Errorf("line %d: aliases expand to more than %d nodes, "+
				"the limit for a file of this size: use fewer aliases, or do not nest them", n.Line, e.budget)
		}
		return size, nil
	}
	total := 1 + int64(len(n.Value)/bytesPerNode)
	for _, child := range n.Content {
		size, err := e.size(child)
		if err != nil {
			return 0, err
		}
		total += size
	}
	if n.Anchor != "" {
		e.sizes[n] = total
	}
	return total, nil
}

var tagDirective = regexp.MustCompile(`(?:^|[\n\x{85}\x{2028}\x{2029}])\x{feff}*%TAG[ \t]`)

// checkDirectives rejects %TAG directives, which, like aliases, let a small file expand. The YAML
// parser expands them itself, at quadratic cost and before any limit applies, and none of
// Meridian's file formats uses custom tags.
func checkDirectives(text string) error {
	if !strings.Contains(text, "%TAG") { // much faster than the regular expression
		return nil
	}
	if at := tagDirective.FindStringIndex(text); at != nil {
		return fmt.Errorf("line %d: %%TAG directives are not supported: remove the line",
			1+strings.Count(text[:at[1]], "\n"))
	}
	return nil
}
