package node

import (
	"context"
	"errors"
	"slices"
	"testing"

	"github.com/meridian-kms/meridian/eventlog/raftlog"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/peer/forward"
)

// TestMinFeatureLevel checks that the result is the lowest level that any Raft member reports, or
// an error if a member does not report.
func TestMinFeatureLevel(t *testing.T) {
	voters := []raftlog.Member{member(1, true), member(2, true), member(3, true)}
	listener := append(slices.Clone(voters[:2]), raftlog.Member{ID: ids[3], Addr: addrs[2]})
	knows := func(second, third uint32) map[string]forward.MemberStatus {
		return map[string]forward.MemberStatus{addrs[1]: {ID: ids[1], Level: second}, addrs[2]: {ID: ids[2], Level: third}}
	}
	const local = keyengine.FeatureLevel
	for _, c := range []struct {
		what     string
		list     []raftlog.Member
		wantText map[string]forward.MemberStatus
		want     uint32
		fails    bool
	}{
		{what: "same level", list: voters, wantText: knows(local, local), want: local},
		{what: "others are newer", list: voters, wantText: knows(local+1, local+7), want: local},
		{what: "one predates feature levels", list: voters, wantText: knows(local+1, 0), want: 1},
		{what: "unreachable voter", list: voters, wantText: map[string]forward.MemberStatus{addrs[1]: {ID: ids[1], Level: local}}, fails: true},
		{what: "wrong server at an address", list: listener, wantText: knows(local, local), fails: true},
		{what: "unreachable non-voter", list: listener, wantText: map[string]forward.MemberStatus{addrs[1]: {ID: ids[1], Level: local}}, fails: true},
		{what: "alone", list: voters[:1], want: local},
	} {
		own := func() forward.MemberStatus { return forward.MemberStatus{ID: ids[0], Level: local} }
		m := &members{self: ids[0], log: &fakeLog{list: c.list}, localStatus: own, remoteStatus: func(_ context.Context, addr string) (forward.MemberStatus, error) {
			if s, ok := c.wantText[addr]; ok {
				return s, nil
			}
			return forward.MemberStatus{}, errors.New("no answer")
		}}
		got, err := m.minFeatureLevel(t.Context())
		if got != c.want || c.fails != (err != nil) {
			t.Errorf("%s: minFeatureLevel = %d, %v; want %d, and an error: %t", c.what, got, err, c.want, c.fails)
		}
	}
}

// The leader's cluster.json does not list the joining node yet, but that of the member that gave it a key ring does.
func TestShreddingWaitsForNodeThatOnlyAnotherMemberLists(t *testing.T) {
	status := forward.MemberStatus{ID: ids[1], ShreddedSeq: 7, Listed: ids[0] + " " + ids[1]}
	m := &members{
		self:         ids[0],
		log:          &fakeLog{list: []raftlog.Member{member(1, true), member(2, true)}},
		localStatus:  func() forward.MemberStatus { return forward.MemberStatus{ID: ids[0], ShreddedSeq: 7} },
		remoteStatus: func(context.Context, string) (forward.MemberStatus, error) { return status, nil },
		listed:       func() []layout.Node { return []layout.Node{{ID: ids[0]}, {ID: ids[1]}} },
	}
	if got, err := m.pendingShredders(t.Context(), 7); err != nil || len(got) > 0 {
		t.Errorf("the leader waits for %q, %v; want no node", got, err)
	}
	status.Listed += " " + ids[2]
	if got, err := m.pendingShredders(t.Context(), 7); err != nil || !slices.Equal(got, ids[2:3]) {
		t.Errorf("the leader waits for %q, %v; want the joining node", got, err)
	}
}
