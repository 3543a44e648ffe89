package virtual

import (
	"testing"

	"github.com/meridian-kms/meridian/cluster/scenario/world"
)

func TestDuplicateQueuesPacketTwice(t *testing.T) {
	w, err := New(Options{Seed: 1, Regions: []string{"us-east-1", "eu-west-1"}, Nodes: 1})
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()
	duplicate := world.Fault{Kind: world.Duplicate, From: "us-east-1", To: "eu-west-1", P: 1}
	if err := w.Fault(t.Context(), duplicate); err != nil {
		t.Fatal(err)
	}
	before := len(w.inFlight)
	w.enqueue(packet{src: &simRegion{name: "us-east-1"}, dst: &simRegion{name: "eu-west-1"}})
	if added := len(w.inFlight) - before; added != 2 {
		t.Errorf("%d packets were queued, want 2", added)
	}
}
