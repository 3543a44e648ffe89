package virtual

import (
	"context"
	"errors"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/peer/fault"
)

// Status returns the simulation's state in the format of `meridian status`. The simulation has no
// processes, so it invents process IDs: zero would mean not running.
func (be *Backend) Status(context.Context) (view.Status, error) {
	s := view.Status{
		ClusterID:          clusterID,
		ClockOffsetSeconds: be.offset / 1000, // from milliseconds
		SupervisorPID:      1,
		GatewayPID:         1,
		Faults:             []fault.Rule{},
		PendingLinks:       view.Lags{}, // the links between Regions that have keys to replicate
	}
	settings := be.settings.Current()
	s.LagProfile, s.SyncPaused = settings.Lag.Name, settings.Paused
	for _, f := range be.faults {
		s.Faults = append(s.Faults, f.rule())
	}
	for i, r := range be.regions {
		region := view.RegionStatus{Region: r.name, Life: 1} // no log is ever lost here
		leader := r.leader()
		if leader != nil {
			region.Leader = leader.name
			for _, link := range (relayNotifier{leader}).Lag() { // the replication backlog for each other Region
				if link.PendingKeys > 0 {
					s.PendingLinks = append(s.PendingLinks, link)
				}
			}
		}
		for _, n := range r.nodes {
			node := view.NodeStatus{
				Name:  n.name,
				PID:   10*(i+1) + n.index + 1, // 11, 12, ... in the first Region; 21, 22, ... in the second
				State: view.Running,
				Ready: n.following,
				Seq:   n.store.Seq(),
			}
			switch {
			case n.down:
				node.State, node.PID = view.Stopped, 0
			case n.paused:
				node.State = view.Paused
			}
			region.Nodes = append(region.Nodes, node)
		}
		s.Regions = append(s.Regions, region)
	}
	return s, nil
}

// Serves returns an error if the Region has no leader to serve requests. The returned latency is
// always zero, because simulated requests take no time.
func (be *Backend) Serves(_ context.Context, region string) (time.Duration, error) {
	if s := be.region(region); s == nil || s.leader() == nil {
		return 0, errors.New("no leader in Region " + region)
	}
	return 0, nil
}

// AllKeyStates returns the state of every key, including its aliases, in each Region that has a
// running leader. It also returns the names of the other Regions.
func (be *Backend) AllKeyStates() (all []adminapi.KeyState, unreachable []string) {
	for _, s := range be.regions {
		l := s.leader()
		if l == nil || l.inactive() {
			unreachable = append(unreachable, s.name)
			continue
		}
		all = append(all, l.keyStates()...)
	}
	return all, unreachable
}
