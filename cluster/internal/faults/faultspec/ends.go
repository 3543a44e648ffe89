package faultspec

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/cluster/internal/faults/noderole"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/peer/fault"
)

// Each end of a network fault is a Region, a node, a role, or a list of these members. A fault with a list is shorthand
// for one rule on each link between its ends, so nothing that stores or obeys the rules knows of lists.

// An EndsError reports ends that are invalid together or as a list, even though each member may exist.
type EndsError string

func (e EndsError) Error() string { return string(e) }

func endsErrorf(format string, args ...any) error { return EndsError(fmt.Sprintf(format, args...)) }

// HasList reports whether any of the ends is a list. REGION/majority is one.
func HasList(ends ...string) bool {
	return slices.ContainsFunc(ends, func(end string) bool {
		return strings.Contains(end, ",") || noderole.Of(end) == noderole.Majority
	})
}

// Members returns the members of the ends, in order. An end without a comma is its own member.
func Members(ends ...string) (members []string) {
	for _, end := range ends {
		for member := range strings.SplitSeq(end, ",") {
			if member != end {
				member = strings.TrimSpace(member)
			}
			members = append(members, member)
		}
	}
	return members
}

// LinkScopes reports whether the ends a and b have links inside a Region, and whether they have links between Regions.
func LinkScopes(a, b string) (inside, between bool) {
	for _, from := range Members(a) {
		for _, to := range Members(b) {
			same := layout.RegionOf(from) == layout.RegionOf(to)
			inside = inside || same
			between = between || !same
		}
	}
	return inside, between
}

// Key is equal for two pairs of ends that have the same members, in any order and in either direction.
func Key(a, b string) [2]string {
	sorted := func(end string) string {
		members := Members(end)
		slices.Sort(members)
		return strings.Join(slices.Compact(members), ",")
	}
	a, b = sorted(a), sorted(b)
	return [2]string{min(a, b), max(a, b)}
}

// CheckLists checks the syntax of those words that are lists. A space after a comma ends a word, so callers
// check this before they count a fault's targets.
func CheckLists(words ...string) error {
	for _, word := range words {
		if !HasList(word) {
			continue
		}
		members := Members(word)
		if len(members) > fault.MaxRules {
			return endsErrorf("a list has %d members, but at most %d are allowed", len(members), fault.MaxRules)
		}
		for i, member := range members {
			switch {
			case member == "":
				return endsErrorf("the list %.100q has an empty member: write one comma and no space between members, "+
					"as in us-east-1/1,us-east-1/2", word)
			case noderole.Of(member) == noderole.Follower && slices.Contains(members[:i], member):
				return endsErrorf("%.100s means the same node both times: name the other one by its number", member)
			}
		}
	}
	return nil
}

// CheckEnds returns those errors of [Expand] that do not depend on the cluster.
func CheckEnds(a, b string) error {
	if !HasList(a, b) {
		return nil
	}
	if err := CheckLists(a, b); err != nil {
		return err
	}
	return checkDisjoint(Members(a), Members(b))
}

func checkDisjoint(a, b []string) error {
	for _, member := range a {
		if slices.Contains(b, member) {
			return endsErrorf("%.100s is at both ends: remove it from one", member)
		}
	}
	return nil
}

// CheckCovers rejects ends between which no message travels, so that a fault there would do nothing. nodes returns
// the nodes of a Region.
func CheckCovers(a, b string, nodes func(region string) []string) error {
	region := layout.RegionOf(Members(a)[0])
	_, between := LinkScopes(a, b)
	switch {
	case a == b && a != region:
		return endsErrorf("%.100s is at both ends, so the fault covers no link: name another node or its Region", a)
	case !between && len(nodes(region)) == 1:
		return endsErrorf("%s has only one node, so a fault inside it covers no link: "+
			"use three nodes, as with `meridian up`, or stop the Region", region)
	}
	return nil
}

// MayHaveJoined reports whether the link between x and y could be what the ends a and b meant at any time, since a role
// moves among the nodes of its Region.
func MayHaveJoined(a, b, x, y string) bool {
	means := func(end, place string) bool {
		if noderole.Of(end) == "" {
			return end == place
		}
		return FormOf(place) != Region && layout.RegionOf(place) == layout.RegionOf(end)
	}
	return (means(a, x) && means(b, y)) || (means(a, y) && means(b, x))
}

// A Link is a pair of Regions or nodes: the ends of one rule.
type Link [2]string

// Joins reports whether the link is between a and b, in either direction.
func (l Link) Joins(a, b string) bool { return l == Link{a, b} || l == Link{b, a} }

// An Expansion is what the ends of a network fault meant at one moment.
type Expansion struct {
	Links   []Link              // from the first end to the second; empty only after an error
	Members []string            // of both ends, with each role replaced by its nodes
	Roles   map[string][]string // the nodes of each role
}

