package node

import (
	"slices"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/region/layout"
)

// TestCheckLayout checks that a node accepts changes to the node list, but not a cluster.json that
// describes another cluster or has replaced this node.
func TestCheckLayout(t *testing.T) {
	east := func(ids ...string) layout.Region {
		r := layout.Region{Name: "us-east-1"}
		for i, id := range ids {
			r.Nodes = append(r.Nodes, layout.Node{Name: layout.NodeName(r.Name, i+1), ID: id})
		}
		return r
	}
	started := layout.Cluster{ID: "c", Regions: []layout.Region{east("a", "b"), {Name: "eu-west-1"}}}
	c := &Config{Cluster: started, Node: started.Regions[0].Nodes[1]}
	for _, try := range []struct {
		what     string
		next     layout.Cluster
		wantText string // expected error text; empty if the layout is accepted
	}{
		{"the same", started, ""},
		{"node added", layout.Cluster{ID: "c", Regions: []layout.Region{east("a", "b", "d"), {Name: "eu-west-1"}}}, ""},
		{"other node replaced", layout.Cluster{ID: "c", Regions: []layout.Region{east("e", "b"), {Name: "eu-west-1"}}}, ""},
		{"this one was replaced", layout.Cluster{ID: "c", Regions: []layout.Region{east("a", "e"), {Name: "eu-west-1"}}}, "no longer lists this node (b)"},
		{"this one was removed", layout.Cluster{ID: "c", Regions: []layout.Region{east("a"), {Name: "eu-west-1"}}}, "no longer lists this node (b)"},
		{"another cluster", layout.Cluster{ID: "d", Regions: started.Regions}, "another cluster"},
		{"Region added", layout.Cluster{ID: "c", Regions: append(slices.Clone(started.Regions), layout.Region{Name: "mars-1"})}, "other Regions"},
	} {
		err := checkLayout(&try.next, c)
		if (err == nil) != (try.wantText == "") || err != nil && !strings.Contains(err.Error(), try.wantText) {
			t.Errorf("%s: %v, want %q", try.what, err, try.wantText)
		}
	}
}

// TestNeighbours checks that a read replica is listed among the other nodes but not among the
// voters.
func TestNeighbours(t *testing.T) {
	r := &layout.Region{Name: "us-east-1", Nodes: []layout.Node{
		{Name: "us-east-1/1", Internal: "one"}, {Name: "us-east-1/3", Internal: "three"}, {Name: "us-east-1/4", Internal: "four", ReadReplica: true},
	}}
	for _, want := range []struct {
		self           string
		others, voters []string
	}{
		{"us-east-1/1", []string{"three", "four"}, []string{"three"}},
		{"us-east-1/4", []string{"one", "three"}, []string{"one", "three"}},
	} {
		got := neighbours(r, want.self)
		if got.Voters != 2 || !slices.Equal(got.Others, want.others) || !slices.Equal(got.OtherVoters, want.voters) {
			t.Errorf("neighbours of %s: %+v", want.self, got)
		}
	}
}
