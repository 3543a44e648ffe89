package console

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/internal/view/timeline"
	"github.com/meridian-kms/meridian/cluster/study/console/page"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/peer/fault"
)

const (
	// indexedRecords is the eventCache.window for the lists of events and messages.
	indexedRecords = 30000
	// indexIdleTimeout is how long the index stays in memory after the last request.
	indexIdleTimeout = 5 * time.Minute
)

// eventCache keeps an eventIndex current. Each request reads only the records that were appended
// since the previous one, so nothing runs while the inspector is closed.
type eventCache struct {
	// window is how many of each Region's newest records a new index reads. The index is rebuilt when it has grown
	// to twice that.
	window uint64
	// maxEvents, if positive, limits what one request reads of a Region. A record can hold hundreds of events.
	maxEvents int
	// key, if set, limits the index to the events of that key, in the whole log.
	key string

	mu        sync.Mutex
	index     *eventIndex // nil until first used, and when idle
	merger    *timeline.Merger
	cursors   map[string]*logCursor
	idleTimer *time.Timer
}

// eventSource is a node's event log.
type eventSource interface {
	Events(context.Context, adminapi.EventQuery) iter.Seq2[adminapi.Event, error]
}

// logCursor is the read position in one Region's event log.
type logCursor struct {
	window uint64         // number of records that the first read returns
	limit  uint64         // number of records after which the cursor is stale; by default 2*indexedRecords
	first  uint64         // first indexed record
	last   adminapi.Event // last event read; zero if none
	stale  bool           // the log no longer contains last, or the index is too large
	err    error          // from the latest read

	// maxEvents, if positive, shortens the first read, and makes the cursor stale if a later one has more events.
	maxEvents int

	key      string // if set, the cursor reads only this key's events, and uses only searched and err
	searched uint64 // the last record that was searched for them
}

// read returns the events after the cursor and advances it. head is the log's newest record; the first
// read covers only the cur.window records up to it. A failure is stored in cur.err.
//
// Later reads start at the last event read, to detect a log that was reset, restored or truncated. If
// that event is gone, or the range read so far has grown too large, read sets cur.stale, and the caller
// must start over with a new cursor.
func (cur *logCursor) read(ctx context.Context, node eventSource, head uint64) (events []adminapi.Event) {
	cur.err = nil
	if cur.key != "" {
		return cur.readKey(ctx, node, head)
	}
	last := cur.last
	firstRead := last.Seq == 0
	if firstRead {
		cur.first = 1
		if head > cur.window {
			cur.first = head - cur.window + 1
		}
	}
	if head > cur.first+cmp.Or(cur.limit, 2*indexedRecords) {
		cur.stale = true
		return nil
	}
	if firstRead && cur.maxEvents > 0 {
		return cur.readBackward(ctx, node, head)
	}
	pastLast := firstRead // whether the stream has passed last, so that the following events are new
	for e, err := range node.Events(ctx, adminapi.EventQuery{From: max(cur.first, last.Seq), Raft: true}) {
		if err != nil {
			cur.err = err
			break
		}
		if pastLast {
			events = append(events, e)
			cur.last = e
			if cur.maxEvents > 0 && len(events) > cur.maxEvents {
				cur.stale = true
				return nil
			}
			continue
		}
		if e.Seq > last.Seq {
			break
		}
		pastLast = sameEvent(&e, &last)
	}
	cur.stale = !pastLast && cur.err == nil
	return events
}

