package node

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/eventlog/raftlog"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/peer/forward"
)

// IDs and addresses of a Region's nodes. The fourth ID replaces the third at the same address.
var (
	ids   = []string{"00000000-0000-4000-8000-000000000001", "00000000-0000-4000-8000-000000000002", "00000000-0000-4000-8000-000000000003", "00000000-0000-4000-8000-000000000004"}
	addrs = []string{"127.0.0.1:1", "127.0.0.1:2", "127.0.0.1:3"}
)

// fakeLog is a memberLog that stores only the Raft configuration.
type fakeLog struct {
	list        []raftlog.Member
	follower    bool
	err         error // returned by Add, Remove and Transfer
	transferred bool  // Transfer was called
}

func (l *fakeLog) Barrier(context.Context) error { return nil }

func (l *fakeLog) Members(context.Context) ([]raftlog.Member, error) {
	return slices.Clone(l.list), nil
}

func (l *fakeLog) Leadership() eventlog.Leadership { return eventlog.Leadership{Leader: !l.follower} }

func (l *fakeLog) Status() raftlog.Status { return raftlog.Status{Last: 1000} }

func (l *fakeLog) Add(_ context.Context, m raftlog.Member) error {
	l.drop(m.ID)
	l.list = append(l.list, m)
	return l.err
}

func (l *fakeLog) Remove(_ context.Context, id string) error {
	l.drop(id)
	return l.err
}

func (l *fakeLog) Transfer(context.Context) error {
	l.transferred = true
	return l.err
}

// noLeases is a lease manager that never delays a membership change.
type noLeases struct{}

func (noLeases) AwaitSafeChange(context.Context) error              { return nil }
func (noLeases) DrainLease(context.Context, string) (func(), error) { return func() {}, nil }

func (l *fakeLog) drop(id string) {
	l.list = slices.DeleteFunc(l.list, func(m raftlog.Member) bool { return m.ID == id })
}

func member(i int, voter bool) raftlog.Member {
	return raftlog.Member{ID: ids[i-1], Addr: addrs[min(i, 3)-1], Voter: voter}
}

// nodeAt returns an address lookup for three nodes. If replica is set, the third is a read replica.
func nodeAt(replica bool) func(string) (layout.Node, bool) {
	return func(addr string) (layout.Node, bool) {
		i := slices.Index(addrs, addr)
		return layout.Node{Name: layout.NodeName("us-east-1", i+1), ReadReplica: replica && i == 2}, i >= 0
	}
}

