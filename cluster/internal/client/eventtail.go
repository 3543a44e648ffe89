package client

import (
	"context"
	"fmt"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/client/freshness"
	"github.com/meridian-kms/meridian/cluster/internal/view/logevent"
	"github.com/meridian-kms/meridian/internal/wake"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/layout"
)

// sourceCheckInterval is how often an eventTail checks that it still reads the right node.
const sourceCheckInterval = time.Second

// An eventTail follows one Region's event log across elections, changes of membership and recoveries.
//
// A leader that is isolated or paused keeps its stream open, but gets no more events. So the tail does not wait for
// the stream to break: it keeps choosing the best node, and moves when the choice changes. Nodes stream only
// committed records, so within one life, a position means the same on all of them.
type eventTail struct {
	client trackingClient
	region string
	query  adminapi.EventQuery
	merger *streamMerger

	firstLife uint64      // the Region's life when the tail started
	cursor    eventCursor // belongs to the open stream, if there is one
	wasStale  bool        // at the previous check
}

func newEventTail(c trackingClient, r *layout.Region, q adminapi.EventQuery, m *streamMerger) *eventTail {
	return &eventTail{client: c, region: r.Name, query: q, merger: m, firstLife: r.Life, cursor: eventCursor{life: 1}}
}

// eventSource is a node in one life of its Region. The zero value means that no node responds.
type eventSource struct {
	node string
	life uint64
}

// run passes the Region's events to the merger until ctx is done or the cluster is replaced.
func (t *eventTail) run(ctx context.Context) {
	var stream *eventStream
	defer func() { stream.close() }()
	for ctx.Err() == nil {
		start := time.Now()
		source, err := t.chooseSource(ctx)
		if err != nil {
			return // the merger finds the same error
		}

		moved := stream == nil || stream.source != source
		if moved || stream.ctx.Err() != nil {
			stream.close()
			stream = t.open(ctx, source)
		}
		if !moved {
			t.merger.send(ctx, arrival{region: t.region, checkedAt: start})
		}
		wake.Sleep(ctx, sourceCheckInterval)
	}
}

// chooseSource returns the node to read. It warns only at the second successive check without a leader, so that an
// ordinary election passes in silence.
func (t *eventTail) chooseSource(ctx context.Context) (eventSource, error) {
	r, _ := t.client.Layout.Region(t.region) // refresh never drops a Region
	best, err := t.client.bestNode(ctx, r)
	notice := freshness.OfNode(best)
	if err != nil {
		notice = freshness.Warning(t.region, "acknowledged writes may be missing, because %v", err)
	}

	// A reset or a recovery writes cluster.json before it starts a node, so the file is as new as the status.
	if err := t.client.refresh(); err != nil {
		return eventSource{}, err
	}
	isStale := notice.Kind == freshness.Stale
	if !isStale || t.wasStale {
		freshness.Report(ctx, notice)
	}
	t.wasStale = isStale

	if best.Name == "" {
		return eventSource{}, nil
	}
	r, _ = t.client.Layout.Region(t.region)
	return eventSource{node: best.Name, life: max(best.Life, r.Life, 1)}, nil
}

// eventStream is a goroutine that reads one source.
type eventStream struct {
	source eventSource
	ctx    context.Context // done once the stream has broken
	cancel context.CancelFunc
	done   chan struct{}
}

// close stops the stream, if there is one, and waits for it.
func (s *eventStream) close() {
	if s != nil {
		s.cancel()
		<-s.done
	}
}

// open starts to pass the events that follow the cursor to the merger.
func (t *eventTail) open(ctx context.Context, source eventSource) *eventStream {
	s := &eventStream{source: source, done: make(chan struct{})}
	s.ctx, s.cancel = context.WithCancel(ctx)
	go func() {
		defer close(s.done)
		defer s.cancel()
		if source.node != "" {
			t.read(s.ctx, source)
		}
	}()
	return s
}

// read returns at the first error, because the next check opens another stream.
func (t *eventTail) read(ctx context.Context, source eventSource) {
	node, err := adminapi.Connect(t.client.Network, t.client.Dir, source.node)
	if err != nil {
		return
	}
	q := t.query
	if source.life <= t.cursor.life { // otherwise LifeBegun can be anywhere in the log
		q.From = t.cursor.seq
	}

	for e, err := range node.Events(ctx, q) {
		if err != nil {
			return
		}
		next, isNew := t.cursor.advance(&e)
		if !isNew {
			continue
		}
		if next.life > max(t.cursor.life, t.firstLife) {
			freshness.Report(ctx, recoveryNotice(&e, t.cursor.seq))
		}
		pushed := t.merger.push(ctx, e)
		if !pushed {
			return
		}
		t.cursor = next
	}
}

func recoveryNotice(lifeBegun *adminapi.Event, lastSeq uint64) freshness.Notice {
	text := fmt.Sprintf("%s was recovered: resuming at record %d, LifeBegun", lifeBegun.Region, lifeBegun.Seq)
	if lastSeq >= lifeBegun.Seq {
		text += "; its former records from that number on are lost"
	}
	return freshness.Notice{Kind: freshness.Recovered, Region: lifeBegun.Region, Text: text}
}

// eventCursor is the position of the last event that a tail has delivered.
type eventCursor struct {
	life  uint64
	seq   uint64
	index int // in the log record
}

// advance returns the position of e, and whether it follows c. A recovered log repeats a prefix of the old one, and
// then reuses its sequence numbers from LifeBegun on.
func (c eventCursor) advance(e *adminapi.Event) (next eventCursor, isNew bool) {
	next = eventCursor{life: c.life, seq: e.Seq, index: e.I}
	if logevent.Type(e.Type) == logevent.LifeBegun {
		next.life = max(c.life, logevent.Decode(e).Life)
	}
	isLater := e.Seq > c.seq || (e.Seq == c.seq && e.I > c.index)
	return next, isLater || next.life > c.life
}
