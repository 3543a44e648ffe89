package node

import (
	"cmp"
	"context"
	"time"

	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/storage/statedb"
)

// ArchivePace controls how old records move from the event log to the archive.
type ArchivePace struct {
	Bytes int           // minimum size of one archived batch; 0 means 16 MiB
	Every time.Duration // interval between the leader's retention checks; 0 means 10 s
}

// archiver enforces event log retention while its node is the leader. It copies old records to the
// archive, then tells the Region that all nodes may delete them.
type archiver struct {
	node      *Node
	retention layout.History
	pace      ArchivePace
	stored    eventlog.Link // the last record that this node archived
}

// startArchiver starts the archiving goroutine if the cluster has a retention limit and an archive.
func (n *Node) startArchiver() error {
	retention := n.config.Cluster.History
	limited := retention != nil && (retention.Millis != 0 || retention.Bytes != 0)
	if !limited || n.config.Archive == nil {
		return nil
	}
	pace := ArchivePace{
		Bytes: cmp.Or(n.config.ArchivePace.Bytes, 16<<20),
		Every: cmp.Or(n.config.ArchivePace.Every, 10*time.Second),
	}
	a := &archiver{node: n, retention: *retention, pace: pace}
	n.runUntilClose(a.run)
	return nil
}

// run enforces retention periodically until ctx is done.
func (a *archiver) run(ctx context.Context) {
	tick := time.NewTicker(a.pace.Every)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		if err := a.archiveOldest(ctx); err != nil && ctx.Err() == nil {
			a.node.config.Logger.Warn("failed to archive old log records; will retry", "err", err)
		}
	}
}

// archiveOldest archives the oldest batch of log records if it exceeds the retention limits. While
// an earlier batch awaits deletion, it only requests that deletion again.
func (a *archiver) archiveOldest(ctx context.Context) error {
	if !a.node.log.Leadership().Leader {
		return nil
	}
	view := a.node.store.View()
	defer view.Close()
	if a.stored.Seq <= view.Meta().Archived.Seq { // the previous batch has been deleted
		if !a.due(view, view.OldestRecordTime()) { // a cheap check before reading the batch
			return nil
		}
		oldest, ok := view.OldestSegment(a.pace.Bytes)
		if !ok || !a.due(view, oldest.At) {
			return nil
		}
		if err := a.node.config.Archive.Put(ctx, oldest); err != nil {
			return err
		}
		a.stored = oldest.Last
		a.node.config.Logger.Info("archived log records",
			"from", oldest.Previous.Seq+1, "to", oldest.Last.Seq, "archive", a.node.config.Archive)
	}
	a.node.region.Archived(a.stored)
	return nil
}

// due reports whether records written at Region time at are past the age limit, or the log exceeds
// its size limit.
func (a *archiver) due(view statedb.View, at int64) bool {
	if a.retention.Millis > 0 && at < a.node.region.Now()-a.retention.Millis {
		return true
	}
	return a.retention.Bytes > 0 && view.HistoryBytes() > a.retention.Bytes
}
