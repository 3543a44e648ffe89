package recorder

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/meridian-kms/meridian/cluster/check/history"
	"github.com/meridian-kms/meridian/cluster/check/recording"
	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/internal/faults/faultlog"
	"github.com/meridian-kms/meridian/cluster/internal/view/logevent"
	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/eventlog/codec"
	"github.com/meridian-kms/meridian/internal/wake"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/api/awsjson"
	"github.com/meridian-kms/meridian/region/layout"
)

// Timing of a [monitor].
const (
	monitorInterval = 500 * time.Millisecond
	monitorTimeout  = 3 * time.Second // for reading one Region's log
)

// lookBack is how many records before its first position in a Region's log a [monitor] reads. That
// position is at most one monitorInterval later than the recording's first response.
const lookBack = 1024

// A monitor adds to a recording what its requests do not show: the faults and operator actions, and
// the writes that did not pass through this gateway.
//
// Those writes may have gone to a node's own port, through another gateway or through the admin API,
// and the node that served them may be gone. Only the Regions' logs are sure to have them, so the
// monitor follows the logs and marks each write whose request ID the gateway did not issue.
type monitor struct {
	rec    *history.Recorder
	client client.Client // its File is stale; see current
	faults *recording.FaultMarker
	stop   context.CancelFunc
	tasks  sync.WaitGroup
	ctx    context.Context
	// polling holds an element during a poll. Unlike a mutex, it lets virtual time pass meanwhile.
	polling chan struct{}
	// identity is the version of the identity file at the last poll, which began at identityChecked.
	identity        string
	identityChecked int64
	earlier         []recording.File // the parts that this recording continues

	mu             sync.Mutex
	unloggedWrites map[string]int        // numbers the recorded writes that no log has shown yet, by request ID
	writes         int                   // the last such number
	created        map[string]bool       // IDs of the keys that recorded requests have created or replicated
	cursors        map[string]*logCursor // by Region; empty until a response shows a position
	bypassed       bool                  // some write has bypassed the gateway
	resetAt        int64                 // when the last reset began; the logs are newer

	direct        uint64             // requests to the nodes' own ports during the recording
	directCounted map[nodeRun]uint64 // the latest counter of each node

	inherited map[string]history.LogPosition // where the earlier parts stopped, by Region; nil until loaded
	resumed   map[string]bool                // the Regions whose logs have been read from there
}

// A logCursor is how far the monitor has read a Region's log.
type logCursor struct {
	log string // identifies the log, as in a session token
	seq uint64
	// The records after seq were committed after the time since. That is the start of the last read
	// but one, because a new leader may not have applied every committed record.
	since, lastRead int64
	// The records up to start may be older than the recording. They matter only if they concern a key
	// that it has created, because that key is known to be absent elsewhere, and after a reset.
	start uint64
	// inherited is set while the cursor catches up from its position in the previous part.
	inherited bool
}

// newCursor returns the cursor of a Region's first known position. m.mu must be held.
func (m *monitor) newCursor(region, log string, seq uint64) *logCursor {
	cursor := &logCursor{log: log, seq: seq, start: seq, since: m.resetAt, lastRead: m.resetAt}
	if len(m.created) > 0 && m.cursors[region] == nil {
		cursor.seq -= min(seq, lookBack)
	}
	return cursor
}

func startMonitor(c client.Client, rec *history.Recorder, earlier []recording.File) *monitor {
	m := &monitor{
		rec:            rec,
		client:         c,
		faults:         recording.NewFaultMarker(faultlog.Open(c.Dir, nil), rec),
		earlier:        earlier,
		resumed:        map[string]bool{},
		unloggedWrites: map[string]int{},
		created:        map[string]bool{},
		cursors:        map[string]*logCursor{},
		polling:        make(chan struct{}, 1),

		directCounted: map[nodeRun]uint64{},
	}
	m.identity = identityVersion(c.Dir)
	m.ctx, m.stop = context.WithCancel(context.Background())
	if n := len(earlier); n > 0 {
		m.faults.Backdate(earlier[n-1].Header.Began)
	}
	m.faults.Write()
	m.tasks.Go(func() {
		for wake.Sleep(m.ctx, monitorInterval) == nil {
			m.poll(m.ctx)
		}
	})
	return m
}

// finish writes the last marks. A Region whose log cannot be read is taken to have had no further
// unrecorded writes, unless the recording has had some.
func (m *monitor) finish() {
	m.stop()
	m.tasks.Wait()
	unread := m.poll(context.Background())
	m.mu.Lock()
	defer m.mu.Unlock()
	m.markDirectRequests()
	for _, region := range unread {
		if cursor := m.cursors[region]; cursor != nil && m.bypassed {
			m.rec.AddMark(history.Mark{
				Text:  "writes in " + region + " may have bypassed the gateway",
				Kind:  history.KindBypass,
				At:    cursor.since,
				Until: m.rec.Now(),
				Place: region,
			})
		}
	}
}

