package scenario

import (
	"context"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/cluster/study/scenario/world"
)

// leaderBackend is a backend that reports the roles of its nodes.
type leaderBackend interface {
	// Resolve returns the nodes that a node's name or a role means now.
	Resolve(ctx context.Context, target string) ([]string, error)
	// ConfirmedLeader returns the leader that a majority confirms now, or "". The term is 0 if the backend has none.
	ConfirmedLeader(ctx context.Context, region string) (name string, term uint64)
}

func (r *runner) leaderBackend() (leaderBackend, error) {
	backend, ok := r.backend.(leaderBackend)
	if !ok {
		return nil, fmt.Errorf("%w report which node leads", world.ErrUnsupported)
	}
	return backend, nil
}

// awaitLeader waits until a majority confirms a leader of the Region.
func (r *runner) awaitLeader(ctx context.Context, backend leaderBackend, region string) error {
	deadline := r.backend.Now() + defaultWaitTimeout
	for r.backend.Now() < deadline {
		if leader, _ := backend.ConfirmedLeader(ctx, region); leader != "" {
			return nil
		}
		if err := r.runInterval(ctx); err != nil {
			return err
		}
	}
	return &mismatchError{want: "a leader within " + defaultWaitTimeout.String(), got: describeLeader(region, "", 0)}
}

// leaderCondition tests whether a majority confirms a node as its Region's leader.
type leaderCondition struct {
	place      string
	wantLeader bool
}

// isAboutLeader reports whether a condition ends with a role or a saved node, as a question about the leader does.
func (p *parser) isAboutLeader(words []string) bool {
	last := words[len(words)-1]
	role := strings.ToLower(path.Base(last))
	return p.nodeRegions[last] != "" || slices.Contains([]string{"leader", "leads", "follower", "candidate"}, role)
}

// parseLeaderCondition parses "NODE is [not] [the] leader".
func (p *parser) parseLeaderCondition(words []string) (condition, error) {
	rest := strings.Join(words[1:], " ")
	leads := rest == "is leader" || rest == "is the leader"
	doesNotLead := rest == "is not leader" || rest == "is not the leader"
	if words[0] == "who" || (!leads && !doesNotLead) {
		return nil, fmt.Errorf("usage: NODE is leader, or NODE is not leader; "+
			"to ask or wait for any leader, write `%s/leader is leader`", p.exampleRegion())
	}
	return leaderCondition{place: words[0], wantLeader: leads}, p.checkNode(words[0])
}

func (c leaderCondition) holds(ctx context.Context, r *runner) (bool, string, error) {
	backend, err := r.leaderBackend()
	if err != nil {
		return false, "", err
	}
	region, _, _ := strings.Cut(c.place, "/")
	leader, term := backend.ConfirmedLeader(ctx, region)
	nodes, _ := backend.Resolve(ctx, r.expand(c.place)) // a role that no node has does not lead
	return slices.Contains(nodes, leader) == c.wantLeader, describeLeader(region, leader, term), ctx.Err()
}

func describeLeader(region, leader string, term uint64) string {
	switch {
	case leader == "":
		return region + " has no leader that a majority confirms"
	case term == 0:
		return "the leader is " + leader
	}
	return fmt.Sprintf("the leader is %s, in term %d", leader, term)
}
