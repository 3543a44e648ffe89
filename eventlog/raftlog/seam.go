package raftlog

import (
	"errors"

	"github.com/hashicorp/raft"
)

// Where a follower's log joins its snapshot, hashicorp/raft 1.7 departs from the Raft paper (appendEntries and installSnapshot in its
// raft.go). This file makes up for that.

// join makes the log fit the newest snapshot: unless the log has the snapshot's last entry, what it has up to there goes. It would leave
// a gap, which a start takes for damage, or be sent to others although it never counted.
//
// Later entries stay until the leader replaces them. Raft would remove them from a raft.MonotonicLogStore, go on believing that it has
// them, and refuse all that the leader sends.
func (s *stores) join() error {
	list, err1 := s.snapshots.List()
	first, err2 := s.log.FirstIndex()
	last, err3 := s.log.LastIndex()
	if err := errors.Join(err1, err2, err3); err != nil || len(list) == 0 {
		return err
	}
	newest := list[0]
	s.settled.Store(newest.Index)
	if last == 0 || first > newest.Index {
		return nil
	}
	if last >= newest.Index {
		var own raft.Log
		if err := s.log.GetLog(newest.Index, &own); err != nil || own.Term == newest.Term {
			return err
		}
	}
	return s.log.DeleteRange(first, min(last, newest.Index))
}

// trimmed is a transport that brings Raft no entries that its snapshot holds.
type trimmed struct {
	Transport
	rpcs chan raft.RPC
}

// Consumer implements raft.Transport.
func (t trimmed) Consumer() <-chan raft.RPC { return t.rpcs }

// pass brings Raft the messages until ended is closed.
func (t trimmed) pass(s *stores, ended <-chan struct{}) {
	from := t.Transport.Consumer()
	for {
		select {
		case rpc := <-from:
			if a, ok := rpc.Command.(*raft.AppendEntriesRequest); ok {
				rpc.Command = trim(*a, s.settled.Load())
			}
			select {
			case t.rpcs <- rpc:
			case <-ended:
				return
			}
		case <-ended:
			return
		}
	}
}

// trim leaves out of a message what is settled: every leader has the same there. Raft would look for the entry before the message in the
// log alone. So a follower that is sent the first entries behind its snapshot twice would refuse them, and get a snapshot again and again.
func trim(a raft.AppendEntriesRequest, settled uint64) *raft.AppendEntriesRequest {
	// Raft would count its whole log as committed up to there, also entries that it has not compared with the leader's yet.
	a.LeaderCommitIndex = min(a.LeaderCommitIndex, a.PrevLogEntry+uint64(len(a.Entries)))
	if a.PrevLogEntry <= settled {
		a.Entries = a.Entries[min(settled-a.PrevLogEntry, uint64(len(a.Entries))):]
		a.PrevLogEntry, a.PrevLogTerm = 0, 0 // there is nothing to compare
	}
	return &a
}
