package node

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/google/uuid"

	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/eventlog/raftlog"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/peer/forward"
)

const (
	// maxPromotionLag is the number of Raft entries by which a non-voter may trail and still be
	// promoted.
	maxPromotionLag = 100
	// statusTimeout limits a status request to another node. A slower node is treated as down.
	statusTimeout = time.Second
	// changeTimeout limits one Raft membership change.
	changeTimeout = 10 * time.Second
)

// memberLog is the subset of raftlog.Log that membership changes use.
type memberLog interface {
	Barrier(ctx context.Context) error
	Members(ctx context.Context) ([]raftlog.Member, error)
	Add(ctx context.Context, m raftlog.Member) error
	Remove(ctx context.Context, id string) error
	Transfer(ctx context.Context) error
	Leadership() eventlog.Leadership
	Status() raftlog.Status
}

// members changes the Region's Raft membership on the leader. It allows one change at a time and
// rejects a change that would leave no reachable quorum.
type members struct {
	self         string // this node's ID
	log          memberLog
	remoteStatus func(ctx context.Context, addr string) (forward.MemberStatus, error)
	localStatus  func() forward.MemberStatus
	// find looks up an internal address in cluster.json. Only nodes listed in that file may join.
	find func(addr string) (layout.Node, bool)
	// listed returns the Region's nodes in cluster.json.
	listed func() []layout.Node
	mu     sync.Mutex // held during a membership change
	// leases delays a membership change until outstanding read leases make it safe.
	leases interface {
		AwaitSafeChange(ctx context.Context) error
		DrainLease(ctx context.Context, id string) (stay func(), err error)
	}
}

// changeError is a rejected membership change. Its HTTP status tells the client whether to retry.
type changeError struct {
	status int
	reason string
}

// Error implements error.
func (e changeError) Error() string { return e.reason }

func rejectf(status int, format string, args ...any) error {
	return changeError{status, fmt.Sprintf(format, args...)}
}

// begin takes the membership lock and returns the latest Raft configuration, which may be
// uncommitted. The caller must call unlock.
func (m *members) begin(ctx context.Context) (list []raftlog.Member, unlock func(), err error) {
	if !m.log.Leadership().Leader {
		return nil, nil, rejectf(http.StatusServiceUnavailable, "this node is not the leader of its Region")
	}
	if !m.mu.TryLock() {
		return nil, nil, rejectf(http.StatusServiceUnavailable, "another membership change is in progress; retry later")
	}
	list, err = m.log.Members(ctx)
	if err != nil {
		m.mu.Unlock()
		return nil, nil, err
	}
	return list, m.mu.Unlock, nil
}

// awaitCommitted returns nil once list, from begin, is the committed configuration. An earlier change may have
// timed out, and a later leader could still overwrite it.
func (m *members) awaitCommitted(ctx context.Context, list []raftlog.Member) error {
	if err := m.log.Barrier(ctx); err != nil {
		return err
	}
	committed, err := m.log.Members(ctx)
	if err == nil && !slices.Equal(committed, list) {
		return rejectf(http.StatusServiceUnavailable, "the Raft configuration has just changed; retry")
	}
	return err
}

// awaitSteady waits until list may change. Read leases stay safe only across one membership change, so those
// from before the previous change must have ended.
func (m *members) awaitSteady(ctx context.Context, list []raftlog.Member) error {
	if err := m.awaitCommitted(ctx, list); err != nil {
		return err
	}
	return m.leases.AwaitSafeChange(ctx)
}