// Joins reports whether one of the links is between a and b, in either direction.
func (e Expansion) Joins(a, b string) bool {
	return slices.ContainsFunc(e.Links, func(l Link) bool { return l.Joins(a, b) })
}

// Rules returns a copy of rule for each link.
func (e Expansion) Rules(rule fault.Rule) (rules []fault.Rule) {
	for _, l := range e.Links {
		rule.A, rule.B = l[0], l[1]
		rules = append(rules, rule)
	}
	return rules
}

// A Resolver returns the nodes that a Region, a node or a role means now, or an error if there are none.
type Resolver func(ctx context.Context, target string) ([]string, error)

// Expand returns the links between the ends a and b. Without a list, that is one link, with its roles resolved.
//
// With a list, no two links cover the same pair of nodes, since their delays would add up, and no link covers a pair
// of nodes at the same end. A Region therefore means only those of its nodes that the other end does not name.
func Expand(ctx context.Context, a, b string, resolve Resolver) (Expansion, error) {
	if err := CheckEnds(a, b); err != nil {
		return Expansion{}, err
	}
	ctx = noderole.WithSnapshot(ctx)
	x := expander{resolve: resolve, nodes: map[string][]string{}, roles: map[string][]string{}}
	from, err := x.resolveEnd(ctx, a)
	if err != nil {
		return Expansion{}, err
	}
	to, err := x.resolveEnd(ctx, b)
	if err != nil {
		return Expansion{}, err
	}

	e := Expansion{Links: []Link{{from[0], to[0]}}, Members: slices.Concat(from, to), Roles: x.roles}
	if HasList(a, b) {
		e.Links, err = x.links(from, to)
	}
	return e, err
}

// An expander holds what [Expand] has resolved.
type expander struct {
	resolve Resolver
	nodes   map[string][]string // by Region
	roles   map[string][]string
}

// resolveEnd returns the distinct Regions and nodes of an end.
func (e *expander) resolveEnd(ctx context.Context, end string) (places []string, _ error) {
	for _, member := range Members(end) {
		nodes, err := e.resolve(ctx, member)
		if err != nil {
			return nil, err
		}
		named := nodes
		switch {
		case FormOf(member) == Region:
			e.nodes[member] = nodes
			named = []string{member}
		case noderole.Of(member) != "":
			e.roles[member] = nodes
		}
		for _, place := range named {
			if !slices.Contains(places, place) {
				places = append(places, place)
			}
		}
	}
	return places, nil
}

// links returns the links between two resolved ends of a fault with a list.
func (e *expander) links(from, to []string) (links []Link, _ error) {
	if err := checkDisjoint(from, to); err != nil {
		return nil, err
	}
	sources, err := e.without(from, to)
	if err != nil {
		return nil, err
	}
	targets, err := e.without(to, from)
	if err != nil {
		return nil, err
	}
	if len(from) == 1 && len(to) == 1 { // as if there were no list, so that heal finds it by these two names
		return []Link{{from[0], to[0]}}, nil
	}

	for _, source := range sources {
		for _, target := range targets {
			links = append(links, Link{source, target})
		}
	}
	return links, nil
}

// without returns the places of an end that do not overlap each other or the other end. A Region absorbs its nodes at
// the same end, and is replaced by the rest of its nodes if the other end has any.
func (e *expander) without(end, other []string) (places []string, _ error) {
	for _, place := range end {
		nodes, isRegion := e.nodes[place]
		rest := slices.DeleteFunc(slices.Clone(nodes), func(node string) bool { return slices.Contains(other, node) })
		switch {
		case !isRegion && slices.Contains(end, layout.RegionOf(place)):
		case len(rest) == len(nodes):
			places = append(places, place)
		case len(rest) == 0:
			return nil, endsErrorf("the other end names every node of %s, so no rest is left: name fewer nodes", place)
		default:
			places = append(places, rest...)
		}
	}
	return places, nil
}

// CheckHeal rejects a role on which it depends which links a list has. After an election, such ends would still match
// some of the links that they matched before, and so heal only a part of the fault.
func CheckHeal(a, b string) error {
	for _, pair := range []Link{{a, b}, {b, a}} {
		end, other := pair[0], pair[1]
		for _, member := range Members(end) {
			region := layout.RegionOf(member)
			shapesRest := HasList(other) && slices.Contains(Members(other), region)
			if noderole.Of(member) != "" && (HasList(end) || shapesRest) {
				example := fmt.Sprintf("meridian heal %[1]s/1,%[1]s/2 %[1]s", region)
				return endsErrorf("heal cannot take %.100s with a list, because an election moves the role: "+
					"name the nodes that `meridian faults` shows, as in `%.100s`, "+
					"or run `meridian heal` to remove all faults", member, example)
			}
		}
	}
	return nil
}