// readBackward is the first read of a cursor with maxEvents. A node streams its log only forward, so this reads ever
// longer ranges of ever older records, and drops the range that exceeds the limit. It always returns the newest record.
func (cur *logCursor) readBackward(ctx context.Context, node eventSource, head uint64) (events []adminapi.Event) {
	oldest := cur.first
	cur.first = head + 1
	for length := uint64(1); cur.first > oldest; length *= 2 {
		from := cur.first - min(length, cur.first-oldest)
		room := cur.maxEvents - len(events)
		if len(events) == 0 {
			room = math.MaxInt
		}
		older, fits, err := readRange(ctx, node, from, cur.first, room)
		if err != nil {
			cur.err = err
			return nil
		}
		if !fits {
			break
		}
		events = append(older, events...)
		cur.first = from
	}
	if len(events) > 0 {
		cur.last = events[len(events)-1]
	}
	return events
}

// readRange returns the events of the records in [from, end), unless there are more than limit.
func readRange(
	ctx context.Context, node eventSource, from, end uint64, limit int,
) (events []adminapi.Event, fits bool, err error) {
	for e, err := range node.Events(ctx, adminapi.EventQuery{From: from, Raft: true}) {
		if err != nil {
			return nil, false, err
		}
		if e.Seq >= end {
			break
		}
		if len(events) >= limit {
			return nil, false, nil
		}
		events = append(events, e)
	}
	return events, true, nil
}

func sameEvent(a, b *adminapi.Event) bool {
	samePosition := a.Seq == b.Seq && a.I == b.I
	return samePosition && a.Time == b.Time && a.Key == b.Key && a.RequestID == b.RequestID
}

// pull passes the new events of all Regions to the merger and returns their number by Region.
func (ec *eventCache) pull(ctx context.Context, c *client.Client) map[string]int {
	batches := make([][]adminapi.Event, len(c.Layout.Regions))
	var wg sync.WaitGroup
	for i, region := range c.Layout.Regions {
		wg.Go(func() {
			cur := ec.cursors[region.Name]
			node, head, err := connect(ctx, c, region)
			cur.err = err
			if err == nil {
				batches[i] = cur.read(ctx, node, head)
			}
		})
	}
	wg.Wait()
	counts := map[string]int{}
	for _, e := range slices.Concat(batches...) {
		ec.merger.Push(e)
		counts[e.Region]++
	}
	return counts
}

// drain indexes the merged events whose causes are known.
func (ec *eventCache) drain() {
	for e, ok := ec.merger.Next(timeline.WaitCauses); ok; e, ok = ec.merger.Next(timeline.WaitCauses) {
		ec.index.add(e)
	}
}

// refresh adds the Regions' new events to the index in causal order, and returns a note for each gap in
// it. Each Region's log has a cursor, which becomes stale if the log was replaced or the index has grown
// too large; refresh then rebuilds the index. It also restarts the timer that frees an unused index. The
// caller holds mu.
func (ec *eventCache) refresh(ctx context.Context, c *client.Client) (gaps []string) {
	regions := c.Layout.Names()
	if ec.idleTimer == nil {
		ec.idleTimer = time.AfterFunc(indexIdleTimeout, func() {
			ec.mu.Lock()
			defer ec.mu.Unlock()
			ec.index = nil
			ec.merger = nil
			ec.cursors = nil
		})
	}
	ec.idleTimer.Reset(indexIdleTimeout)
	stale := func(region string) bool { return ec.cursors[region] == nil || ec.cursors[region].stale }
	if !slices.ContainsFunc(regions, stale) {
		ec.pull(ctx, c)
	}
	if slices.ContainsFunc(regions, stale) { // check again, because pull is what marks a cursor stale
		ec.index = newEventIndex()
		ec.merger = timeline.New(regions...)
		ec.merger.HideLives = ec.key != ""
		ec.cursors = map[string]*logCursor{}
		for _, region := range regions {
			ec.cursors[region] = &logCursor{
				window:    ec.window,
				limit:     2 * ec.window,
				maxEvents: ec.maxEvents,
				key:       ec.key,
			}
		}
		ec.pull(ctx, c)
	}
	// pull has left the new events in the merger. Index those whose causes are known, and then those that
	// were read before their causes.
	ec.drain()
	ec.indexBlocked(ctx, c, regions)

	gaps = []string{}
	for _, region := range regions {
		if cur := ec.cursors[region]; cur.err != nil {
			gaps = append(gaps, fmt.Sprintf("The log of %s may be incomplete: %v.", region, cur.err))
		} else if cur.first > 1 {
			unlisted := fmt.Sprintf("The oldest entries of %s are not listed.", region)
			gaps = append(gaps, unlisted+" Use `meridian events` to read them.")
		}
	}
	return gaps
}