// TestMembershipChanges checks which membership changes the leader, node 1, accepts, and the errors
// for the rest.
func TestMembershipChanges(t *testing.T) {
	three := []raftlog.Member{member(1, true), member(2, true), member(3, true)}
	two := three[:2]
	waiting := append(slices.Clone(two), member(4, false))
	all := map[string]forward.MemberStatus{addrs[1]: {ID: ids[1], Last: 1000}, addrs[2]: {ID: ids[3], Last: 950}}
	with := func(s forward.MemberStatus) map[string]forward.MemberStatus {
		return map[string]forward.MemberStatus{addrs[1]: {ID: ids[1], Last: 1000}, addrs[2]: s}
	}
	add := func(m raftlog.Member) func(*members) error {
		return func(other *members) error { return other.add(t.Context(), m) }
	}
	remove := func(i int) func(*members) error {
		return func(m *members) error { return m.remove(t.Context(), ids[i-1]) }
	}
	for _, c := range []struct {
		what         string
		list         []raftlog.Member
		alive        map[string]forward.MemberStatus
		do           func(*members) error
		want         []raftlog.Member // nil means unchanged
		status       int
		wantText     string
		follower     bool
		replica      bool // the third node is a read replica
		wantTransfer bool // a leadership transfer is expected
		err          error
	}{
		{what: "remove a dead voter", list: three, alive: all, do: remove(3), want: two},
		{what: "removing the leader transfers leadership", list: three, alive: with(forward.MemberStatus{ID: ids[2]}), do: remove(1), status: 503, wantText: "transferred its leadership", wantTransfer: true},
		{what: "leadership transfer fails", list: three, alive: with(forward.MemberStatus{ID: ids[2]}), do: remove(1), status: 503, wantText: "leadership transfer failed", wantTransfer: true, err: errors.New("no follower has caught up")},
		{what: "remove the leader without quorum", list: three, do: remove(1), status: 409, wantText: "2 voters would remain, with only 0 reachable"},
		{what: "remove a non-member", list: two, alive: all, do: remove(3)},
		{what: "remove a non-voter without quorum", list: waiting, do: remove(4), want: two},
		{what: "remove a voter without quorum", list: three, do: remove(3), status: 409, wantText: "only 1 reachable"},
		{what: "wrong server at a voter's address", list: three, alive: all, do: remove(2), status: 409, wantText: "only 1 reachable"},
		{what: "remove the last voter", list: three[:1], do: remove(1), status: 409, wantText: "0 voters"},
		{what: "add a non-voter", list: two, do: add(member(4, false)), want: waiting},
		{what: "add a non-voter twice", list: waiting, do: add(member(4, false))},
		{what: "address in use", list: three, do: add(member(4, false)), status: 409, wantText: "remove that member first"},
		{what: "add directly as a voter", list: two, alive: all, do: add(member(4, true)), status: 409, wantText: "as a non-voter"},
		{what: "promote a non-voter", list: waiting, alive: all, do: add(member(4, true)), want: append(slices.Clone(two), member(4, true))},
		{what: "promote a voter", list: three, do: add(member(3, true))},
		{what: "demote a voter", list: three, do: add(member(3, false)), status: 400, wantText: "cannot be demoted"},
		{what: "change an address", list: waiting, do: add(raftlog.Member{ID: ids[3], Addr: addrs[0]}), status: 400, wantText: "cannot be changed"},
		{what: "promote an unreachable node", list: waiting, do: add(member(4, true)), status: 409, wantText: "is unreachable"},
		{what: "promote a lagging node", list: waiting, alive: with(forward.MemberStatus{ID: ids[3], Last: 899}), do: add(member(4, true)), status: 409, wantText: "101 log entries behind"},
		{what: "promote at the lag limit", list: waiting, alive: with(forward.MemberStatus{ID: ids[3], Last: 900}), do: add(member(4, true)), want: append(slices.Clone(two), member(4, true))},
		{what: "promote a node that is still joining", list: waiting, alive: with(forward.MemberStatus{ID: ids[3], Last: 1000, Joining: true}), do: add(member(4, true)), status: 409, wantText: "has not finished joining"},
		{what: "promote while the replaced node still runs", list: waiting, alive: with(forward.MemberStatus{ID: ids[2], Last: 1000}), do: add(member(4, true)), status: 409, wantText: "has ID " + ids[2]},
		{what: "no UUID", list: two, do: add(raftlog.Member{ID: "n4", Addr: addrs[2]}), status: 400, wantText: "UUID"},
		{what: "unknown address", list: two, do: add(raftlog.Member{ID: ids[3], Addr: "192.0.2.1:80"}), status: 400, wantText: "not the internal address"},
		{what: "promote a read replica", list: waiting, alive: all, replica: true, do: add(member(4, true)), status: 400, wantText: "us-east-1/3 is a read replica"},
		{what: "add a read replica", list: two, replica: true, do: add(member(4, false)), want: waiting},
		{what: "not the leader", list: two, do: add(member(4, false)), follower: true, status: 503, wantText: "is not the leader"},
		{what: "leadership lost", list: three, alive: all, do: remove(3), want: two, err: eventlog.ErrNotLeader, status: 503},
		{what: "deadline exceeded", list: three, alive: all, do: remove(3), want: two, err: context.DeadlineExceeded, status: 500},
	} {
		t.Run(c.what, func(t *testing.T) {
			log := &fakeLog{list: slices.Clone(c.list), follower: c.follower, err: c.err}
			m := &members{self: ids[0], find: nodeAt(c.replica), log: log, leases: noLeases{}, remoteStatus: func(_ context.Context, addr string) (forward.MemberStatus, error) {
				s, ok := c.alive[addr]
				if !ok {
					return s, errors.New("connection refused")
				}
				return s, nil
			}}
			err := c.do(m)
			status := 0
			if err != nil {
				status = statusOf(err)
			}
			if status != c.status || err != nil && !strings.Contains(err.Error(), c.wantText) {
				t.Errorf("got status %d, %v; want %d, %q", status, err, c.status, c.wantText)
			}
			want := c.want
			if want == nil {
				want = c.list
			}
			if !slices.Equal(log.list, want) {
				t.Errorf("members are %+v, want %+v", log.list, want)
			}
			if log.transferred != c.wantTransfer {
				t.Errorf("leadership transferred: %t", log.transferred)
			}
		})
	}
}

// TestOneChangeAtATime checks that a concurrent membership change is rejected as retryable and has
// no effect.
func TestOneChangeAtATime(t *testing.T) {
	log := &fakeLog{list: []raftlog.Member{member(1, true), member(2, true), member(3, true)}}
	var c *members
	var second error
	c = &members{self: ids[0], find: nodeAt(false), log: log, leases: noLeases{}, remoteStatus: func(_ context.Context, addr string) (forward.MemberStatus, error) {
		second = c.remove(t.Context(), ids[1]) // runs during the first change's quorum check
		return forward.MemberStatus{ID: ids[slices.Index(addrs, addr)]}, nil
	}}
	if err := c.remove(t.Context(), ids[2]); err != nil {
		t.Fatal(err)
	}
	if second == nil || statusOf(second) != http.StatusServiceUnavailable || !strings.Contains(second.Error(), "in progress") {
		t.Errorf("the second change: %v", second)
	}
	if len(log.list) != 2 {
		t.Errorf("members are %+v", log.list)
	}
}