// add adds a server as a non-voter, or promotes an existing non-voter. It is idempotent.
func (m *members) add(ctx context.Context, next raftlog.Member) error {
	ctx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()
	if err := m.check(next); err != nil {
		return err
	}
	list, unlock, err := m.begin(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	if i := slices.IndexFunc(list, func(old raftlog.Member) bool { return old.ID == next.ID }); i >= 0 {
		return m.update(ctx, list, list[i], next)
	}
	if next.Voter {
		return rejectf(http.StatusConflict,
			"%s is not a member; add it as a non-voter and let it catch up first", next.ID)
	}
	for _, old := range list {
		if old.Addr == next.Addr {
			return rejectf(http.StatusConflict,
				"address %s is in use by member %s; remove that member first", next.Addr, old.ID)
		}
	}
	if err := m.awaitSteady(ctx, list); err != nil {
		return err
	}
	return m.log.Add(ctx, next)
}

// update is add for a server that is already a member. The only possible change is a promotion.
func (m *members) update(ctx context.Context, list []raftlog.Member, old, next raftlog.Member) error {
	switch {
	case old.Addr != next.Addr:
		return rejectf(http.StatusBadRequest, "member %s has address %s, which cannot be changed", next.ID, old.Addr)
	case old.Voter == next.Voter:
		return nil
	case !next.Voter:
		return rejectf(http.StatusBadRequest,
			"member %s is a voter and cannot be demoted; remove it and add a node with a new ID", next.ID)
	}
	return m.promote(ctx, list, next)
}

// check rejects a server with an invalid ID or unknown address, and a read replica that would vote.
func (m *members) check(next raftlog.Member) error {
	if _, err := uuid.Parse(next.ID); err != nil || len(next.ID) != len(uuid.UUID{}.String()) {
		return rejectf(http.StatusBadRequest, "invalid member ID %.64q: must be a UUID", next.ID)
	}
	node, ok := m.find(next.Addr)
	switch {
	case !ok:
		return rejectf(http.StatusBadRequest, "%.64q is not the internal address of a node of this Region", next.Addr)
	case node.ReadReplica && next.Voter:
		return rejectf(http.StatusBadRequest, "node %s is a read replica and cannot be a voter", node.Name)
	}
	return nil
}

// promote makes a non-voter a voter. Commits will rely on its acknowledgements, so the node must
// have caught up and recorded in node.json that it has joined.
func (m *members) promote(ctx context.Context, list []raftlog.Member, next raftlog.Member) error {
	s, err := m.fetchStatus(ctx, next.Addr)
	if err != nil {
		return rejectf(http.StatusConflict, "member %s is unreachable: %v", next.ID, err)
	}
	last := m.log.Status().Last
	switch {
	case s.ID != next.ID:
		return rejectf(http.StatusConflict, "the server at %s has ID %s, expected %s", next.Addr, s.ID, next.ID)
	case s.Joining:
		return rejectf(http.StatusConflict, "member %s has not finished joining; retry later", next.ID)
	case s.Last+maxPromotionLag < last:
		return rejectf(http.StatusConflict,
			"member %s is %d log entries behind; retry when it has caught up", next.ID, last-s.Last)
	}
	if err := m.checkQuorum(ctx, append(voters(list, next.ID), next)); err != nil {
		return err
	}
	if err := m.awaitSteady(ctx, list); err != nil {
		return err
	}
	return m.log.Add(ctx, next)
}

// remove removes a server from the Raft configuration, if present. Asked to remove itself, the
// leader transfers leadership and returns an error, so that the client retries on the new leader.
func (m *members) remove(ctx context.Context, id string) error {
	ctx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()
	list, unlock, err := m.begin(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	i := slices.IndexFunc(list, func(old raftlog.Member) bool { return old.ID == id })
	if i < 0 {
		return m.awaitCommitted(ctx, list)
	}
	if list[i].Voter {
		remaining := voters(list, id) // all except id
		if err := m.checkQuorum(ctx, remaining); err != nil {
			return err
		}
	}
	if id == m.self {
		if err := m.log.Transfer(ctx); err != nil {
			return rejectf(http.StatusServiceUnavailable,
				"cannot remove the leader yet: leadership transfer failed: %v", err)
		}
		return rejectf(http.StatusServiceUnavailable, "this node transferred its leadership; retry on the new leader")
	}
	if err := m.awaitSteady(ctx, list); err != nil {
		return err
	}
	// A removed node receives no more writes, so stop granting it leases and wait until its current one ends.
	resumeLeases, err := m.leases.DrainLease(ctx, id)
	if err != nil {
		return err
	}
	if err := m.log.Remove(ctx, id); err != nil {
		resumeLeases()
		return err
	}
	return nil
}

// voters returns the voters in list, excluding the one with the ID except.
func voters(list []raftlog.Member, except string) (v []raftlog.Member) {
	for _, m := range list {
		if m.Voter && m.ID != except {
			v = append(v, m)
		}
	}
	return v
}

// checkQuorum returns an error unless a majority of voters is reachable. A configuration without a
// quorum could commit nothing, not even a change that repairs it.
func (m *members) checkQuorum(ctx context.Context, voters []raftlog.Member) error {
	var alive atomic.Int64
	var wg sync.WaitGroup
	for _, v := range voters {
		if v.ID == m.self {
			alive.Add(1)
			continue
		}
		wg.Go(func() {
			if s, err := m.fetchStatus(ctx, v.Addr); err == nil && s.ID == v.ID {
				alive.Add(1)
			}
		})
	}
	wg.Wait()
	if n := int(alive.Load()); n < len(voters)/2+1 {
		return rejectf(http.StatusConflict,
			"the change would leave no majority: %d voters would remain, with only %d reachable", len(voters), n)
	}
	return nil
}

func (m *members) fetchStatus(ctx context.Context, addr string) (forward.MemberStatus, error) {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	return m.remoteStatus(ctx, addr)
}

// statusOf returns the HTTP status for a membership change that failed or has an unknown outcome.
func statusOf(err error) int {
	var rejected changeError
	switch {
	case errors.As(err, &rejected):
		return rejected.status
	case errors.Is(err, eventlog.ErrNotLeader):
		return http.StatusServiceUnavailable
	}
	return http.StatusInternalServerError
}
