package raftlog

import (
	"errors"

	"github.com/hashicorp/raft"
)

// This file works around hashicorp/raft 1.7, which deviates from the Raft paper where a follower's
// log meets its snapshot. See appendEntries and installSnapshot in the library's raft.go.

// reconcileLog makes the log consistent with the latest snapshot. If the log lacks the snapshot's
// last entry, it deletes all entries up to that index. Keeping them could leave a gap, which
// startup treats as corruption, or replicate entries that never committed. Later entries stay until
// the leader overwrites them.
//
// Implementing raft.MonotonicLogStore would not work: Raft would delete the later entries too,
// still believe that it had them, and reject every AppendEntries.
func (s *stores) reconcileLog() error {
	list, err1 := s.snapshots.List()
	first, err2 := s.log.FirstIndex()
	last, err3 := s.log.LastIndex()
	if err := errors.Join(err1, err2, err3); err != nil || len(list) == 0 {
		return err
	}
	newest := list[0]
	s.snapshotIndex.Store(newest.Index)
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

// trimTransport removes entries already covered by the local snapshot from incoming AppendEntries
// RPCs.
type trimTransport struct {
	Transport
	rpcs chan raft.RPC
}

// Consumer implements raft.Transport.
func (t trimTransport) Consumer() <-chan raft.RPC { return t.rpcs }

// forward passes incoming RPCs to Raft, trimming each AppendEntries, until stopped is closed.
func (t trimTransport) forward(s *stores, stopped <-chan struct{}) {
	from := t.Transport.Consumer()
	for {
		select {
		case rpc := <-from:
			if a, ok := rpc.Command.(*raft.AppendEntriesRequest); ok {
				rpc.Command = trim(*a, s.snapshotIndex.Load())
			}
			select {
			case t.rpcs <- rpc:
			case <-stopped:
				return
			}
		case <-stopped:
			return
		}
	}
}

// trim removes the entries up to snapshotIndex from an AppendEntries request. That is safe because
// they are committed. It is needed because hashicorp/raft looks for PrevLogEntry only in the log,
// not in the snapshot: if the first entries after a snapshot were sent twice, the follower would
// reject them and be sent snapshots forever.
func trim(a raft.AppendEntriesRequest, snapshotIndex uint64) *raft.AppendEntriesRequest {
	// Cap the commit index at the last entry of this request, as the Raft paper requires. The
	// library would also commit local entries that it has not yet matched with the leader's.
	a.LeaderCommitIndex = min(a.LeaderCommitIndex, a.PrevLogEntry+uint64(len(a.Entries)))
	if a.PrevLogEntry <= snapshotIndex {
		a.Entries = a.Entries[min(snapshotIndex-a.PrevLogEntry, uint64(len(a.Entries))):]
		a.PrevLogEntry, a.PrevLogTerm = 0, 0 // skip the log-matching check
	}
	return &a
}
