package raftlog

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft"

	"github.com/meridian-kms/meridian/eventlog"
)

// InitialState seeds a new Raft group with existing data, such as a restored backup.
type InitialState struct {
	Members  []Member          // must be identical on all nodes
	At       eventlog.Position // position of the snapshot; the log continues after it
	Snapshot io.Reader         // state machine snapshot stream
}

// CreateFrom initializes a node's Raft directory from a snapshot. Every node of the new group must
// use the same InitialState. Server IDs must be fresh, so that a node with data from the old group
// is not mistaken for a member of the new one.
func CreateFrom(dir, id string, f InitialState) (err error) {
	if _, err := os.Stat(filepath.Join(dir, "raft.db")); err == nil {
		return fmt.Errorf("create Raft log: a log already exists in %s", dir)
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return fmt.Errorf("create Raft log: %w", err)
	}
	const readOnly, noSync = false, false
	bolt, files, err := openFiles(dir, readOnly, noSync, nil)
	if err != nil {
		return fmt.Errorf("create Raft log: %w", err)
	}
	defer func() {
		if failed := errors.Join(err, bolt.Close()); failed != nil {
			err = fmt.Errorf("create Raft log: %w", failed)
		}
	}()
	at := eventlog.Position{Index: max(f.At.Index, 1), Term: max(f.At.Term, 1)} // Raft counts both from 1
	g := &guard{logs: bolt, stable: bolt, fatal: func(error) {}}                // adds checksums to the values
	if err := g.setFormat(Format); err != nil {
		return err
	}
	if err := g.Set(serverKey, []byte(id)); err != nil {
		return err
	}
	if err := g.SetUint64([]byte("CurrentTerm"), at.Term); err != nil { // hashicorp/raft's key for the current term
		return err
	}
	return writeInitialSnapshot(files, at, f)
}

// writeInitialSnapshot stores f in files as a Raft snapshot at position at.
func writeInitialSnapshot(files raft.SnapshotStore, at eventlog.Position, f InitialState) error {
	_, transport := raft.NewInmemTransport("") // needed only to encode the deprecated peers field
	members := configuration(f.Members)
	sink, err := files.Create(raft.SnapshotVersionMax, at.Index, at.Term, members, at.Index, transport)
	if err != nil {
		return err
	}
	head, err := encodeHeader(&raft.SnapshotMeta{
		Version:            raft.SnapshotVersionMax,
		Index:              at.Index,
		Term:               at.Term,
		Configuration:      members,
		ConfigurationIndex: at.Index,
	})
	if err != nil {
		return errors.Join(err, sink.Cancel())
	}
	if _, err := io.Copy(sink, io.MultiReader(bytes.NewReader(head), f.Snapshot)); err != nil {
		return errors.Join(err, sink.Cancel())
	}
	return sink.Close()
}

// Replay applies the entire Raft log of a stopped node to sm, including entries not known to be
// committed. It does not modify the log. Disaster recovery uses the most up-to-date log, as a Raft
// election would.
func Replay(dir string, sm eventlog.StateMachine) (err error) {
	defer func() { // bbolt panics on a corrupt page
		if p := recover(); p != nil {
			err = fmt.Errorf("replay log: panic: %v", p)
		}
	}()
	const readOnly, noSync = true, false
	bolt, files, err := openFiles(dir, readOnly, noSync, nil)
	if err != nil {
		return fmt.Errorf("replay log: %w", err)
	}
	defer bolt.Close() // read-only, so the error is irrelevant

	g := &guard{logs: bolt, stable: bolt, fatal: func(error) {}} // verifies checksums on read
	format, err := g.format()
	if err != nil {
		return fmt.Errorf("replay log: format: %w", err)
	}
	logs := raft.LogStore(g)
	if format < Format { // an unmigrated format 1 log has no checksums
		logs = bolt
	}
	snapshots := snapshotStore{SnapshotStore: files, sm: sm, guard: g, progress: new(applyProgress)}
	s := &stores{guard: g, log: logs, snapshots: snapshots}
	return s.replay(sm)
}

// Replay applies every entry of this open Raft log to sm, like the package-level [Replay]. sm must
// be a copy of the state machine that the log drives.
func (l *Log) Replay(sm eventlog.StateMachine) error {
	if !l.calls.enter() {
		return eventlog.ErrClosed
	}
	defer l.calls.leave()
	return l.stores.replay(sm)
}

// replay brings sm up to the latest snapshot, and applies the entries that continue that snapshot.
func (s *stores) replay(sm eventlog.StateMachine) error {
	snapshot, err := s.restore(sm)
	if err != nil {
		return fmt.Errorf("replay log: %w", err)
	}
	last, err := s.log.LastIndex()
	if err != nil {
		return fmt.Errorf("replay log: %w", err)
	}
	// The snapshot's index also counts entries that never reach the state machine, and the log may lack those.
	sm.Apply([]eventlog.Entry{{Index: snapshot.Index, Term: snapshot.Term}})
	stale, err := s.hasStaleTail(&snapshot)
	if err != nil {
		return fmt.Errorf("replay log: %w", err)
	}
	if stale {
		return nil
	}
	for at := sm.Applied().Index + 1; at <= last; {
		entries, err := readEntries(s.log, at, min(at+maxAppendEntries-1, last))
		if err != nil {
			return fmt.Errorf("replay log: %w", err)
		}
		sm.Apply(entries) // results are ignored: every node rejects the same stale records
		at += uint64(len(entries))
	}
	return nil
}

// readEntries reads the Raft entries from first to last, inclusive, in the state machine's format.
func readEntries(logs raft.LogStore, first, last uint64) ([]eventlog.Entry, error) {
	var entries []eventlog.Entry
	for i := first; i <= last; i++ {
		var l raft.Log
		if err := logs.GetLog(i, &l); err != nil {
			return nil, fmt.Errorf("entry %d: %w", i, err)
		}
		e := eventlog.Entry{Index: l.Index, Term: l.Term}
		if l.Type == raft.LogCommand && len(l.Data) > 0 {
			e.Data = l.Data
		}
		entries = append(entries, e)
	}
	return entries, nil
}
