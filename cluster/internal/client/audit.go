package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"os"
	"path/filepath"
	"slices"

	"github.com/meridian-kms/meridian/region/api/audit"
	"github.com/meridian-kms/meridian/region/layout"
)

// AuditQuery selects audit log records.
type AuditQuery struct {
	Regions []string // empty means all Regions
	Key     string   // key ID or ARN; empty means all keys
	Request string   // request ID; empty means all requests
	Failed  bool     // select only failed requests
	Follow  bool     // keep streaming new records
}

// mention returns a text that the line of every matching record contains.
func (q AuditQuery) mention() string {
	text := cmp.Or(q.Request, q.Key)
	if text == "" && q.Failed {
		return `"errorCode"`
	}
	return text
}

// Audit passes the matching audit log records of all nodes to show, merged by time. It reads the
// log files directly, so it covers stopped, removed, replaced and lost nodes too. With q.Follow it
// then polls for new records until ctx is done, also in the logs of later nodes and, if q.Regions is empty, of later
// Regions. After a reset or a purge, it starts over with the new logs.
//
// If records may be missing and no record passed to show says so, Audit warns through c.Note.
func (c *Client) Audit(ctx context.Context, q AuditQuery, show func(*audit.Record) error) error {
	return c.readAcrossResets(ctx, q.Regions, func(c *Client) error { return c.mergeAuditLogs(ctx, q, show) })
}

// mergeAuditLogs is like Audit, but returns freshness.ErrReplaced instead of starting over.
func (c *Client) mergeAuditLogs(ctx context.Context, q AuditQuery, show func(*audit.Record) error) error {
	regions, err := c.regions(q.Regions)
	if err != nil {
		return err
	}
	tail := auditTail{
		client:         trackingClient{Client: *c},
		regions:        q.Regions,
		substring:      q.mention(),
		downloadFailed: map[string]bool{},
	}
	defer tail.close()
	if q.Follow { // c may predate a reset, and starting over later would repeat the records
		if err := tail.client.refresh(); err != nil {
			return err
		}
	}

	for _, r := range regions {
		if err := c.downloadAuditLogs(ctx, r.Names()); err != nil {
			c.Note("%v", err) // continue with the records that were downloaded earlier
			tail.downloadFailed[r.Name] = true
		}
		dirs, err := c.auditDirs(r)
		if err != nil {
			return err
		}
		c.warnUnclosedLogs(r, dirs)
	}
	if err := tail.scan(regions); err != nil {
		return err
	}

	isNew := newDeduplicator() // every node logs the Region's own actions, such as automatic rotation
	gaps := auditGaps{key: q.Key}
	showIfWanted := func(r *audit.Record) error {
		if filtered := q.Key != "" || q.Failed; filtered {
			gaps.observe(r)
		}
		matches := (q.Key == "" || r.Concerns(q.Key)) && (!q.Failed || r.Event.ErrorCode != "")
		if !matches || (q.Request != "" && r.Event.RequestID != q.Request) {
			return nil
		}
		if !isNew(r) {
			return nil
		}
		return show(r)
	}
	if err := mergeRecords(ctx, tail.logs, showIfWanted); err != nil {
		return err
	}
	gaps.warn(c.Note)
	if !q.Follow {
		return nil
	}
	return tail.follow(ctx, func(r *audit.Record) error {
		defer gaps.warn(c.Note)
		return showIfWanted(r)
	})
}

// downloadAuditLogs updates the local copies of the audit logs of those nodes that run on other hosts.
func (c *Client) downloadAuditLogs(ctx context.Context, nodes []string) error {
	nameInNodeDir := filepath.Base(c.Dir.Node("").Audit())
	return c.fetch(ctx, nodes, nameInNodeDir)
}

// newDeduplicator returns a filter that accepts each audit event once. A request is logged by one
// node only, but every node logs the Region's own actions, such as automatic rotation, under the
// same event ID.
func newDeduplicator() func(*audit.Record) bool {
	seen := map[string]bool{}
	return func(r *audit.Record) bool {
		if r.Event.Identity.InvokedBy == "" || r.Event.ID == "" {
			return true
		}
		known := seen[r.Event.ID]
		seen[r.Event.ID] = true
		return !known
	}
}

// mergeRecords does a k-way merge of the audit logs by time and passes each record to show.
func mergeRecords(ctx context.Context, logs []*auditLog, show func(*audit.Record) error) error {
	type head struct {
		record *audit.Record
		next   func() (*audit.Record, error, bool)
	}
	var heads []*head
	for _, log := range logs {
		next, stop := iter.Pull2(log.unread())
		defer stop()
		heads = append(heads, &head{next: next})
	}
	advance := func(h *head) error {
		record, err, _ := h.next() // record and err are both nil at the end of the log
		h.record = record
		return err
	}
	for _, h := range heads {
		if err := advance(h); err != nil {
			return err
		}
	}
	for ctx.Err() == nil {
		heads = slices.DeleteFunc(heads, func(h *head) bool { return h.record == nil })
		if len(heads) == 0 {
			return nil
		}
		first := slices.MinFunc(heads, func(a, b *head) int { return byTime(a.record, b.record) })
		if err := show(first.record); err != nil {
			return err
		}
		if err := advance(first); err != nil {
			return err
		}
	}
	return nil
}

func byTime(a, b *audit.Record) int {
	return cmp.Compare(a.Event.Meridian.TimeMillis, b.Event.Meridian.TimeMillis)
}

// errStopIteration aborts Reader.Read when the consumer of an iterator stops early.
var errStopIteration = errors.New("enough")

// recordsOf yields the unread audit records of r, up to the current end of the log.
func recordsOf(r *audit.Reader) iter.Seq2[*audit.Record, error] {
	return func(yield func(*audit.Record, error) bool) {
		err := r.Read(func(record *audit.Record) error {
			if !yield(record, nil) {
				return errStopIteration
			}
			return nil
		})
		if err != nil && !errors.Is(err, errStopIteration) {
			yield(nil, err)
		}
	}
}

// auditDirs returns a Region's audit log directories: first one per current node, then those
// retained from former nodes.
func (c *Client) auditDirs(r *layout.Region) (dirs []string, err error) {
	for _, n := range r.Nodes {
		dirs = append(dirs, c.Dir.Node(n.Name).Audit())
	}
	kept := c.Dir.RetainedAudit(r.Name)
	entries, err := os.ReadDir(kept)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("list the audit logs of former nodes: %w", err)
	}
	for _, e := range entries {
		if e.IsDir() {
			dirs = append(dirs, filepath.Join(kept, e.Name()))
		}
	}
	return dirs, nil
}