// indexBlocked indexes the events that wait in the merger because they were read before their causes.
// A cause was committed first, so a second read finds it unless its Region is down or it is outside the
// indexed range. The event is then indexed without it.
func (ec *eventCache) indexBlocked(ctx context.Context, c *client.Client, regions []string) {
	var newer map[string]int // by Region, the number of events from the second read, which may keep waiting
	blocked := func(region string) bool { return ec.merger.Waiting(region) > newer[region] }
	if !slices.ContainsFunc(regions, blocked) {
		return
	}
	newer = ec.pull(ctx, c)
	ec.drain()
	for ctx.Err() == nil && slices.ContainsFunc(regions, blocked) {
		e, _ := ec.merger.Next(timeline.WaitNone)
		ec.index.add(e)
		ec.drain()
	}
}

// linkStates describes the replication links, to classify messages that were not delivered.
type linkStates struct {
	Links  view.Lags    `json:"links"`
	Faults []fault.Rule `json:"faults"`
}

// resolve returns a copy of m with the reason why it is pending. If the sender has nothing queued
// for the receiver, the message is no longer pending.
func (s *linkStates) resolve(m message) *message {
	i := -1
	for j, l := range s.Links {
		if l.From == m.From && l.To == m.To {
			i = j
		}
	}
	switch {
	case m.State != messagePending:
	case i < 0:
		m.Reason = m.From + " has no leader"
	case s.Links[i].PendingKeys == 0:
		m.State, m.Reason = messageSuperseded, "no longer queued, and changed nothing in "+m.To
	case s.Links[i].Paused:
		m.Paused = true
		m.Reason = "replication is paused"
	case partitioned(s.Faults, m.From, m.To):
		m.Reason = "the Regions are partitioned; the sender retries"
	case !s.Links[i].LinkUp:
		m.Reason = "the link is down; the sender retries"
	case s.Links[i].DelayedKeys > 0:
		m.Reason = "the lag profile delays this link"
	}
	return &m
}

// partitioned reports whether an injected partition blocks all messages from one Region or node to another.
func partitioned(faults []fault.Rule, from, to string) bool {
	return slices.ContainsFunc(faults, func(r fault.Rule) bool {
		forward := layout.Covers(r.A, from) && layout.Covers(r.B, to)
		backward := layout.Covers(r.A, to) && layout.Covers(r.B, from) && !r.OneWay
		return r.Kind == fault.Partition && (forward || backward)
	})
}

// An indexReader builds a response from the index. gaps has a note for each part that the index lacks.
type indexReader func(x *eventIndex, links *linkStates, gaps []string) any

// snapshot calls read with the current index, under the cache's lock. Responses must copy messages
// with linkStates.resolve, because a later refresh updates them.
func (ec *eventCache) snapshot(r inspectRequest, read indexReader) (any, error) {
	faults, err := r.cluster.Faults()
	if err != nil {
		return nil, err
	}
	ec.mu.Lock()
	defer ec.mu.Unlock()
	// Sample the queues before and after the logs, so that a message that is queued or delivered in
	// between does not look superseded.
	before := queryNodes(r.Context(), r.cluster, fromLeaders, (*adminapi.Client).Lag)
	gaps := ec.refresh(r.Context(), r.cluster)
	links := view.Lags(queryNodes(r.Context(), r.cluster, fromLeaders, (*adminapi.Client).Lag))
	links.MarkPartitions(faults)
	for i, l := range links {
		for _, b := range before {
			if b.From == l.From && b.To == l.To {
				links[i].PendingKeys = max(l.PendingKeys, b.PendingKeys)
			}
		}
	}
	return read(ec.index, &linkStates{links, append([]fault.Rule{}, faults...)}, gaps), nil
}

