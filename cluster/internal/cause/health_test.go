package cause

import (
	"slices"
	"testing"

	"github.com/meridian-kms/meridian/cluster/internal/view"
)

func TestBusyRegionIsNotDown(t *testing.T) {
	for want, node := range map[string]view.NodeStatus{
		"us-east-1 does not respond now.": {Name: "us-east-1/1", State: view.Running, Unresponsive: true},
		"us-east-1 is down now.":          {Name: "us-east-1/1", State: view.Stopped},
	} {
		var h health
		h.addStatus(&view.Status{Regions: []view.RegionStatus{{Region: "us-east-1", Nodes: []view.NodeStatus{node}}}})
		if !slices.Equal(h.facts, []string{want}) {
			t.Errorf("the facts are %q, want %q", h.facts, want)
		}
		if got, want := h.isDown("us-east-1"), !node.Unresponsive; got != want {
			t.Errorf("with a node that is %s, isDown = %t, want %t", node.State, got, want)
		}
	}
}
