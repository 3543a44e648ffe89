package faultspec

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/cluster/internal/faults/noderole"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/peer/fault"
)

// testRegions holds the nodes of each Region of the tests' cluster.
var testRegions = map[string][]string{
	"a": {"a/1", "a/2", "a/3", "a/4", "a/5"},
	"b": {"b/1", "b/2", "b/3"},
	"c": {"c/1"},
}

// resolverWith returns a Resolver for testRegions. leader chooses a Region's leader each time.
func resolverWith(leader func(nodes []string) string) Resolver {
	return func(ctx context.Context, target string) ([]string, error) {
		nodes := testRegions[layout.RegionOf(target)]
		switch {
		case nodes != nil && noderole.Of(target) != "":
			runs := func(string) bool { return true }
			return noderole.Resolve(ctx, target, noderole.Facts{Leader: leader(nodes), Nodes: nodes, IsRunningVoter: runs})
		case testRegions[target] != nil:
			return nodes, nil
		case slices.Contains(nodes, target):
			return []string{target}, nil
		}
		return nil, fmt.Errorf("unknown target %q", target)
	}
}

func lastLeads(nodes []string) string { return nodes[len(nodes)-1] }

func formatLinks(links []Link) string {
	var texts []string
	for _, l := range links {
		texts = append(texts, l[0]+">"+l[1])
	}
	return strings.Join(texts, " ")
}

func TestExpand(t *testing.T) {
	for ends, want := range map[Link]string{
		{"a", "b"}:        "a>b",
		{"a", "a"}:        "a>a",
		{"a/leader", "a"}: "a/5>a",
		{"a/1", "a/1"}:    "a/1>a/1",

		{"a/1,a/2", "a"}:             "a/1>a/3 a/1>a/4 a/1>a/5 a/2>a/3 a/2>a/4 a/2>a/5",
		{"b", "b/leader,b/follower"}: "b/2>b/3 b/2>b/1",
		{"b/majority", "b"}:          "b/3>b/2 b/1>b/2",
		{"a", "b,c"}:                 "a>b a>c",
		{"a/1 , a/2", "b"}:           "a/1>b a/2>b",
		{"b/1", "b,c"}:               "b/1>b/2 b/1>b/3 b/1>c",
		{"b/1,b/2,c", "b"}:           "b/1>b/3 b/2>b/3 c>b/3",
		{"b/1,b/2,b/1", "b"}:         "b/1>b/3 b/2>b/3",
		{"b/1,b,c/1", "a"}:           "b>a c/1>a",
		{"a/leader,a/5", "a"}:        "a/5>a",
	} {
		e, err := Expand(t.Context(), ends[0], ends[1], resolverWith(lastLeads))
		if got := formatLinks(e.Links); err != nil || got != want {
			t.Errorf("%q: got %q, %v; want %q", ends, got, err, want)
		}
	}
}

func TestExpandRejects(t *testing.T) {
	for ends, want := range map[Link]string{
		{"a/1,a/2", "a/2"}:                           "a/2 is at both ends",
		{"a/leader,a/1", "a/5"}:                      "a/5 is at both ends",
		{"a/majority", "a/follower"}:                 "a/1 is at both ends",
		{"a,b", "a"}:                                 "a is at both ends",
		{"b/1,b/2,b/3", "b"}:                         "no rest",
		{"c,a", "c/1"}:                               "no rest",
		{"c/majority", "c"}:                          "no rest",
		{"a/1,", "a"}:                                "empty member",
		{"a", "b, ,c"}:                               "empty member",
		{"a/follower,a/follower", "a"}:               "same node both times",
		{"a/1,a/6", "b"}:                             `unknown target "a/6"`,
		{"b", "a/1,d"}:                               `unknown target "d"`,
		{strings.Repeat("a/1,", 256) + "a/2", "a/3"}: "257 members",
	} {
		_, err := Expand(t.Context(), ends[0], ends[1], resolverWith(lastLeads))
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.40q: got %v, want %q", ends, err, want)
		}
	}
}

func TestExpandIgnoresAnElectionBetweenTwoRoles(t *testing.T) {
	term := 0
	elect := func(nodes []string) string {
		term++
		return nodes[term-1]
	}
	e, err := Expand(t.Context(), "b/leader,b/follower", "b", resolverWith(elect))
	if got, want := formatLinks(e.Links), "b/1>b/3 b/2>b/3"; err != nil || got != want {
		t.Errorf("got %q, %v; want %q", got, err, want)
	}
}

func TestCheckHeal(t *testing.T) {
	for ends, wantOK := range map[Link]bool{
		{"a/leader", "a"}:       true,
		{"a/1,a/2", "a"}:        true,
		{"a/leader", "b,c"}:     true, // it matches all of the links or none
		{"a/leader", "a,b"}:     false,
		{"a/1,a/leader", "a"}:   false,
		{"b", "a/follower,c"}:   false,
		{"a/majority", "b"}:     false,
		{"a,b", "a/follower"}:   false,
		{"a/1,a/2", "b/leader"}: true,
	} {
		if err := CheckHeal(ends[0], ends[1]); (err == nil) != wantOK {
			t.Errorf("%q: got %v, want success: %t", ends, err, wantOK)
		}
	}
}