// resolveEvent returns a copy of e with its messages resolved.
func (s *linkStates) resolveEvent(e *indexedEvent) *indexedEvent {
	resolved := *e
	resolved.Sends = nil
	for _, m := range e.Sends {
		resolved.Sends = append(resolved.Sends, s.resolve(*m))
	}
	return &resolved
}

// listEvents lists events, newest first. With "cause", a request ID or REGION/ENTRY, it lists the direct
// and indirect effects of that cause, oldest first. With "plain", it omits internal events. With "brief", it
// lists one event for each request and each change that a client can observe. The query parameters
// "region" and "key" filter the list.
func (ec *eventCache) listEvents(r inspectRequest) (any, error) {
	region := r.query.Get("region")
	plain, brief := r.query.Has("plain"), r.query.Has("brief")
	selectsKey := r.keyIDFilter()
	cause, err := r.causeFilter()
	if err != nil {
		return nil, err
	}

	return ec.snapshot(r, func(ei *eventIndex, links *linkStates, gaps []string) any {
		list := newListPage[*indexedEvent](r.page)
		effects := timeline.NewConsequences(cause)
		order := slices.Backward(ei.events)
		if cause != "" {
			order = slices.All(ei.events)
		}
		listed := map[string]*indexedCommand{} // for brief, the last command listed of each Region
		for _, e := range order {
			caused := cause == "" || effects.Add(&e.Entry) // Add must see every event, to follow the chain
			hidden := plain && e.Sentence == ""            // internal events have no description
			inRegion := region == "" || e.Region == region
			matches := caused && !hidden && inRegion && selectsKey(e.Key)
			switch c := e.Command; {
			case !matches:
			case !brief:
				list.add(e)
			case c != nil && c.Brief && c != listed[e.Region]:
				listed[e.Region] = c
				list.add(c.main)
			}
		}
		// Add the delivery state of the replication messages that each listed event sent.
		for i, e := range list.Rows {
			list.Rows[i] = links.resolveEvent(e)
		}
		return struct {
			listPage[*indexedEvent]
			Gaps []string `json:"gaps"`
		}{list, gaps}
	})
}

// getRecord returns the events of one log record with their payloads, from which the node has
// removed all key material.
func (ec *eventCache) getRecord(r inspectRequest) (any, error) {
	seq, err := r.seq()
	if err != nil {
		return nil, err
	}
	region, err := r.cluster.Region(r.query.Get("region"))
	if err != nil {
		return nil, err
	}
	node, head, err := connect(r.Context(), r.cluster, *region)
	if err != nil {
		return nil, err
	}
	if seq > head {
		return nil, page.BadRequestError(fmt.Sprintf("the event log of %s has no such record yet", region.Name))
	}
	events := []*indexedEvent{}
	for e, err := range node.Events(r.Context(), adminapi.EventQuery{From: seq, Raft: true}) {
		if err != nil {
			return nil, err
		}
		if e.Seq != seq {
			break
		}
		events = append(events, &indexedEvent{Entry: timeline.Entry{Event: e, Text: e.Type}})
	}
	// The index has each event's description, cause and messages, but not its payload, so combine the
	// two. e.I is the event's position in its record.
	return ec.snapshot(r, func(ei *eventIndex, links *linkStates, _ []string) any {
		for _, e := range ei.events {
			if e.Seq == seq && e.Region == region.Name && e.I < len(events) {
				payload := events[e.I].Data
				events[e.I] = links.resolveEvent(e)
				events[e.I].Data = payload
			}
		}
		return map[string]any{"events": events, "head": head}
	})
}
