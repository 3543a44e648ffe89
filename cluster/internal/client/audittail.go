package client

import (
	"context"
	"errors"
	"io/fs"
	"iter"
	"os"
	"slices"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/client/freshness"
	"github.com/meridian-kms/meridian/internal/wake"
	"github.com/meridian-kms/meridian/region/api/audit"
	"github.com/meridian-kms/meridian/region/layout"
)

// auditPoll is the interval at which audit log files are polled for new records in follow mode.
const auditPoll = 100 * time.Millisecond

// An auditTail reads the audit logs of a changing set of nodes.
type auditTail struct {
	client    trackingClient
	regions   []string // empty means all, including later ones
	substring string   // of every wanted record; may be empty
	logs      []*auditLog
	// downloadFailed has the Regions in which the last download from a node on another host failed.
	downloadFailed map[string]bool
}

// An auditLog is a position in one node's audit log. The directory identifies the log, and not its path: when a
// node is replaced or recovered, the directory moves, and a new one takes the path.
type auditLog struct {
	dir      *os.File // held open, so that no other directory gets its inode number
	identity fs.FileInfo
	path     string        // empty if the last scan did not find the directory
	reader   *audit.Reader // nil once a log without a path has been read to its end
	lastLine string
	filter   lineFilter
}

// follow polls the logs until ctx is done or the cluster is replaced, and passes each batch of new records to
// show, sorted by time.
func (t *auditTail) follow(ctx context.Context, show func(*audit.Record) error) error {
	for wake.Sleep(ctx, auditPoll) == nil {
		updateErr := t.update(ctx) // the files that are open can be read in any case
		var batch []*audit.Record
		for _, log := range t.logs {
			for record, err := range log.unread() {
				if err != nil {
					return err
				}
				batch = append(batch, record)
			}
		}

		slices.SortStableFunc(batch, byTime)
		for _, record := range batch {
			if err := show(record); err != nil {
				return err
			}
		}
		if updateErr != nil {
			return updateErr
		}
	}
	return nil
}

// update finds the logs of the cluster as it is now, and downloads those on other hosts.
func (t *auditTail) update(ctx context.Context) error {
	if err := t.client.refresh(); err != nil {
		return err
	}
	regions, err := t.client.regions(t.regions)
	if err != nil {
		return err
	}

	for _, r := range regions {
		err := t.client.downloadAuditLogs(ctx, r.Names())
		switch failedBefore := t.downloadFailed[r.Name]; {
		case err != nil && !failedBefore:
			freshness.Report(ctx, freshness.Warning(r.Name, "new records may be missing: %v", err))
		case err == nil && failedBefore:
			freshness.Report(ctx, freshness.Notice{Kind: freshness.Current, Region: r.Name})
		}
		t.downloadFailed[r.Name] = err != nil
	}
	return t.scan(regions)
}

// scan adds the Regions' new logs, and updates the paths of the others.
func (t *auditTail) scan(regions []*layout.Region) error {
	found := map[*auditLog]bool{}
	for _, r := range regions {
		paths, err := t.client.auditDirs(r)
		if err != nil {
			return err
		}
		for _, path := range paths {
			log, err := t.logAt(path)
			if errors.Is(err, fs.ErrNotExist) { // the node has yet to start
				continue
			}
			if err != nil {
				return err
			}
			log.moveTo(path)
			found[log] = true
		}
	}

	for _, log := range t.logs {
		if !found[log] {
			log.path = ""
		}
	}
	return nil
}

// logAt returns the log whose directory is at path, and adds it if it is new.
func (t *auditTail) logAt(path string) (*auditLog, error) {
	dir, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	identity, err := dir.Stat()
	if err != nil {
		return nil, errors.Join(err, dir.Close())
	}
	for _, log := range t.logs {
		if os.SameFile(log.identity, identity) {
			return log, dir.Close()
		}
	}
	log := &auditLog{dir: dir, identity: identity, filter: lineFilter{mention: []byte(t.substring)}}
	t.logs = append(t.logs, log)
	return log, nil
}

func (t *auditTail) close() {
	for _, log := range t.logs {
		log.closeReader()
		log.dir.Close()
	}
}

// moveTo continues at path, after the last record that was read.
func (l *auditLog) moveTo(path string) {
	if l.path == path {
		return
	}
	l.closeReader()
	l.path, l.reader = path, audit.NewReader(path)
	if l.lastLine == "" {
		return
	}
	for record, err := range recordsOf(l.reader) {
		if err == nil && record.Line == l.lastLine {
			return
		}
	}

	// Rotation has deleted that record, so all the remaining ones are newer.
	l.closeReader()
	l.reader = audit.NewReader(path)
}

// unread yields the log's new records.
func (l *auditLog) unread() iter.Seq2[*audit.Record, error] {
	return func(yield func(*audit.Record, error) bool) {
		if l.reader == nil {
			return
		}
		l.reader.Filter = l.filter.wanted // only now, because moveTo must find lastLine
		for record, err := range recordsOf(l.reader) {
			if err == nil {
				l.lastLine = record.Line
				l.filter.observe(record)
			}
			if !yield(record, err) {
				return
			}
		}
		if l.path == "" { // the reader must not go on to the files of another log
			l.closeReader()
		}
	}
}

func (l *auditLog) closeReader() {
	if l.reader != nil {
		l.reader.Close()
		l.reader = nil
	}
}
