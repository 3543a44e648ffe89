package raftlog

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/meridian-kms/meridian/eventlog"
)

// Members returns this node's latest Raft configuration, which may include uncommitted changes.
func (l *Log) Members(context.Context) ([]Member, error) {
	if l.ctx.Err() != nil {
		return nil, fmt.Errorf("members: %w", eventlog.ErrClosed)
	}
	members, _ := l.Committed()
	return members, nil
}

// Committed returns the latest Raft configuration and reports whether it is known to be committed.
// If it is, a leader can use it without a quorum round trip.
func (l *Log) Committed() (members []Member, known bool) {
	latest := membersOf(l.raft.GetConfiguration().Configuration()) // this future completes immediately
	applied := l.appliedMembers.Load()
	committed := applied != nil && slices.Equal(latest, *applied)
	return l.resolveAddrs(latest), committed
}

// AddrOf returns the current address of the member with the given ID, or "" if there is none.
func (l *Log) AddrOf(id string) string {
	members, _ := l.Committed()
	for _, m := range members {
		if m.ID == id {
			return m.Addr
		}
	}
	return ""
}

// voters returns the voters of the latest Raft configuration, with their stored addresses.
func (l *Log) voters() []Member {
	latest := membersOf(l.raft.GetConfiguration().Configuration())
	return slices.DeleteFunc(latest, func(m Member) bool { return !m.Voter })
}

// resolveAddrs updates members in place with their current addresses.
func (l *Log) resolveAddrs(members []Member) []Member {
	for i, m := range members {
		members[i].Addr = string(l.cfg.Resolver.resolve(raft.ServerID(m.ID), raft.ServerAddress(m.Addr)))
	}
	return members
}

// membersOf converts a raft.Configuration to a list of members.
func membersOf(c raft.Configuration) (members []Member) {
	for _, s := range c.Servers {
		members = append(members, Member{ID: string(s.ID), Addr: string(s.Address), Voter: s.Suffrage == raft.Voter})
	}
	return members
}

// Add adds a server to the Raft group, or changes its address or promotes it to voter. It must be
// called on the leader. Add a new server as a non-voter and promote it after it catches up, or it
// will count toward the quorum before it can contribute.
func (l *Log) Add(ctx context.Context, m Member) error {
	id, addr := raft.ServerID(m.ID), raft.ServerAddress(m.Addr)
	err := l.await(ctx, func() raft.Future {
		if m.Voter {
			return l.raft.AddVoter(id, addr, 0, enqueueTimeout)
		}
		return l.raft.AddNonvoter(id, addr, 0, enqueueTimeout)
	})
	if err != nil {
		return fmt.Errorf("add member %s: %w", m.ID, leaderError(err))
	}
	return nil
}

// Remove removes a server from the Raft group. It must be called on the leader. The server's ID
// must never be reused.
func (l *Log) Remove(ctx context.Context, id string) error {
	err := l.await(ctx, func() raft.Future { return l.raft.RemoveServer(raft.ServerID(id), 0, enqueueTimeout) })
	if err != nil {
		return fmt.Errorf("remove member %s: %w", id, leaderError(err))
	}
	return nil
}

// Snapshot takes a Raft snapshot immediately and waits for it to finish.
func (l *Log) Snapshot(ctx context.Context) error {
	if err := l.await(ctx, func() raft.Future { return l.raft.Snapshot() }); err != nil {
		return fmt.Errorf("snapshot: %w", err)
	}
	return nil
}

// Status is this node's Raft status, for operators and tests. Clients see record sequence numbers
// instead of these Raft indexes.
type Status struct {
	State   string // follower, candidate, leader or shutdown
	Term    uint64
	Last    uint64    // index of the last entry on this node's disk
	Commit  uint64    // highest index known to be committed
	Contact time.Time // last contact with a leader; zero if there was none
}

// Status returns this node's current Raft status.
func (l *Log) Status() Status {
	return Status{
		State:   strings.ToLower(l.raft.State().String()),
		Term:    l.raft.CurrentTerm(),
		Last:    l.raft.LastIndex(),
		Commit:  l.raft.CommitIndex(),
		Contact: l.raft.LastContact(),
	}
}
