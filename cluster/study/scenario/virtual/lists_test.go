package virtual

import (
	"testing"

	"github.com/meridian-kms/meridian/cluster/study/scenario/world"
)

// Link by link, node 1 would lose its majority first, and node 2 would lead until it lost its own.
func TestListCausesOneElection(t *testing.T) {
	w, err := New(Options{Seed: 1, Regions: []string{"us-east-1"}, Nodes: 5})
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()
	log := w.region("us-east-1").group.Node(4)
	before := log.Term()

	split := world.Fault{Kind: world.Partition, From: "us-east-1/leader,us-east-1/follower", To: "us-east-1"}
	if err := w.Fault(t.Context(), split); err != nil {
		t.Fatal(err)
	}
	if elections := log.Term() - before; elections != 1 {
		t.Errorf("the split caused %d elections, want 1", elections)
	}
	if err := w.Heal(t.Context(), split.To, split.From); err != nil {
		t.Fatal(err)
	}
	if len(w.faults) > 0 {
		t.Errorf("heal with the same roles left %+v", w.faults)
	}
}
