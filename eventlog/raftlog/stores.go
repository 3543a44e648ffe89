package raftlog

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"sync/atomic"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"

	"github.com/meridian-kms/meridian/eventlog"
)

// Format is the version of what this package keeps in a folder; a newer one is refused. In format 1
// entries and values had no checksums; a log of that format is brought to this one at start.
const Format = 2

// Keys of the stable store, beside Raft's own.
var (
	formatKey = []byte("meridian/format")
	serverKey = []byte("meridian/server")
)

// stores is what Raft writes to, with guards in front.
type stores struct {
	guard     *guard // of the log and the stable store
	log       raft.LogStore
	snapshots checked
	bolt      *raftboltdb.BoltStore // ours to close; nil: the caller's stores
	settled   atomic.Uint64         // last entry of the snapshot that the node started with, or got last
}

func openStores(cfg *Config) (*stores, error) {
	if cfg.Stores != nil {
		return newStores(cfg, *cfg.Stores, nil), nil
	}
	if err := os.MkdirAll(cfg.Dir, 0o700); err != nil {
		return nil, fmt.Errorf("make folder: %w", err)
	}
	bolt, files, err := openFiles(cfg.Dir, false, cfg.NoSync, cfg.Logger)
	if err != nil {
		return nil, err
	}
	s := newStores(cfg, Stores{Log: bolt, Stable: bolt, Snapshots: files}, bolt)
	if info, err := os.Stat(filepath.Join(cfg.Dir, "raft.db")); err == nil {
		s.guard.bytes.Store(info.Size()) // what came after the newest snapshot may be long already
	}
	return s, nil
}

var errClosed = errors.New("the log is closed")

// openFiles opens what is in a node's folder.
func openFiles(dir string, readOnly, noSync bool, log *slog.Logger) (*raftboltdb.BoltStore, raft.SnapshotStore, error) {
	files, err := raft.NewFileSnapshotStoreWithLogger(dir, keptSnapshots, Logger(log))
	if err != nil {
		return nil, nil, fmt.Errorf("open snapshots: %w", err)
	}
	snapshots, err := files.List()
	if err != nil {
		return nil, nil, fmt.Errorf("list snapshots: %w", err)
	}
	var newest uint64
	if len(snapshots) > 0 {
		newest = snapshots[0].Index
	}
	path := filepath.Join(dir, "raft.db")
	if err := inspect(path, newest, !readOnly); err != nil {
		return nil, nil, fmt.Errorf("raft.db is damaged: %w", err)
	}
	if !readOnly {
		if err := os.WriteFile(trying(path), nil, 0o600); err != nil {
			return nil, nil, err
		}
		defer os.Remove(trying(path))
	}
	bolt, err := openBolt(path, &bbolt.Options{ReadOnly: readOnly}, noSync)
	if err != nil {
		return nil, nil, fmt.Errorf("open raft.db: %w", err)
	}
	if !readOnly {
		err = removeParts(filepath.Join(dir, "snapshots"))
	}
	if err != nil {
		return nil, nil, errors.Join(err, bolt.Close())
	}
	return bolt, files, nil
}

// removeParts removes snapshots that were not written to their end. Each may be as large as a state, and Raft passes over them for ever. The
// caller has raft.db open to write, so no other process writes one.
func removeParts(snapshots string) error {
	parts, err := fs.Glob(os.DirFS(snapshots), "*.tmp") // Raft's names
	for _, name := range parts {
		err = errors.Join(err, os.RemoveAll(filepath.Join(snapshots, name)))
	}
	if err != nil {
		return fmt.Errorf("remove parts of snapshots, which can be deleted by hand: %w", err)
	}
	return nil
}

func newStores(cfg *Config, s Stores, bolt *raftboltdb.BoltStore) *stores {
	g := &guard{logs: s.Log, stable: s.Stable, fatal: cfg.Fatal, wrote: cfg.Wrote, onWrite: cfg.OnWrite, long: make(chan struct{})}
	return &stores{guard: g, log: &recent{guard: g}, snapshots: checked{s.Snapshots, cfg.StateMachine, g, new(reached), make(chan struct{}, 1)}, bolt: bolt}
}

