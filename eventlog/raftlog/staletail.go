package raftlog

import (
	"bytes"
	"encoding/binary"
	"errors"

	"github.com/hashicorp/raft"
)

// If a snapshot conflicts with a follower's log, the entries after the snapshot's index are a stale tail: they come
// from a deposed leader, and do not continue the snapshot. They stay in the log until the leader overwrites them
// (see reconcileLog). Raft never applies them, but Replay applies uncommitted entries too, and must skip these.
//
// Their terms can be above the snapshot's, and reconcileLog deletes the conflicting entry. It therefore first stores
// the index and term of the tail's first entry. By Raft's Log Matching property, no entry with that index and term
// ever continues the snapshot, so the mark never needs to be cleared.
var staleTailKey = []byte("meridian/stale-tail")

func encodePosition(entry *raft.Log) []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, entry.Index), entry.Term)
}

// markStaleTail records that a stale tail begins with the entry at index first.
func (s *stores) markStaleTail(first uint64) error {
	var entry raft.Log
	if err := s.log.GetLog(first, &entry); err != nil {
		return err
	}
	return s.failStop.Set(staleTailKey, encodePosition(&entry))
}

// hasStaleTail reports whether the entries after snapshot are a stale tail.
func (s *stores) hasStaleTail(snapshot *raft.SnapshotMeta) (bool, error) {
	var entry raft.Log
	err := s.log.GetLog(snapshot.Index, &entry)
	if err == nil { // the log matches the snapshot, or the node stopped before reconcileLog
		return entry.Term != snapshot.Term, nil
	}
	if isNotFound(err) {
		err = s.log.GetLog(snapshot.Index+1, &entry)
	}
	if errors.Is(err, raft.ErrLogNotFound) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	marked, err := s.failStop.Get(staleTailKey)
	if err != nil && !isNotFound(err) {
		return false, err
	}
	// Older releases stored no mark, but a lower term is proof too.
	return entry.Term < snapshot.Term || bytes.Equal(marked, encodePosition(&entry)), nil
}