// expect notes that the gateway is about to forward a write.
func (m *monitor) expect(requestID string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.writes++
	m.unloggedWrites[requestID] = m.writes
}

// observe notes a recorded response. The writes before the first session token of a log are part of the
// state with which the recording begins.
func (m *monitor) observe(call *history.Exchange) {
	m.mu.Lock()
	defer m.mu.Unlock()
	log, seq, ok := history.ParseSessionToken(call.ResponseHeader.Get(awsjson.SessionHeader))
	if cursor := m.cursors[call.Region]; ok && (cursor == nil || cursor.log != log) {
		m.cursors[call.Region] = m.newCursor(call.Region, log, seq)
	}
	if call.Operation != "CreateKey" && call.Operation != "ReplicateKey" {
		return
	}
	var out struct{ KeyMetadata, ReplicaKeyMetadata *kmsapi.KeyMetadata }
	_ = json.Unmarshal(call.ResponseBody, &out) // an error has no metadata
	if key := cmp.Or(out.KeyMetadata, out.ReplicaKeyMetadata); key != nil {
		m.created[*key.KeyId] = true
	}
}

// forgetLogs stops reading the logs until a response shows a position in a new one.
func (m *monitor) forgetLogs() {
	m.polling <- struct{}{}
	defer func() { <-m.polling }()
	m.mu.Lock()
	defer m.mu.Unlock()
	clear(m.cursors)
	m.resetAt = m.rec.Now()
}

// current returns a client for the nodes that the cluster has now.
func (m *monitor) current() *client.Client {
	c := m.client
	if file, err := layout.ReadCluster(c.Dir); err == nil {
		c.Layout = file
	}
	return &c
}

// poll writes the marks for what has happened since the last call. It returns the Regions whose logs
// it could not read.
func (m *monitor) poll(ctx context.Context) (unread []string) {
	m.polling <- struct{}{}
	defer func() { <-m.polling }()
	m.faults.Write()
	m.markIdentityChange()
	m.loadEarlierParts()
	m.mu.Lock()
	resuming := len(m.earlier) > 0 && len(m.resumed) == 0
	idle := len(m.cursors) == 0 && !resuming
	m.mu.Unlock()
	if idle {
		return nil
	}
	c := m.current()
	errs := make([]error, len(c.Layout.Regions))
	var reads sync.WaitGroup
	for i := range errs {
		reads.Go(func() { errs[i] = m.readLog(ctx, c, &c.Layout.Regions[i]) })
	}
	reads.Wait()
	for i, err := range errs {
		if err != nil {
			unread = append(unread, c.Layout.Regions[i].Name)
		}
	}
	return unread
}

// markIdentityChange marks an edit of the identity file. Nodes apply one by themselves, so the history of
// faults need not have it.
func (m *monitor) markIdentityChange() {
	since := m.identityChecked
	m.identityChecked = m.rec.Now()
	version := identityVersion(m.client.Dir)
	if version == m.identity {
		return
	}
	m.identity = version
	m.rec.AddMark(history.Mark{
		Text:  "the identity file has changed",
		Kind:  string(faultlog.Identity),
		At:    since,
		Until: m.rec.Now(),
	})
}

// identityVersion returns a text that changes with the identity file. It is empty if there is no such file.
func identityVersion(dir layout.Dir) string {
	info, err := os.Stat(dir.IdentityFile())
	if err != nil {
		return ""
	}
	return fmt.Sprint(info.ModTime().UnixNano(), info.Size())
}

