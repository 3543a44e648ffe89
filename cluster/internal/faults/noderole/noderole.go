// Package noderole resolves a target such as us-east-1/follower to the nodes that have that role now.
//
// Commands, the control API, chaos schedules and scenarios all use [Resolve], so that a role means the same in each.
package noderole

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/cluster/internal/errkind"
)

// The roles, as they are written after "REGION/".
const (
	Leader   = "leader"
	Follower = "follower" // the running voter with the lowest number that does not lead
	Majority = "majority" // the leader and the first other voters, running or not: more than half of the voters
)

// All returns every role.
func All() []string { return []string{Leader, Follower, Majority} }

// Of returns the role that a target names, or "" if it names none.
func Of(target string) string {
	_, role, _ := strings.Cut(target, "/")
	if !slices.Contains(All(), role) {
		return ""
	}
	return role
}

// Facts describes a Region at one moment. It omits network faults, so that a follower keeps its role when isolated.
type Facts struct {
	Leader         string   // empty if there is none
	Nodes          []string // in order of their numbers
	ReadReplicas   []string // those of Nodes that do not vote
	IsRunningVoter func(node string) bool
}

// ErrNoLeader is wrapped by the error of [Resolve] for a Region without a leader.
var ErrNoLeader = errors.New("no leader")

// Resolve returns the nodes that have the role which target names, and adds them to the context's [Trace].
func Resolve(ctx context.Context, target string, f Facts) ([]string, error) {
	region, role, _ := strings.Cut(target, "/")
	f = firstFacts(ctx, region, f)
	if f.Leader == "" {
		return nil, errkind.Conflict.Errorf("%s currently has %w", region, ErrNoLeader)
	}
	others := slices.DeleteFunc(slices.Clone(f.Nodes), func(node string) bool { return node == f.Leader })

	nodes := []string{f.Leader}
	switch role {
	case Majority:
		others = slices.DeleteFunc(others, func(node string) bool { return slices.Contains(f.ReadReplicas, node) })
		voters := 1 + len(others)
		nodes = append(nodes, others[:voters/2]...)
	case Follower:
		if len(others) == 0 {
			return nil, errkind.Conflict.Errorf("%s has only one node, and so no follower: "+
				"use a cluster of three, as from `meridian up`", region)
		}
		i := slices.IndexFunc(others, f.IsRunningVoter)
		if i < 0 {
			return nil, errkind.Conflict.Errorf("%s has no follower: its leader is the only running voter", region)
		}
		nodes = []string{others[i]}
	}
	Record(ctx, target, nodes...)
	return nodes, nil
}

// CheckSingle rejects a role of several nodes, for a caller that takes only one.
func CheckSingle(target string) error {
	region, role, _ := strings.Cut(target, "/")
	if role != Majority {
		return nil
	}
	return fmt.Errorf("%s is several nodes: name one, such as %[2]s/leader or %[2]s/follower", target, region)
}

// CheckCommand rejects a list with commas as the target of a command that takes several nodes.
//
// It also rejects a follower or a majority as the target of a command that repairs a node. Its user means the
// node that had the role before it failed, and the role has since moved to a healthy one.
func CheckCommand(command string, targets ...string) error {
	takesSeveral := slices.Contains([]string{"kill", "stop", "start", "restart", "pause", "resume"}, command)
	for _, target := range targets {
		if takesSeveral && strings.Contains(target, ",") {
			return fmt.Errorf("%s takes no list with commas: separate the nodes with spaces", command)
		}
		region, role, _ := strings.Cut(target, "/")
		if role != Follower && role != Majority {
			continue
		}
		problem := fmt.Sprintf("%s cannot take %s, because a role moves on when its node is down", command, target)
		switch command {
		case "start", "resume":
			return fmt.Errorf("%s: write %s for all of its nodes, or name one, such as %[2]s/2", problem, region)
		case "remove", "replace":
			return fmt.Errorf("%s: name the node by its number, such as %s/2", problem, region)
		}
	}
	return nil
}
