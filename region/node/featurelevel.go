package node

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/meridian-kms/meridian/eventlog/raftlog"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/region/peer/forward"
)

// minFeatureLevel returns the lowest feature level among the Region's Raft members, including
// non-voters. It fails if any member is unreachable.
func (m *members) minFeatureLevel(ctx context.Context) (uint32, error) {
	list, err := m.log.Members(ctx)
	if err != nil {
		return 0, err
	}
	least := uint32(keyengine.FeatureLevel)
	for _, s := range m.fetchStatuses(ctx, list) {
		err = errors.Join(err, s.err)
		least = min(least, max(s.Level, 1))
	}
	if err != nil {
		return 0, err
	}
	return least, nil
}

// pendingShredders returns the names of the nodes that have not confirmed crypto-shredding up to
// log record seq. Such a node might still decrypt deleted key material from old files.
//
// That includes each node that any member's cluster.json lists but that is not a Raft member. A joining node
// has a copy of the key ring before it becomes a member, and a leaving node keeps its ring until just before
// it is unlisted. A ring is only copied from a node that lists the receiver. So if that node did not list it
// during the poll, the copy is made later, from a ring that has been shredded.
func (m *members) pendingShredders(ctx context.Context, seq uint64) (names []string, err error) {
	list, err := m.log.Members(ctx)
	if err != nil {
		return nil, err
	}
	listed := map[string]string{} // names by ID; the ID stands for a name that this node does not know yet
	for i, s := range m.fetchStatuses(ctx, list) {
		for id := range strings.FieldsSeq(s.Listed) {
			listed[id] = id
		}
		if s.err != nil || s.ShreddedSeq < seq {
			name := list[i].ID
			if node, ok := m.find(list[i].Addr); ok {
				name = node.Name
			}
			names = append(names, name)
		}
	}
	for _, node := range m.listed() {
		listed[node.ID] = node.Name
	}
	for _, member := range list {
		delete(listed, member.ID)
	}
	for _, name := range slices.Sorted(maps.Values(listed)) {
		if !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return names, nil
}

// statusResult is another Raft node's response to a status request, or the error from that request.
type statusResult struct {
	forward.MemberStatus
	err error
}

// fetchStatuses fetches the status of each Raft member concurrently. Results are in the order of
// list.
func (m *members) fetchStatuses(ctx context.Context, list []raftlog.Member) []statusResult {
	results := make([]statusResult, len(list))
	var wg sync.WaitGroup
	for i, member := range list {
		if member.ID == m.self {
			results[i].MemberStatus = m.localStatus()
			continue
		}
		wg.Go(func() {
			s, err := m.fetchStatus(ctx, member.Addr)
			switch {
			case err != nil:
				err = fmt.Errorf("get the status of Raft member %s: %w", member.ID, err)
			case s.ID != member.ID:
				err = fmt.Errorf("the server at %s has ID %s, expected Raft member %s", member.Addr, s.ID, member.ID)
			}
			results[i] = statusResult{s, err}
		})
	}
	wg.Wait()
	return results
}