// close closes the log. Goroutines that Raft does not wait for, such as that of its metrics, may still read: they get an error, and the disk has
// not failed.
func (s *stores) close() error {
	s.guard.failed.CompareAndSwap(nil, &errClosed)
	if s.bolt == nil {
		return nil
	}
	return s.bolt.Close()
}

// prepare tells a node that has a log from a new one and from one that lost its disk.
func (s *stores) prepare(cfg *Config) error {
	marked, err := s.guard.adopt()
	if err != nil {
		return err
	}
	exists, err := raft.HasExistingState(s.log, s.guard, s.snapshots)
	if err != nil {
		return err
	}
	switch {
	case exists && !marked: // snapshots alone are left: its vote is forgotten
		return fmt.Errorf("%w: it has no mark of its format", ErrLostDisk)
	case exists:
		if err := s.identify(cfg); err != nil {
			return err
		}
		// Raft writes the first term and then the first entry. After a kill between the two it would take the term for a whole log.
		return s.bootstrap(cfg, raft.NewInmemStore())
	}
	if len(cfg.Bootstrap) == 0 && !cfg.Join {
		return fmt.Errorf("%w: it is empty, in a region that was bootstrapped", ErrLostDisk)
	}
	if at := cfg.StateMachine.Applied(); at.Index > 0 {
		return fmt.Errorf("%w: it is empty, the state is at entry %d", ErrLostDisk, at.Index)
	}
	if err := s.guard.Set(serverKey, []byte(cfg.ID)); err != nil {
		return err
	}
	if err := s.guard.setFormat(Format); err != nil {
		return err
	}
	return s.bootstrap(cfg, s.guard)
}

// bootstrap writes the first membership, unless there is a term in terms, an entry or a snapshot.
func (s *stores) bootstrap(cfg *Config, terms raft.StableStore) error {
	if len(cfg.Bootstrap) == 0 {
		return nil
	}
	err := raft.BootstrapCluster(cfg.raft(), s.log, terms, s.snapshots, cfg.Transport, configuration(cfg.Bootstrap))
	if err != nil && !errors.Is(err, raft.ErrCantBootstrap) {
		return fmt.Errorf("bootstrap: %w", err)
	}
	return nil
}

// identify refuses a log that is damaged or another server's.
func (s *stores) identify(cfg *Config) error {
	if err := s.guard.readValues(); err != nil {
		return err
	}
	id, err := s.guard.Get(serverKey)
	if err != nil {
		return fmt.Errorf("owner of the log: %w", err)
	}
	if string(id) != cfg.ID {
		return fmt.Errorf("log belongs to server %s, not to %s", id, cfg.ID)
	}
	return nil
}

// restore brings the state machine up to the newest snapshot. Raft would do so by the snapshot's
// index in its own count, or not at all; the state machine knows what it holds.
func (s *stores) restore(sm eventlog.StateMachine) error {
	var snapshot uint64
	list, err := s.snapshots.List()
	if err != nil {
		return fmt.Errorf("list snapshots: %w", err)
	}
	if len(list) > 0 {
		snapshot = list[0].Index
		meta, r, err := s.snapshots.stored(list[0].ID)
		if err != nil {
			return fmt.Errorf("open snapshot %s: %w", list[0].ID, err)
		}
		if err := errors.Join(sm.Restore(r), r.Close()); err != nil {
			return fmt.Errorf("snapshot %s: %w", meta.ID, err)
		}
	}
	return s.covers(sm.Applied().Index, snapshot)
}

// covers returns ErrLostDisk if the log does not join on to the newest snapshot, or ends before the
// state does. Entries are applied only after they are on disk, so that is a loss.
func (s *stores) covers(state, snapshot uint64) error {
	first, err := s.log.FirstIndex()
	if err != nil {
		return fmt.Errorf("first entry: %w", err)
	}
	last, err := s.log.LastIndex()
	if err != nil {
		return fmt.Errorf("last entry: %w", err)
	}
	if first > snapshot+1 {
		return fmt.Errorf("%w: it begins at entry %d, the newest snapshot is of %d", ErrLostDisk, first, snapshot)
	}
	if end := max(last, snapshot); state > end {
		return fmt.Errorf("%w: it ends at entry %d, the state is at %d", ErrLostDisk, end, state)
	}
	return nil
}
