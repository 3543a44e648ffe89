package audit

import (
	"encoding/hex"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/meridian-kms/meridian/internal/fsync"
	"github.com/meridian-kms/meridian/internal/panics"
)

// Default limits for the zero fields of a [Config].
const (
	DefaultMaxFile   = 16 << 20 // bytes
	DefaultMaxFiles  = 8
	DefaultQueue     = 8192
	DefaultMaxQueued = 32 << 20 // bytes of queued requests
)

// Config configures an audit [Log].
type Config struct {
	Dir    string // created if missing
	Region string
	Node   string
	// NewID generates a CloudTrail event ID.
	NewID func() string
	// Resolve maps a key ID or alias in an account to a key ARN, or "" if no such key exists. If
	// Resolve is nil, key identifiers in requests are not resolved.
	Resolve func(account, id string) string
	// Now returns Region time in Unix milliseconds, used to timestamp AuditRecordsLost records.
	Now func() int64
	// Logger receives write errors. If nil, they are discarded.
	Logger *slog.Logger

	MaxFileBytes int64 // maximum file size in bytes; 0 means DefaultMaxFile
	MaxFiles     int   // number of files to retain; 0 means DefaultMaxFiles
	Queue        int   // maximum number of queued requests; 0 means DefaultQueue
	MaxQueued    int64 // maximum bytes of queued requests; 0 means DefaultMaxQueued
}

