package raftlog

import (
	"errors"
	"fmt"
	"slices"

	"github.com/hashicorp/raft"
)

// A recovery starts a new Raft group, in which every server has a new ID. Unpacking an earlier copy over a node's
// directory brings back the old raft.db, but leaves the new group's snapshots beside it. Raft would take its members
// from those, and wait forever for servers that no longer exist.

// ErrMixed means that a Raft directory has the log of one group and a snapshot of another.
var ErrMixed = errors.New("its files are a mix from before and after a recovery, as when a copy is unpacked over them")

// isForeign reports whether a snapshot is of another Raft group than the log. One of the same group lists this server,
// unless it is from before the server was added or after it was removed. The log then has a change of its members.
func (s *stores) isForeign(snapshot *raft.SnapshotMeta) (bool, error) {
	members := snapshot.Configuration.Servers
	lists := func(server raft.Server) bool {
		return slices.ContainsFunc(members, func(other raft.Server) bool { return other.ID == server.ID })
	}
	id, err := s.failStop.Get(serverKey)
	if err != nil || lists(raft.Server{ID: raft.ServerID(id)}) {
		return false, err
	}

	related := false
	err = s.failStop.forEachIndex(func(i uint64) error {
		var entry raft.Log
		if err := s.log.GetLog(i, &entry); err != nil || entry.Type != raft.LogConfiguration {
			return err
		}
		related = related || slices.ContainsFunc(raft.DecodeConfiguration(entry.Data).Servers, lists)
		return nil
	})
	return err == nil && !related, err
}

// checkNotMixed returns ErrMixed if the snapshot that Raft would start from is foreign. A joining server is exempt,
// because it can receive a snapshot before any entry.
func (s *stores) checkNotMixed(cfg *Config) error {
	list, err := s.snapshots.List()
	if err != nil || len(list) == 0 || cfg.Join {
		return err
	}
	foreign, err := s.isForeign(list[0])
	if foreign {
		return fmt.Errorf("snapshot %s is of another Raft group: %w", list[0].ID, ErrMixed)
	}
	return err
}

// hideForeign makes read-only stores ignore the foreign snapshots, and reports whether there are any. It keeps those
// that a damaged log leaves in doubt.
func (s *stores) hideForeign() bool {
	all, err := s.snapshots.List()
	if err != nil { // the caller's own listing reports it
		return false
	}
	own := slices.DeleteFunc(slices.Clone(all), func(snapshot *raft.SnapshotMeta) bool {
		foreign, _ := s.isForeign(snapshot)
		return foreign
	})
	s.snapshots.SnapshotStore = listedSnapshots{s.snapshots.SnapshotStore, own}
	return len(own) < len(all)
}

// listedSnapshots is a snapshot store that lists only some of its snapshots.
type listedSnapshots struct {
	raft.SnapshotStore
	list []*raft.SnapshotMeta
}

// List implements raft.SnapshotStore.
func (s listedSnapshots) List() ([]*raft.SnapshotMeta, error) { return s.list, nil }

// Mixed reports whether a stopped node's Raft directory has a snapshot of another group, which [Replay] ignores. If so,
// end is the index of the log's last entry.
func Mixed(dir string) (end uint64, mixed bool) {
	err := withReadOnly(dir, func(s *stores, _ uint64) (err error) {
		mixed = s.hideForeign()
		end, err = s.log.LastIndex()
		return err
	})
	return end, mixed && err == nil
}