// readLog reads a Region's new log records from its leader and advances the Region's cursor. For each
// write that bypassed the gateway, and is therefore missing from the recording, it adds a mark to the
// recording: an interval of time in which the checkers must allow for an unseen write.
func (m *monitor) readLog(ctx context.Context, c *client.Client, region *layout.Region) error {
	ctx, cancel := context.WithTimeout(ctx, monitorTimeout)
	defer cancel()
	began := m.rec.Now()
	statuses := m.statuses(ctx, c, region)
	leaderName, _ := client.LeaderOf(statuses)
	if leaderName == "" {
		return fmt.Errorf("%s has no leader", region.Name)
	}
	leaderStatus := statuses[leaderName]
	cursor := m.cursor(region.Name, leaderStatus) // cursor.seq is the last record read
	if leaderStatus.Seq > cursor.seq {
		leader, err := adminapi.Connect(c.Network, c.Dir, leaderName)
		if err != nil {
			return err
		}
		for stored, err := range leader.Records(ctx, cursor.seq+1) {
			if err != nil {
				// The records up to cursor.start were in the log before the monitor started. They rarely
				// matter, and reading them fails for good if they are archived, so skip them next time.
				cursor.seq = max(cursor.seq, cursor.start)
				if cursor.inherited && ctx.Err() == nil { // the records since the previous part may be archived too
					m.skipTo(leaderStatus.Seq, region.Name, cursor)
				}
				return err
			}
			record, err := codec.DecodeRecord(stored.Record)
			if err != nil {
				return err
			}
			cursor.seq = stored.Seq
			m.markBypasses(region.Name, cursor, record)
		}
	}
	m.markResumed(region.Name, cursor)

	// The next marks will start at cursor.since, so every unread record must have been committed after it. The
	// start of this read would be too late, because a new leader may not have applied, and so not returned,
	// every committed record. Use the start of the previous read.
	m.mu.Lock()
	defer m.mu.Unlock()
	cursor.since = cursor.lastRead
	cursor.lastRead = began
	return nil
}

// cursor returns the cursor of a Region. It starts at the head of a log that the monitor has not seen,
// unless the recording continues an earlier part.
func (m *monitor) cursor(region string, head adminapi.Status) *logCursor {
	m.mu.Lock()
	defer m.mu.Unlock()
	log := fmt.Sprintf("%s.%d", region, head.Life) // the life, or recovery epoch, increases when a log is replaced
	cursor := m.cursors[region]
	isNewLog := cursor == nil || cursor.log != log
	switch {
	case m.mustResume(region) && (isNewLog || !cursor.inherited):
		m.cursors[region] = m.resumeCursor(region, log, head.Seq)
	case isNewLog:
		m.cursors[region] = m.newCursor(region, log, head.Seq)
	}
	return m.cursors[region]
}

// markBypasses adds a mark to the recording for each key or alias that a client changed in this log
// record without going through the gateway, so that the checkers can allow for the write. Its exact time
// is unknown, so the mark lasts from cursor.since, the earliest time of the record's commit, until now.
func (m *monitor) markBypasses(region string, cursor *logCursor, record *eventlog.Record) {
	foreign := m.foreignWrites(record) // the operations that this gateway did not forward, by request ID
	if len(foreign) == 0 {
		return
	}
	var last history.Mark
	for _, e := range adminapi.EventsOf(region, cursor.seq, record) {
		operation := foreign[e.RequestID]
		if operation == "" { // a record can hold several requests, and this event's did not bypass the gateway
			continue
		}
		mark := history.Mark{
			Kind:      history.KindBypass,
			At:        cursor.since,
			Place:     region,
			Key:       e.Key,
			Operation: operation,
			Position:  fmt.Sprintf("%s.%d", cursor.log, cursor.seq),
		}
		if strings.HasSuffix(operation, "Alias") {
			mark.Key = ""
			mark.Alias = logevent.Decode(&e).Name
		}
		target := cmp.Or(mark.Key, mark.Alias)
		duplicate := mark == last // one request can cause several events
		if target == "" || duplicate {
			continue
		}
		// A write from before the recording needs no mark: it is part of the state with which the recording begins.
		duringRecording := m.noteBypass(cursor, e.Key) // if so, also notes that the recording has missed a write
		if !duringRecording {
			continue
		}
		last = mark
		mark.Text = fmt.Sprintf("%s of %s in %s bypassed the gateway", operation, target, region)
		mark.Until = m.rec.Now()
		m.rec.AddMark(mark)
	}
}

// noteBypass notes an unrecorded write to a key, and reports whether it may be as new as the recording.
func (m *monitor) noteBypass(at *logCursor, key string) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	isNew := at.seq > at.start || m.created[key]
	m.bypassed = m.bypassed || (isNew && !at.inherited) // writes between two parts predict no further ones
	return isNew
}

// foreignWrites returns the KMS operations in a log record that the gateway did not forward, by
// request ID.
func (m *monitor) foreignWrites(record *eventlog.Record) map[string]string {
	m.mu.Lock()
	defer m.mu.Unlock()
	foreign := map[string]string{}
	for _, command := range record.Commands {
		_, isKMS := kmsapi.Lookup(command.Operation)
		_, isOwn := m.unloggedWrites[command.RequestID]
		if isKMS && !isOwn {
			foreign[command.RequestID] = command.Operation
		}
		delete(m.unloggedWrites, command.RequestID)
	}
	return foreign
}