func (c *Config) setDefaults() {
	if c.MaxFileBytes == 0 {
		c.MaxFileBytes = DefaultMaxFile
	}
	if c.MaxFiles == 0 {
		c.MaxFiles = DefaultMaxFiles
	}
	if c.Queue == 0 {
		c.Queue = DefaultQueue
	}
	if c.MaxQueued == 0 {
		c.MaxQueued = DefaultMaxQueued
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	if c.Now == nil {
		c.Now = func() int64 { return time.Now().UnixMilli() }
	}
}

// A Log is the audit log of one node. Create one with [Open].
type Log struct {
	config      Config
	interrupted bool // the log was not closed before Open
	queue       chan *queueItem
	queuedBytes atomic.Int64 // estimated memory held by queued requests
	enqueued    atomic.Int64
	handled     atomic.Int64          // those of them that were written or dropped
	lost        atomic.Int64          // dropped records not yet reported by an AuditRecordsLost record
	total       atomic.Int64          // records dropped since Open
	end         atomic.Pointer[chain] // hash chain tip of the written records
	synced      atomic.Pointer[chain] // hash chain tip at the last fsync

	closing sync.RWMutex // read-locked by Note, write-locked by Close
	closed  bool
	done    chan struct{} // closed when the writer goroutine exits
}

// Open opens the audit log in c.Dir, appending to existing files, and starts the writer goroutine.
func Open(c Config) (*Log, error) {
	c.setDefaults()
	files, err := openFiles(&c)
	if err != nil {
		return nil, err
	}
	interrupted := IsOpen(c.Dir)
	if err := markOpen(&c, files); err != nil { // a node must start even if its disk is full
		c.Logger.Warn("the audit log may not show records that a crash loses", "dir", c.Dir, "err", err)
	}
	// A power loss must lose neither the marker nor the names of the log's file and directory.
	if err := errors.Join(fsync.Dir(c.Dir), fsync.Dir(filepath.Dir(c.Dir))); err != nil {
		c.Logger.Warn("the audit log may not show records that a power loss drops", "dir", c.Dir, "err", err)
	}
	l := &Log{config: c, interrupted: interrupted, queue: make(chan *queueItem, c.Queue), done: make(chan struct{})}
	l.end.Store(&chain{number: files.end.number, last: files.end.last})
	l.synced.Store(new(chain))
	go l.write(files)
	return l, nil
}

// queueItem is a KMS request, an STS request or an event waiting to be recorded.
type queueItem struct {
	call  Call
	event *Event
	sts   *STSCall
	size  int64 // estimated memory retained, in bytes
}

func (q *queueItem) requestID() string {
	switch {
	case q.event != nil:
		return q.event.Caller.RequestID
	case q.sts != nil:
		return q.sts.RequestID
	}
	return q.call.Call.RequestID
}

// Record queues an audit record for c. It never blocks: if the queue is full, the record is dropped
// and counted as lost.
func (l *Log) Record(c Call) {
	l.enqueue(&queueItem{call: c, size: int64(2*len(c.Call.Raw.Body) + 1024)})
}

func (l *Log) enqueue(q *queueItem) {
	l.closing.RLock()
	defer l.closing.RUnlock()
	l.enqueued.Add(1)
	if !l.closed && l.queuedBytes.Add(q.size) <= l.config.MaxQueued {
		select {
		case l.queue <- q:
			return
		default:
		}
	}
	if !l.closed {
		l.queuedBytes.Add(-q.size)
	}
	l.handled.Add(1)
	l.lost.Add(1)
	l.total.Add(1)
}

// Lost returns the number of dropped records that no AuditRecordsLost record has reported yet.
func (l *Log) Lost() int64 { return l.lost.Load() }

// Flush waits until the queued records are written, and then syncs them. It has no timeout.
func (l *Log) Flush() error {
	noted := l.enqueued.Load()
	for l.handled.Load() < noted {
		time.Sleep(batchDelay)
	}
	return l.Sync()
}

// Sync fsyncs the records written so far, so that they survive a power loss. It has no timeout.
func (l *Log) Sync() error {
	end := l.end.Load()
	if *end == *l.synced.Load() {
		return nil
	}
	existing, err := fileNumbers(l.config.Dir)
	if err != nil || len(existing) == 0 {
		return err
	}
	newest, err := os.Open(filepath.Join(l.config.Dir, fileName(existing[len(existing)-1]))) // older files were synced on rotation
	if err != nil {
		return err
	}
	defer newest.Close()
	if err := newest.Sync(); err != nil {
		return err
	}
	l.synced.Store(end)
	return nil
}

// Head identifies the last record that Sync made durable. Other nodes store it to detect a
// rewritten log. It returns the zero Head if no record has been synced.
func (l *Log) Head() Head {
	end := l.synced.Load()
	if end.number == 0 {
		return Head{}
	}
	return Head{Number: end.number, Hash: hex.EncodeToString(end.last[:])}
}

// Stats holds the counters of an audit [Log].
type Stats struct {
	Queued int   // requests and events waiting to be written
	Lost   int64 // records dropped since Open
}

// Stats returns the current queue length and drop count.
func (l *Log) Stats() Stats { return Stats{Queued: len(l.queue), Lost: l.total.Load()} }

// Close flushes the queue and stops the writer. Later calls to Note are counted as lost.
func (l *Log) Close() {
	l.closing.Lock()
	if !l.closed {
		l.closed = true
		close(l.queue)
	}
	l.closing.Unlock()
	<-l.done
}

const (
	maxBatch = 256 << 10 // soft limit on one write, in bytes; the last record may exceed it
	// batchDelay is how long the writer waits to batch records. On a busy node, one write per
	// record would cost more than encoding the record.
	batchDelay = 5 * time.Millisecond
)

// write is the writer goroutine. It encodes and writes audit records in batches until the queue is closed. Each
// record holds the hash of the previous one, which forms a chain.
//
// l.lost counts the records that were dropped, by a full queue or a failed write, and that the log does not
// mention yet. The next batch, or a final write at shutdown, reports them in an AuditRecordsLost record.
func (l *Log) write(files *files) {
	defer close(l.done)
	defer l.markClosed()
	defer files.close()

	r := newRecorder(&l.config)
	var batch []byte
	// Files are rotated only between batches, so keep a batch well below the size of a file.
	batchLimit := int(min(maxBatch, l.config.MaxFileBytes/4))
	for first := range l.queue {
		time.Sleep(batchDelay) // let more records queue up
		r.end = files.chain()  // continue the hash chain from what was written, since the last write may have failed
		r.rotation = files.takeRotation()
		batch = l.record(batch[:0], r, first)
		batched := int64(1)
		for len(batch) < batchLimit && len(l.queue) > 0 {
			next, ok := <-l.queue
			if !ok {
				break
			}
			batch = l.record(batch, r, next)
			batched++
		}

		lostEarlier := l.lost.Swap(0)
		if lostEarlier > 0 {
			batch = r.appendLoss(batch, lostEarlier)
		}

		chainTip := r.end // the number and hash of the batch's last record
		written := files.write(batch, chainTip)
		if written {
			l.end.Store(&chainTip) // for other goroutines
		} else {
			l.lost.Add(lostEarlier + batched) // the report of the earlier losses was lost with the batch
			l.total.Add(batched)              // a statistic of all losses, which already includes the earlier ones
		}
		l.handled.Add(batched)
	}

	if lost := l.lost.Swap(0); lost > 0 {
		r.end = files.chain()
		loss := r.appendLoss(nil, lost)
		if written := files.write(loss, r.end); !written {
			l.config.Logger.Warn("audit records were lost", "records", lost)
		}
	}
}

// record appends the audit record for q to b. If encoding panics, only that record is lost.
func (l *Log) record(b []byte, r *recorder, q *queueItem) (more []byte) {
	l.queuedBytes.Add(-q.size)
	end := r.end
	defer func() {
		if p := recover(); p != nil {
			l.config.Logger.Error("cannot encode an audit record", "request", q.requestID(), panics.Details(p))
			more, r.end = b, end
			l.lost.Add(1)
			l.total.Add(1)
		}
	}()
	switch {
	case q.event != nil:
		return r.appendEvent(b, q.event)
	case q.sts != nil:
		return r.appendSTS(b, q.sts)
	}
	return r.appendCall(b, &q.call)
}

// appendLoss appends an AuditRecordsLost record with the number of dropped records.
func (r *recorder) appendLoss(b []byte, lost int64) []byte {
	var details object
	details.beginUnnamed()
	details.number("records", lost)
	details.end()
	return r.appendNotice(b, "AuditRecordsLost", r.config.Now(), details.b)
}

// appendNotice appends a record about the audit log itself.
func (r *recorder) appendNotice(b []byte, name string, atMillis int64, details []byte) []byte {
	e := &entry{
		identity: ownIdentity(""), at: atMillis, name: name, source: internal, agent: internal,
		id: r.config.NewID(), kind: serviceEvent, serviceDetails: details,
	}
	return e.append(b, r, "")
}

// ownIdentity returns the CloudTrail userIdentity for actions taken by KMS itself.
func ownIdentity(account string) []byte {
	var o object
	o.beginUnnamed()
	o.text("accountId", account)
	o.text("invokedBy", internal)
	o.end()
	return o.b
}
