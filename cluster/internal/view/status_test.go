package view

import (
	"strings"
	"testing"
)

// TestStatusShowsLifeAfterRecovery checks that a recovered Region's life is shown,
// with or without a leader.
func TestStatusShowsLifeAfterRecovery(t *testing.T) {
	node := NodeStatus{Name: "us-east-1/1", State: Running}
	for _, c := range []struct {
		region RegionStatus
		want   []string
	}{
		{RegionStatus{Region: "us-east-1", Nodes: []NodeStatus{node}, Life: 2}, []string{"us-east-1", "no", "leader", "life", "2"}},
		{RegionStatus{Region: "us-east-1", Nodes: []NodeStatus{node}, Life: 2, Leader: node.Name, Term: 7}, []string{"us-east-1", "up", "term", "7,", "life", "2"}},
	} {
		s := Status{Regions: []RegionStatus{c.region}}
		if line := strings.Split(s.Text(), "\n")[3]; strings.Join(strings.Fields(line), " ") != strings.Join(c.want, " ") {
			t.Errorf("%q, want %q", line, c.want)
		}
	}
}

// TestSealedNodeHasNoIdentityFileYet checks that a sealed node, which has not loaded the identity file,
// does not seem to disagree with the other nodes about it.
func TestSealedNodeHasNoIdentityFileYet(t *testing.T) {
	s := Status{Regions: []RegionStatus{{Region: "us-east-1", Nodes: []NodeStatus{
		{Name: "us-east-1/1", State: Running, Role: "leader", Identity: "0123456789abcdef"},
		{Name: "us-east-1/2", State: Running, Role: Sealed, Sealed: "no passphrase"},
	}}}}
	if got := strings.Join(s.identities(), "\n"); got != "file 0123456789ab" {
		t.Errorf("got %q, want only the file", got)
	}
}