func TestKeyIgnoresOrderAndRepetition(t *testing.T) {
	want := Key("a/1,a/leader", "a")
	if got := Key("a", "a/leader,a/1,a/1"); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	if got := Key("a/1", "a/leader,a"); got == want {
		t.Errorf("moving a member to the other end kept the key %q", got)
	}
}

func TestExpansionAddsAndFindsRules(t *testing.T) {
	e := Expansion{Links: []Link{{"a", "b"}, {"a", "c"}}}
	want := []fault.Rule{{Kind: fault.Drop, A: "a", B: "b"}, {Kind: fault.Drop, A: "a", B: "c"}}
	if got := e.Rules(fault.Rule{Kind: fault.Drop, A: "a", B: "b,c"}); !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
	for link, want := range map[Link]bool{{"a", "c"}: true, {"c", "a"}: true, {"b", "c"}: false} {
		if got := e.Joins(link[0], link[1]); got != want {
			t.Errorf("Joins%q = %t, want %t", link, got, want)
		}
	}
}

func TestReach(t *testing.T) {
	type reach struct{ inside, between bool }
	for ends, want := range map[Link]reach{
		{"a/1,a/2", "a"}: {inside: true},
		{"a", "b,c/1"}:   {between: true},
		{"b,a/1", "a"}:   {inside: true, between: true},
	} {
		var got reach
		got.inside, got.between = LinkScopes(ends[0], ends[1])
		if got != want {
			t.Errorf("%q: got %+v, want %+v", ends, got, want)
		}
	}
}

func TestValidateRuleAcceptsLists(t *testing.T) {
	if err := ValidateRule(fault.Rule{Kind: fault.Partition, A: "a/1,a/2", B: "a/3,a/4"}); err != nil {
		t.Error(err)
	}
}

func TestParseLists(t *testing.T) {
	for _, line := range []string{"heal", "isolate a/1", "flap a/1 a --count 1"} {
		if _, err := parseLine(line, Scenario); err != nil {
			t.Errorf("%s, which has no list: %v", line, err)
		}
	}
	if got, want := mustParse(t, `delay "a/1, a/2" a 2s`).String(), "delay a/1,a/2 a by 2s"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	for line, want := range map[string]string{
		"partition a/1, a/2 a":     "no space between members",
		"delay a/1 ,a/2 a 2s":      "no space between members",
		"heal a/1,a/2 a/1":         "at both ends",
		"flap a/1,a/2 a --count 1": "flap takes no list",
		"isolate a/1,a/2":          "isolate takes no list",
	} {
		if _, err := parseLine(line, Scenario); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", line, err, want)
		}
	}
}

// FuzzExpand checks that the links of a list cover each pair of nodes at opposite ends once, and no other pair.
func FuzzExpand(f *testing.F) {
	f.Add("a/leader,a/follower", "a")
	f.Add("a/1,b", "a,b/2,c")
	f.Add("a/majority,a/3,b/1", "a,a/4")
	f.Fuzz(func(t *testing.T, a, b string) {
		resolve := resolverWith(lastLeads)
		e, err := Expand(t.Context(), a, b, resolve)
		if err != nil || !HasList(a, b) {
			return
		}
		sideOf := map[string]int{}
		for _, form := range []Form{Region, Node | Majority} { // naming a node overrides naming its Region
			for side, end := range []string{a, b} {
				for _, member := range Members(end) {
					nodes, _ := resolve(t.Context(), member)
					for _, node := range nodes {
						if FormOf(member)&form != 0 {
							sideOf[node] = side + 1
						}
					}
				}
			}
		}

		covered := map[Link]int{}
		for _, l := range e.Links {
			sources, _ := resolve(t.Context(), l[0])
			targets, _ := resolve(t.Context(), l[1])
			for _, source := range sources {
				for _, target := range targets {
					covered[Link{source, target}]++
				}
			}
		}
		all := slices.Concat(testRegions["a"], testRegions["b"], testRegions["c"])
		for _, source := range all {
			for _, target := range all {
				want := 0
				if sideOf[source] == 1 && sideOf[target] == 2 {
					want = 1
				}
				if got := covered[Link{source, target}]; got != want && source != target {
					t.Errorf("%d of the links %q cover %s>%s, want %d", got, e.Links, source, target, want)
				}
			}
		}
	})
}

func TestCheckCovers(t *testing.T) {
	nodes := func(region string) []string {
		return map[string][]string{"one": {"one/1"}, "two": {"two/1", "two/2"}}[region]
	}
	for ends, covers := range map[Link]bool{
		{"one/1", "two"}: true, {"two/1", "two"}: true, {"two", "two"}: true,
		{"one/1", "one"}: false, {"one", "one"}: false, {"two/1", "two/1"}: false,
	} {
		if err := CheckCovers(ends[0], ends[1], nodes); (err == nil) != covers {
			t.Errorf("CheckCovers(%v) = %v", ends, err)
		}
	}
}

func TestMayHaveJoined(t *testing.T) {
	for link, want := range map[Link]bool{
		{"us-east-1/2", "eu-west-1"}: true, {"eu-west-1", "us-east-1/3"}: true,
		{"us-east-1", "eu-west-1"}: false, {"us-east-1/2", "us-east-1"}: false,
	} {
		if got := MayHaveJoined("us-east-1/leader", "eu-west-1", link[0], link[1]); got != want {
			t.Errorf("MayHaveJoined(%v) = %t, want %t", link, got, want)
		}
	}
}
