package raftlog

import (
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/internal/wake"
)

var _ raft.BatchingFSM = fsm{}

// fsm adapts an eventlog.StateMachine to raft.BatchingFSM.
type fsm struct {
	sm           eventlog.StateMachine
	guard        *guard
	counters     *counters
	committed    *wake.Signal
	members      *atomic.Pointer[[]Member] // membership from the last applied configuration entry
	progress     *applyProgress
	reconcileLog func() error // reconciles the log after a snapshot is installed
}

// applyProgress tracks the entries passed to the state machine since Open.
type applyProgress struct {
	mu           sync.Mutex // held while entries are being applied
	index        uint64
	members      raft.Configuration // from the last applied configuration entry
	membersIndex uint64             // index of the last applied configuration entry, or 0
}

// started reports whether any entry has been applied since Open.
func (p *applyProgress) started() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.index > 0
}

// applyResult is the response that Raft's apply future returns for an entry.
type applyResult struct {
	position eventlog.Position
	err      error
}

// ApplyBatch implements raft.BatchingFSM. Configuration entries reach the state machine without
// data and only advance its applied position.
func (f fsm) ApplyBatch(logs []*raft.Log) []any {
	f.committed.Broadcast()
	defer f.guard.stalls.watchApply()()
	f.guard.callHook("apply")
	defer f.guard.callHook("applied")
	f.progress.mu.Lock()
	defer f.progress.mu.Unlock()
	entries := make([]eventlog.Entry, len(logs))
	for i, log := range logs {
		entries[i] = eventlog.Entry{Index: log.Index, Term: log.Term}
		if log.Type == raft.LogCommand && len(log.Data) > 0 {
			entries[i].Data = log.Data
		}
		if log.Type == raft.LogConfiguration {
			f.progress.members, f.progress.membersIndex = raft.DecodeConfiguration(log.Data), log.Index
			f.members.Store(new(membersOf(f.progress.members)))
		}
	}
	f.progress.index = logs[len(logs)-1].Index
	responses := make([]any, len(logs))
	for i, r := range f.sm.Apply(entries) {
		at := eventlog.Position{Term: logs[i].Term, Index: logs[i].Index, Seq: r.Seq}
		responses[i] = applyResult{position: at, err: r.Err}
	}
	return responses
}

// Apply implements raft.FSM.
func (f fsm) Apply(log *raft.Log) any { return f.ApplyBatch([]*raft.Log{log})[0] }

// Snapshot implements raft.FSM.
func (f fsm) Snapshot() (raft.FSMSnapshot, error) {
	s, err := f.sm.Snapshot()
	if err != nil {
		return nil, err
	}
	return fsmSnapshot{s, f.guard, f.counters}, nil
}

// Restore implements raft.FSM. Raft is responsible for closing r.
func (f fsm) Restore(r io.ReadCloser) error {
	f.guard.callHook("restore")
	f.members.Store(nil) // the snapshot may have a different membership
	err := f.sm.Restore(r)
	f.guard.callHook("restored")
	if err != nil {
		return err
	}
	f.counters.snapshotsInstalled.Add(1)
	return f.reconcileLog()
}

// fsmSnapshot adapts an eventlog.Snapshot to raft.FSMSnapshot.
type fsmSnapshot struct {
	eventlog.Snapshot
	guard    *guard
	counters *counters
}

// Persist implements raft.FSMSnapshot. If the state machine supports it, Persist writes only a
// marker, a small reference to the on-disk state. A local snapshot that fails validation means that
// the state is corrupt, which is fatal.
func (f fsmSnapshot) Persist(sink raft.SnapshotSink) error {
	mark, err := f.Mark()
	if err != nil {
		_ = sink.Cancel() // report the original error instead
		return err
	}
	if own, ok := sink.(*validatingSink); ok && mark != nil {
		err = own.writeMarker(mark)
	} else {
		err = f.writeFull(sink)
	}
	if err != nil {
		return err
	}
	f.counters.snapshotsCreated.Add(1)
	return nil
}

// writeFull writes the whole state to sink and closes it.
func (f fsmSnapshot) writeFull(sink raft.SnapshotSink) error {
	if _, err := f.WriteTo(sink); err != nil {
		_ = sink.Cancel() // report the original error instead
		return err
	}
	err := sink.Close()
	if errors.Is(err, errInvalidSnapshot) {
		return f.guard.fail(fmt.Errorf("state is damaged: %w", err))
	}
	return err
}
