package scenario

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/meridian-kms/meridian/cluster/internal/faults/faultspec"
	"github.com/meridian-kms/meridian/cluster/internal/faults/noderole"
	"github.com/meridian-kms/meridian/cluster/study/scenario/language"
	"github.com/meridian-kms/meridian/cluster/study/scenario/world"
)

// A place is a Region, or a node as REGION/NUMBER, REGION/ROLE or REGION/$variable. A scenario writes the last as just
// $variable, and the parser adds the Region, because labels, shell commands and the choice of a backend need it before
// the run. Each end of a network fault is a place or a list of places, which the backend expands to links.

// mapMembers applies f to a place, or to each place of a list.
func mapMembers(list string, f func(place string) string) string {
	members := faultspec.Members(list)
	for i, place := range members {
		members[i] = f(place)
	}
	return strings.Join(members, ",")
}

// placeOf returns the place for a variable that holds a node, and any other word unchanged.
func (p *parser) placeOf(word string) string {
	if region, ok := p.nodeRegions[word]; ok {
		return region + "/" + word
	}
	return word
}

// asWritten is the inverse of qualify, for a place or a list.
func asWritten(list string) string {
	return mapMembers(list, func(place string) string {
		if _, node, _ := strings.Cut(place, "/"); language.IsVariable(node) {
			return node
		}
		return place
	})
}

// expand returns the name by which the backend knows a place or a list. It leaves a role for the backend to resolve.
func (r *runner) expand(list string) string {
	return mapMembers(list, func(place string) string {
		if node, ok := r.vars[asWritten(place)].(string); ok {
			return node
		}
		return place
	})
}

func (r *runner) expandAll(places []string) (names []string) {
	for _, place := range places {
		names = append(names, r.expand(place))
	}
	return names
}

// checkPlace returns an error unless place is a Region or a single node of the scenario.
func (p *parser) checkPlace(place string) error {
	if err := p.checkTarget(place); err != nil {
		return err
	}
	return noderole.CheckSingle(place)
}

// checkTarget is like checkPlace, but also accepts REGION/majority.
func (p *parser) checkTarget(place string) error {
	example := p.exampleRegion()
	if language.IsVariable(place) {
		if err := p.checkVariable(place); err != nil {
			return err
		}
		return fmt.Errorf("%s holds no node: save one with a line such as `save $node = %s/leader`", place, example)
	}
	region, node, isNode := strings.Cut(place, "/")
	if err := p.checkRegion(region); err != nil {
		if slices.Contains(noderole.All(), place) {
			return fmt.Errorf("a role needs its Region: write %s/%s", example, place)
		}
		return err
	}

	if node == noderole.Follower && p.s.Nodes == 1 {
		return fmt.Errorf("%s has only one node, and so no follower: write `nodes 3` before the first step", region)
	}
	if !isNode || noderole.Of(place) != "" || p.nodeRegions[node] == region {
		return nil
	}
	if i, err := strconv.Atoi(node); err != nil || i < 1 || i > p.s.Nodes {
		return fmt.Errorf("%s has %d node(s), so node %q is invalid: "+
			"use a node number, `leader`, `follower` or `majority`, or raise `nodes N`", region, p.s.Nodes, node)
	}
	return nil
}

// checkNode is like checkPlace, but rejects a Region.
func (p *parser) checkNode(place string) error {
	if slices.Contains(p.s.Regions, place) {
		return fmt.Errorf("%s is a Region: name one of its nodes, such as %[1]s/leader", place)
	}
	return p.checkPlace(place)
}

// exampleRegion returns a Region for the advice in an error.
func (p *parser) exampleRegion() string {
	if len(p.s.Regions) == 0 { // after an invalid "regions" line
		return "REGION"
	}
	return p.s.Regions[0]
}

// saveNodeAction stores the name of a node in a variable.
type saveNodeAction struct{ name, place string }

// savesNode reports whether the words after "save" name a place instead of a field of a response.
func (p *parser) savesNode(words []string) bool {
	if len(words) < 3 { // invalid either way, as in "save $old=us-east-1/leader"
		return noderole.Of(strings.Join(words, "")) != ""
	}
	first, _, _ := strings.Cut(p.placeOf(words[2]), ".") // later in a path, a map's key can have a slash
	return strings.Contains(first, "/") || slices.Contains(p.s.Regions, first) || slices.Contains(noderole.All(), first)
}

// parseSaveNode parses the rest of "save $name = NODE".
func (p *parser) parseSaveNode(words []string) (action, error) {
	name, word, err := language.ParseSave(words)
	if err != nil {
		return nil, errors.New("usage: save $name = REGION/leader, with only letters and digits in the name")
	}
	a := &saveNodeAction{name: name, place: p.placeOf(word)}
	region, _, _ := strings.Cut(a.place, "/")
	err = p.checkNode(a.place)
	if err != nil {
		region = p.exampleRegion() // so that the variable's uses cause no further errors
	} else if p.vars[name] && p.nodeRegions[name] != region {
		return nil, fmt.Errorf("%s already holds something other than a node of %s: choose another name", name, region)
	}
	p.vars[name] = true
	p.nodeRegions[name] = region
	return a, err
}

func (*saveNodeAction) needs() []world.Feature { return nil }

// run waits for a confirmed leader before it resolves a role. Just after a fault, it could otherwise save the new one
// on sim, whose elections take no time, but the old one or none on real nodes.
func (a *saveNodeAction) run(ctx context.Context, r *runner) error {
	backend, err := r.leaderBackend()
	if err != nil {
		return err
	}
	if noderole.Of(a.place) != "" {
		region, _, _ := strings.Cut(a.place, "/")
		if err := r.awaitLeader(ctx, backend, region); err != nil {
			return err
		}
	}
	nodes, err := backend.Resolve(ctx, r.expand(a.place))
	if err != nil {
		return err
	}
	r.vars[a.name] = nodes[0]
	return nil
}

// describeRoles formats [Step.Roles], with a line for each role.
func describeRoles(roles map[string][]string) string {
	var lines []string
	for _, role := range slices.Sorted(maps.Keys(roles)) {
		lines = append(lines, role+" was "+strings.Join(roles[role], " and "))
	}
	return strings.Join(lines, "\n")
}

// hintAtElection adds a hint if a step failed because its role had no node.
func (r *runner) hintAtElection(err error) {
	if errors.Is(err, noderole.ErrNoLeader) {
		r.hints = append(r.hints, "a role needs a leader: `wait until REGION answers` first, "+
			"or keep the node before the fault, as with `save $node = REGION/follower`")
	}
}

// hintAtRouting adds a hint if a request may have failed only because of the node that received it.
func (r *runner) hintAtRouting(req world.Call, response world.Response) {
	viaGateway := req.Node == "" && r.backend.Name() != "sim"
	if viaGateway && unavailable(response) && slices.Contains(r.scenario.Needs(), world.IntraRegionFaults) {
		r.hints = append(r.hints, "just after a partition, the gateway may pick a node that is cut off; "+
			"an SDK would retry, and `in "+req.Region+"/leader` bypasses the gateway")
	}
}
