package raftlog

import (
	"bytes"
	"errors"
	"fmt"
	"io"

	"github.com/hashicorp/raft"

	"github.com/meridian-kms/meridian/eventlog"
)

// markerMagic is the prefix of a snapshot marker: the small reference to on-disk state that
// eventlog.Snapshot.Mark returns in place of a full snapshot.
const markerMagic = "MRDMARK."

// Open implements raft.SnapshotStore. Raft calls it to send a snapshot to a follower or to restore
// a received one. If the stored snapshot is only a marker (a reference to the on-disk state), Open
// streams the current state instead, with the matching index and membership.
func (store snapshotStore) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	meta, r, err := store.openStored(id)
	if err != nil {
		return nil, nil, err
	}
	prefix := make([]byte, len(markerMagic))
	n, err := io.ReadFull(r, prefix)
	if err != nil && !errors.Is(err, io.ErrUnexpectedEOF) && !errors.Is(err, io.EOF) {
		return nil, nil, errors.Join(err, r.Close())
	}
	if string(prefix[:n]) != markerMagic {
		// A full snapshot. Put back the bytes that were read.
		return meta, readCloser{io.MultiReader(bytes.NewReader(prefix[:n]), r), r}, nil
	}
	if err := r.Close(); err != nil {
		return nil, nil, err
	}
	current, err := store.snapshotCurrent(meta)
	if err != nil {
		return nil, nil, fmt.Errorf("snapshot %s: %w", id, err)
	}
	meta.Size, err = current.WriteTo(io.Discard) // a dry run, because Raft sends the size first
	if err != nil {
		current.Release()
		return nil, nil, fmt.Errorf("snapshot %s: %w", id, err)
	}
	out, in := io.Pipe()
	go func() { // exits when the reader reaches EOF or closes the pipe
		defer current.Release()
		_, err := current.WriteTo(in)
		in.CloseWithError(err) // a nil error gives the reader io.EOF
	}()
	return meta, out, nil
}

// snapshotCurrent snapshots the live state and updates meta with its index, term and membership.
func (store snapshotStore) snapshotCurrent(meta *raft.SnapshotMeta) (eventlog.Snapshot, error) {
	store.progress.mu.Lock()
	defer store.progress.mu.Unlock()
	if at := store.sm.Applied(); at.Index > meta.Index { // otherwise meta already describes the current state
		if store.progress.membersIndex > meta.Index { // meta already includes older membership changes
			meta.Configuration, meta.ConfigurationIndex = store.progress.members, store.progress.membersIndex
		}
		if err := store.readMembership(meta, max(meta.Index, store.progress.index)+1, at.Index); err != nil {
			return nil, err
		}
		meta.Index, meta.Term = at.Index, at.Term
	}
	return store.sm.Snapshot()
}

// readMembership sets meta's membership to that of the last configuration entry from first to last, if there is one.
//
// Those entries were applied before a restart, and Raft has not replayed them yet. It does so only after it has
// committed a new entry, for which it may need the follower that waits for this snapshot.
func (store snapshotStore) readMembership(meta *raft.SnapshotMeta, first, last uint64) error {
	for index := last; index >= first; index-- {
		var entry raft.Log
		if err := store.guard.GetLog(index, &entry); err != nil {
			return fmt.Errorf("read the membership from entry %d: %w", index, err)
		}
		if entry.Type == raft.LogConfiguration {
			meta.Configuration = raft.DecodeConfiguration(entry.Data)
			meta.ConfigurationIndex = index
			return nil
		}
	}
	return nil
}
