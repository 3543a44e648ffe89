package raftlog

import (
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/meridian-kms/meridian/eventlog"
)

var _ raft.BatchingFSM = machine{}

// machine is the state machine as Raft wants it.
type machine struct {
	sm      eventlog.StateMachine
	guard   *guard
	tallies *tallies
	members *atomic.Pointer[[]Member] // as of the newest entry that changes them
	reached *reached
	join    func() error // after a snapshot from the leader
}

// reached is how far the state machine was fed since Open.
type reached struct {
	mu      sync.Mutex // held while entries are applied
	index   uint64
	members raft.Configuration // as of the newest entry that changed them
	changed uint64             // index of that entry; 0: there was none
}

// any reports whether anything was.
func (r *reached) any() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.index > 0
}

// applied is the response to an entry.
type applied struct {
	position eventlog.Position
	err      error
}

// ApplyBatch implements raft.BatchingFSM. Raft passes on commands and changes of the membership; the
// latter change nothing but the applied position.
func (m machine) ApplyBatch(logs []*raft.Log) []any {
	m.guard.moment("apply")
	defer m.guard.moment("applied")
	m.reached.mu.Lock()
	defer m.reached.mu.Unlock()
	entries := make([]eventlog.Entry, len(logs))
	for i, log := range logs {
		entries[i] = eventlog.Entry{Index: log.Index, Term: log.Term}
		if log.Type == raft.LogCommand && len(log.Data) > 0 {
			entries[i].Data = log.Data
		}
		if log.Type == raft.LogConfiguration {
			m.reached.members, m.reached.changed = raft.DecodeConfiguration(log.Data), log.Index
			m.members.Store(new(list(m.reached.members)))
		}
	}
	m.reached.index = logs[len(logs)-1].Index
	responses := make([]any, len(logs))
	for i, r := range m.sm.Apply(entries) {
		at := eventlog.Position{Term: logs[i].Term, Index: logs[i].Index, Seq: r.Seq}
		responses[i] = applied{position: at, err: r.Err}
	}
	return responses
}

// Apply implements raft.FSM.
func (m machine) Apply(log *raft.Log) any { return m.ApplyBatch([]*raft.Log{log})[0] }

// Snapshot implements raft.FSM.
func (m machine) Snapshot() (raft.FSMSnapshot, error) {
	s, err := m.sm.Snapshot()
	if err != nil {
		return nil, err
	}
	return frozen{s, m.guard, m.tallies}, nil
}

// Restore implements raft.FSM. Raft closes r itself.
func (m machine) Restore(r io.ReadCloser) error {
	m.guard.moment("restore")
	m.members.Store(nil) // they may have changed since
	err := m.sm.Restore(r)
	m.guard.moment("restored")
	if err != nil {
		return err
	}
	m.tallies.taken.Add(1)
	return m.join()
}

// frozen is raft.FSMSnapshot over a snapshot.
type frozen struct {
	eventlog.Snapshot
	guard   *guard
	tallies *tallies
}

// Persist implements raft.FSMSnapshot. A node whose own state makes no fit snapshot has a damaged one.
func (f frozen) Persist(sink raft.SnapshotSink) error {
	mark, err := f.Mark()
	if own, ok := sink.(*checkedSink); ok && mark != nil && err == nil {
		if err = own.mark(mark); err == nil {
			f.tallies.made.Add(1)
		}
		return err
	}
	if err == nil {
		_, err = f.WriteTo(sink)
	}
	if err != nil {
		_ = sink.Cancel() // the error that counts is the first
		return err
	}
	if err = sink.Close(); errors.Is(err, errUnfit) {
		return f.guard.fail(fmt.Errorf("state is damaged: %w", err))
	}
	if err == nil {
		f.tallies.made.Add(1)
	}
	return err
}
