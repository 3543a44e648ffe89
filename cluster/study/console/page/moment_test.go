package page

import (
	"fmt"
	"math"
	"testing"

	"github.com/meridian-kms/meridian/cluster/internal/faults/faultlog"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/region/peer/fault"
)

func TestMoment(t *testing.T) {
	polled := func(at int64, state string, pending int) poll {
		s := view.Status{Regions: []view.RegionStatus{{Region: "a", Nodes: []view.NodeStatus{{Name: "a/1", State: state}}}}}
		if pending > 0 {
			s.PendingLinks = view.Lags{{From: "a", To: "b", PendingKeys: pending}}
		}
		return poll{at, at, mapStatus{Status: s}}
	}
	polls := []poll{
		polled(100, view.Running, 0),
		polled(200, view.Running, 1),
		polled(300, view.Running, 1),
		polled(400, view.Running, 0), // the kill is recorded, but not yet applied
		polled(500, view.Stopped, 0),
		polled(600, view.Stopped, 0),
	}
	history := []PastFault{
		{faultlog.Network(fault.Rule{Kind: fault.Partition, A: "a", B: "b"}), 150, 350},
		{faultlog.Node(faultlog.Stopped, "a/1", "killed"), 390, 550},
		{faultlog.Node(faultlog.Stopped, "a/1", "killed"), 560, math.MaxInt64},
	}
	for at, want := range map[int64]string{
		149: "running, 0 cut, pending unknown",
		150: "running, 1 cut, pending unknown",
		250: "running, 1 cut, 1 pending",
		350: "running, 0 cut, pending unknown",
		390: "stopped, 0 cut, pending unknown",
		450: "stopped, 0 cut, 0 pending",
		555: "unknown", // no poll saw the node run
	} {
		var m moment
		m.setStatusAndFaults(polls, history, at)
		got := "unknown"
		if s := m.Status; s != nil {
			pending := fmt.Sprint(len(s.PendingLinks), " pending")
			if m.PendingUnknown {
				pending = "pending unknown"
			}
			got = fmt.Sprintf("%s, %d cut, %s", s.Regions[0].Nodes[0].State, len(s.Faults), pending)
		}
		if got != want {
			t.Errorf("at %d: %s, want %s", at, got, want)
		}
	}
}
