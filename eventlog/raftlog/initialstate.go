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
func CreateFrom(dir, id string, s InitialState) (err error) {
	if _, err := os.Stat(filepath.Join(dir, "raft.db")); err == nil {
		return fmt.Errorf("create Raft log: a log already exists in %s", dir)
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return fmt.Errorf("create Raft log: %w", err)
	}
	const noSync = false
	bolt, files, err := openFiles(dir, noSync, nil)
	if err != nil {
		return fmt.Errorf("create Raft log: %w", err)
	}
	defer func() {
		if failed := errors.Join(err, bolt.Close()); failed != nil {
			err = fmt.Errorf("create Raft log: %w", failed)
		}
	}()
	at := eventlog.Position{Index: max(s.At.Index, 1), Term: max(s.At.Term, 1)} // Raft counts both from 1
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
	return writeInitialSnapshot(files, at, s)
}

// writeInitialSnapshot stores s in files as a Raft snapshot at position at.
func writeInitialSnapshot(files raft.SnapshotStore, at eventlog.Position, s InitialState) error {
	_, transport := raft.NewInmemTransport("") // needed only to encode the deprecated peers field
	members := configuration(s.Members)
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
	if _, err := io.Copy(sink, io.MultiReader(bytes.NewReader(head), s.Snapshot)); err != nil {
		return errors.Join(err, sink.Cancel())
	}
	return sink.Close()
}
