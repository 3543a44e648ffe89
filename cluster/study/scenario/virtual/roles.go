package virtual

import (
	"context"
	"fmt"
	"strings"

	"github.com/meridian-kms/meridian/cluster/internal/faults/noderole"
	"github.com/meridian-kms/meridian/cluster/study/scenario/internal/caveat"
)

// Resolve returns the nodes that a Region, a node or a role such as REGION/follower means now.
func (be *Backend) Resolve(ctx context.Context, target string) ([]string, error) {
	region, _, _ := strings.Cut(target, "/")
	s := be.region(region)
	if s != nil && (noderole.Of(target) != "" || target == s.leaderName()) {
		s.reportElection(ctx)
	}
	if s != nil && noderole.Of(target) != "" {
		return noderole.Resolve(ctx, target, noderole.Facts{
			Leader:         s.leaderName(),
			Nodes:          be.Nodes(region),
			IsRunningVoter: func(name string) bool { return !be.nodesIn(name)[0].inactive() },
		})
	}

	var names []string
	for _, n := range be.nodesIn(target) {
		names = append(names, n.name)
	}
	if names == nil {
		return nil, fmt.Errorf("unknown Region or node %q", target)
	}
	return names, nil
}

// ConfirmedLeader returns the Region's leader, or "" if it has none. A simulated leader steps down as soon as it loses
// its majority. The term is always 0, because the simulation does not run Raft.
func (be *Backend) ConfirmedLeader(ctx context.Context, region string) (name string, term uint64) {
	s := be.region(region)
	if s == nil {
		return "", 0
	}
	if s.leader() == nil {
		for _, n := range s.nodes {
			if n.led && !n.down { // a real one would try to confirm its leadership
				be.waitUntil(n.realLostAt + stepDownTime)
			}
		}
		return "", 0
	}
	if caveat.From(ctx) == nil { // unlike a question, any other step waits for the leader
		s.awaitElection(electionTime)
	}
	return s.leaderName(), 0
}

// leaderName returns the name of the Region's leader, or "" if it has none.
func (s *simRegion) leaderName() string {
	if l := s.leader(); l != nil {
		return l.name
	}
	return ""
}

// resolvePlace replaces a role with the name of its node. It returns any other place, or a role that no single node
// has, unchanged.
func (be *Backend) resolvePlace(ctx context.Context, place string) string {
	if noderole.Of(place) == "" {
		return place
	}
	names, err := be.Resolve(ctx, place)
	if err != nil || len(names) > 1 {
		return place
	}
	return names[0]
}
