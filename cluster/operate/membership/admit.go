package membership

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/internal/faults/linkfault"
	"github.com/meridian-kms/meridian/internal/wake"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/layout"
)

// A stage is a node's progress in joining its Region's Raft group. It is derived from the Raft
// configuration and the node's status, and never stored.
type stage int

const (
	stageUnreachable stage = iota // no process responds with the node's ID
	stageNonMember                // running, but not in the Raft configuration
	stageNonvoter                 // catching up before promotion to voter
	stageMember                   // has its final Raft role: voter or read replica
	stageReady                    // also serves requests
)

func stageOf(n layout.Node, members []adminapi.Member, s adminapi.Status) stage {
	i := slices.IndexFunc(members, func(member adminapi.Member) bool { return member.ID == n.ID })
	switch {
	case s.ID != n.ID:
		return stageUnreachable
	case i < 0:
		return stageNonMember
	case !members[i].Voter && !n.ReadReplica:
		return stageNonvoter
	case !s.Ready:
		return stageMember
	}
	return stageReady
}

// needsLeader reports whether a change of the Raft configuration ends the stage.
func (s stage) needsLeader() bool { return s == stageNonMember || s == stageNonvoter }

// String returns a predicate for messages of the form "node NAME ...".
func (s stage) String() string {
	return [...]string{
		"does not respond", "is not a voter yet", "is not a voter yet", "is not ready yet", "is ready",
	}[s]
}

const (
	joinTimeout       = 5 * time.Minute        // for a new node to catch up with the leader
	pollInterval      = 100 * time.Millisecond // between status polls
	admissionInterval = 500 * time.Millisecond // between background checks for joining nodes
	progressInterval  = 5 * time.Second        // between log messages while a node is stuck
)

// admit starts a provisioned node if it is local, and polls until it is ready, while advance adds it to
// the Raft group and promotes it. Errors are retried, unless the request is rejected as invalid or the
// node exits. After a timeout, the error wraps client.ErrUnknown, because the node may still join.
func (m *Manager) admit(ctx context.Context, n layout.Node) error {
	if !n.Remote {
		if err := m.Cluster.StartNode(ctx, n.Name); err != nil {
			return err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, joinTimeout)
	defer cancel()
	lastStage := stageUnreachable // the latest stage that was observed
	lastSeen := time.Now()
	lastLog := time.Now()
	var reason error // why the latest attempt failed
	faultHint := func() string { return linkfault.Inside(m.Dir, layout.RegionOf(n.Name)).Hint() }
	stuck := func() error {
		return fmt.Errorf("%w: node %s %v (%v)%s",
			client.ErrUnknown, n.Name, lastStage, cmp.Or(reason, ctx.Err()), faultHint())
	}
	for {
		current, err := m.advance(ctx, n)
		if ctx.Err() == nil { // the error of an attempt that the timeout ended would hide the leader's reason
			reason = err
		}
		if current > stageUnreachable {
			lastStage = current
			lastSeen = time.Now()
		}
		var rejection *adminapi.ResponseError
		switch {
		case current == stageReady:
			return nil
		case errors.As(err, &rejection) && rejection.Status == http.StatusBadRequest:
			return err
		case !n.Remote && !m.node(n.Name).Alive():
			return fmt.Errorf("node %s exited while joining:\n%s", n.Name, m.node(n.Name).LogTail())
		case time.Since(lastSeen) > unresponsiveTimeout:
			return stuck()
		}
		if waitErr := wake.Sleep(ctx, pollInterval); waitErr != nil {
			return stuck()
		}
		if err != nil && time.Since(lastLog) > progressInterval {
			lastLog = time.Now()
			m.Logf("waiting: node %s %v (%v)%s", n.Name, lastStage, err, faultHint())
		}
	}
}

// advance asks the leader to add the node as a non-voter or promote it to voter, whichever is next.
// It returns the node's stage before that change.
func (m *Manager) advance(ctx context.Context, n layout.Node) (stage, error) {
	ctx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()
	at, leader, err := m.observe(ctx, n)
	if err != nil || !at.needsLeader() {
		return at, err
	}
	member := adminapi.Member{ID: n.ID, Addr: n.Internal, Voter: at == stageNonvoter}
	if err := leader.AddMember(ctx, member); err != nil {
		return at, err
	}
	if at == stageNonMember {
		m.Logf("node %s joined the Raft group and is catching up", n.Name)
	} else {
		m.Logf("node %s is now a voter", n.Name)
	}
	return at, nil
}

// observe returns a node's join stage and a client for its Region's leader.
func (m *Manager) observe(ctx context.Context, n layout.Node) (at stage, leader *adminapi.Client, err error) {
	s, err := m.client().NodeStatus(ctx, n.Name)
	if err != nil {
		return stageUnreachable, nil, err
	}
	leader, list, err := m.members(ctx, layout.RegionOf(n.Name))
	if err != nil {
		return stageNonMember, nil, err
	}
	at = stageOf(n, list, s)
	if at > stageUnreachable {
		err = m.removeDelivered(n)
	}
	return at, leader, err
}

// RunAdmission admits running nodes to their Raft groups until ctx is canceled. It covers remote
// nodes that joined, and nodes left by an interrupted command. It never starts a node, because an
// operator may have stopped it on purpose.
//
// load returns a Manager with the current cluster.json, and is called for each poll.
func RunAdmission(ctx context.Context, load func() *Manager) {
	admitted := map[string]bool{} // by node ID
	lastLog := time.Now()         // errors recur in every poll, so their logging is rate-limited
	for wake.Sleep(ctx, admissionInterval) == nil {
		m := load()
		for _, region := range m.Layout.Names() {
			// A Region that waits for remote machines can run on a temporary node, its stand-in. Remove that
			// once all of them have joined.
			err := m.removeStandIn(ctx, region)
			if err != nil && time.Since(lastLog) > progressInterval {
				lastLog = time.Now()
				m.Logf("%v", err)
			}
		}
		polled := m.Layout // tryAdvance may replace m.File with one that lacks a node
		for _, name := range polled.Nodes() {
			n, _ := polled.Node(name)
			if admitted[n.ID] {
				continue
			}
			// Take the node one step further: add it as a non-voter, or promote it once it has caught up.
			reached, err := m.tryAdvance(ctx, *n)
			admitted[n.ID] = reached >= stageMember // it has its final Raft role
			if err != nil && time.Since(lastLog) > progressInterval {
				lastLog = time.Now()
				m.Logf("node %s %v (%v)", name, reached, err)
			}
		}
	}
}

// tryAdvance is the non-blocking form of advance. It does nothing if the Region has no leader or
// another command holds the Region's lock.
func (m *Manager) tryAdvance(ctx context.Context, n layout.Node) (stage, error) {
	pollCtx, cancel := context.WithTimeout(ctx, adminTimeout)
	defer cancel()
	if at, _, err := m.observe(pollCtx, n); err != nil || !at.needsLeader() {
		return at, nil
	}
	unlock, err := m.tryLockRegion(layout.RegionOf(n.Name))
	if err != nil {
		return stageUnreachable, nil
	}
	defer unlock()
	if listed, ok := m.Layout.Node(n.Name); !ok || listed.ID != n.ID {
		return stageUnreachable, nil
	}
	return m.advance(ctx, n)
}
