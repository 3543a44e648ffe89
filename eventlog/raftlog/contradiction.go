package raftlog

import (
	"bytes"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/meridian-kms/meridian/eventlog"
)

// Raft assumes that no voter forgets. If one does, it can help to elect a leader that lacks committed entries. The
// library lets that leader overwrite them, and the state machine, which has applied their indexes, would skip their
// replacements and serve a state that ignores new writes.

// checkLeader returns eventlog.ErrContradicted if an RPC shows that the current leader lacks an entry which this node
// has applied. Raft must not see that RPC.
func (s *stores) checkLeader(r *raft.Raft, command any) error {
	// Read the position before the term. A leader of that term or a later one has every entry up to the position,
	// whereas a deposed leader may well contradict it.
	applied := s.snapshots.sm.Applied()
	term := r.CurrentTerm()

	switch request := command.(type) {
	case *raft.InstallSnapshotRequest:
		if request.Term >= term {
			return checkOrder(applied, request.LastLogIndex, request.LastLogTerm)
		}
	case *raft.AppendEntriesRequest:
		if request.Term >= term {
			return s.checkEntries(applied, request)
		}
	}
	return nil
}

func (s *stores) checkEntries(applied eventlog.Position, request *raft.AppendEntriesRequest) error {
	if err := checkOrder(applied, request.PrevLogEntry, request.PrevLogTerm); err != nil {
		return err
	}
	for _, sent := range request.Entries {
		if err := checkOrder(applied, sent.Index, sent.Term); err != nil {
			return err
		}
		var own raft.Log
		if sent.Index > applied.Index || s.log.GetLog(sent.Index, &own) != nil { // not applied, or compacted
			continue
		}
		// Nodes that forget can use a term twice, so equal terms do not prove equal entries.
		sameData := own.Type != raft.LogCommand || bytes.Equal(own.Data, sent.Data)
		if own.Term != sent.Term || own.Type != sent.Type || !sameData {
			return fmt.Errorf("%w: the leader has another entry %d", eventlog.ErrContradicted, sent.Index)
		}
	}
	return nil
}

// checkOrder returns an error if no log can have both the applied entry and the leader's entry of the given index and
// term. Terms never decrease along a log, so this works for compacted entries too.
func checkOrder(applied eventlog.Position, index, term uint64) error {
	if index == 0 { // no entry, as in a heartbeat
		return nil
	}
	tooNew := index <= applied.Index && term > applied.Term
	tooOld := index >= applied.Index && term < applied.Term
	if tooNew || tooOld {
		return fmt.Errorf("%w: the node has applied entry %d of term %d, and the leader has entry %d of term %d",
			eventlog.ErrContradicted, applied.Index, applied.Term, index, term)
	}
	return nil
}
