package raftlog

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/meridian-kms/meridian/eventlog"
)

// snapshotOnSize takes a snapshot after every snapshotBytes of log data. Raft's own threshold
// counts entries, whose sizes vary a thousandfold, and startup must read everything after the last
// snapshot.
func (l *Log) snapshotOnSize(log *slog.Logger) {
	defer l.calls.leave()
	for {
		select {
		case <-l.stores.failStop.needSnapshot:
		case <-l.ctx.Done():
			return
		}
		wrote := l.stores.failStop.bytes.Load()
		if !l.stores.snapshots.progress.started() {
			continue // Raft cannot snapshot before it has applied an entry
		}
		if err := l.Snapshot(l.ctx); err == nil {
			l.stores.failStop.bytes.Add(-wrote)
		} else if l.ctx.Err() == nil {
			log.Info("size-triggered Raft snapshot failed; will retry", "err", err)
		}
	}
}

// errInvalidSnapshot reports a snapshot that failed the state machine's validation.
var errInvalidSnapshot = errors.New("snapshot failed validation")

// snapshotStore is a raft.SnapshotStore that commits a snapshot only after the state machine has
// validated it. Raft commits a received snapshot before restoring it, so a corrupt one would
// otherwise be loaded at the next startup. Disk errors are fatal, as they are for the log.
type snapshotStore struct {
	raft.SnapshotStore
	sm       eventlog.StateMachine
	guard    *guard
	progress *applyProgress
	// nameLock is held for a millisecond after each Create, so that snapshot names are unique. Raft
	// names a snapshot by its term, index and creation time in milliseconds (snapshotName in
	// file_snapshot.go), and a collision would be fatal.
	nameLock chan struct{}
	received *atomic.Pointer[receivedSink] // the snapshot that Raft is about to install, if any
}

// Create implements raft.SnapshotStore. It starts the file with a checksummed copy of the metadata.
// The sink that it returns pipes the snapshot through the state machine's Check while it is written,
// so that a corrupt snapshot is never committed. For a snapshot that has been received, it returns
// the sink that holds it.
func (store snapshotStore) Create(
	version raft.SnapshotVersion,
	index, term uint64,
	conf raft.Configuration,
	confIndex uint64,
	trans raft.Transport,
) (raft.SnapshotSink, error) {
	// The node's own snapshot can get this sink too, just after the restore. That is harmless: the sink has already
	// committed the same state, and ignores further writes.
	if received := store.received.Load(); received != nil && received.index == index {
		return received, nil
	}

	store.nameLock <- struct{}{}
	defer time.AfterFunc(time.Millisecond, func() { <-store.nameLock })

	var sink raft.SnapshotSink
	// The guard makes a failed disk write fatal to the node, because retrying one is unsafe.
	err := store.guard.write("make snapshot", func() (err error) {
		sink, err = store.SnapshotStore.Create(version, index, term, conf, confIndex, trans)
		if err != nil {
			return err
		}
		head, err := encodeHeader(&raft.SnapshotMeta{
			Version:            version,
			Index:              index,
			Term:               term,
			Configuration:      conf,
			ConfigurationIndex: confIndex,
		})
		if err != nil {
			return err
		}
		_, err = sink.Write(head)
		return err
	})
	if err != nil {
		return nil, err
	}

	// The sink copies each write to the pipe, and waits for checkResult before it commits the snapshot.
	r, w := io.Pipe()
	s := &validatingSink{SnapshotSink: sink, guard: store.guard, pipe: w, checkResult: make(chan error, 1)}
	go func() {
		err := store.sm.Check(r)
		if err == nil {
			err = r.Close() // always nil; makes further writes to the pipe fail
		} else {
			r.CloseWithError(err)
		}
		s.checkResult <- err
	}()
	return s, nil
}

// validatingSink tees a snapshot to the state machine's Check while writing it to disk.
type validatingSink struct {
	raft.SnapshotSink
	guard       *guard
	pipe        *io.PipeWriter
	checkResult chan error
	closed      bool
}

// Write implements io.Writer.
func (s *validatingSink) Write(b []byte) (n int, err error) {
	if _, err := s.pipe.Write(b); err != nil {
		return 0, err
	}
	err = s.guard.write("write snapshot", func() (err error) {
		n, err = s.SnapshotSink.Write(b)
		return err
	})
	return n, err
}

// writeMarker stores a snapshot marker, a small reference to the node's on-disk state. It bypasses
// validation, because Check rejects markers so that none is accepted from another node.
func (s *validatingSink) writeMarker(b []byte) error {
	s.closed = true
	s.pipe.CloseWithError(errInvalidSnapshot)
	<-s.checkResult
	return s.guard.write("write snapshot", func() error {
		if _, err := s.SnapshotSink.Write(b); err != nil {
			return errors.Join(err, s.SnapshotSink.Cancel())
		}
		return s.SnapshotSink.Close()
	})
}

// Close commits the snapshot if it passed validation. It is idempotent, because both Persist and
// Raft call it.
func (s *validatingSink) Close() error {
	if s.closed {
		return nil
	}
	s.closed = true
	s.pipe.Close()
	if err := <-s.checkResult; err != nil {
		return errors.Join(fmt.Errorf("%w: %w", errInvalidSnapshot, err), s.SnapshotSink.Cancel())
	}
	return s.guard.write("write snapshot", s.SnapshotSink.Close)
}

// Cancel implements raft.SnapshotSink.
func (s *validatingSink) Cancel() error {
	if s.closed {
		return nil
	}
	s.closed = true
	s.pipe.CloseWithError(errors.New("snapshot was canceled"))
	<-s.checkResult
	return s.SnapshotSink.Cancel()
}
