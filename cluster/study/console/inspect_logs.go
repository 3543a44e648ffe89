package console

import (
	"context"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/peer/fault"
)

const (
	// The Raft page reads at most this many of each Region's newest records and events for headings and messages.
	viewRecords = 1000
	viewEvents  = 2000
	// maxShownMessages limits raftLogs.Messages.
	maxShownMessages = 200

	// A view is reused for this long while no node's status changes. The shorter time applies while it shows
	// something that can change by itself, such as the reason why a message is pending.
	steadyViewAge   = 10 * time.Second
	changingViewAge = 500 * time.Millisecond
)

// raftLogs is the view that the Raft page draws.
type raftLogs struct {
	Groups   []raftGroup        `json:"groups"`
	Faults   []fault.Rule       `json:"faults"`
	Logs     map[string]nodeLog `json:"logs"`     // by node name
	Records  []loggedRecord     `json:"records"`  // of the committed entries in Logs
	Messages []*message         `json:"messages"` // those that the records applied, and the pending ones
	// LessonStart has each Region's commit index at the time when the latest lesson began.
	LessonStart map[string]uint64 `json:"lessonStart,omitempty"`
	// ElectionTimeoutMillis is 0 for the default.
	ElectionTimeoutMillis int64 `json:"electionTimeoutMillis,omitempty"`
}

// nodeLog is the end of a node's Raft log, as the node last reported it.
type nodeLog struct {
	adminapi.RaftTail
	Current  bool      `json:"current"`           // the node reported it for this view
	LastSeen time.Time `json:"lastSeen,omitzero"` // unless Current; zero if the node never reported it
	// Overwritten has the log records that the node reported earlier, and has since replaced.
	Overwritten []adminapi.RaftEntry `json:"overwritten,omitempty"`

	raftID string // a replacement has the node's name, but another log
}

// loggedRecord links a Raft entry to its record in the event log.
type loggedRecord struct {
	Region  string `json:"region"`
	Seq     uint64 `json:"seq"`
	Index   uint64 `json:"index"`
	Term    uint64 `json:"term"`
	Heading string `json:"heading"`
	Title   string `json:"title"` // the heading without its details
	Brief   bool   `json:"brief"` // `events --brief` shows it
}

// logWatcher builds the Raft page's view. It keeps the previous one, which knows the logs of dead nodes and the
// entries that have since been overwritten. A poll of an idle cluster costs one status query for each node.
type logWatcher struct {
	events eventCache

	mu          sync.Mutex
	lessonStart map[string]uint64 // replaced, but never modified
	identity    string            // the logIdentity that lastView was read from
	lastView    raftLogs          // its contents are never modified, because responses share them
	confirmed   time.Time         // when the nodes' statuses last matched lastView
	expires     time.Time
}

// beginLesson notes where each Region's log ends, so that the view can tell a lesson's entries from earlier ones.
func (w *logWatcher) beginLesson(ctx context.Context, c *client.Client) {
	start := map[string]uint64{}
	for _, region := range c.Layout.Regions {
		for _, n := range raftGroupOf(ctx, c, region).Nodes {
			start[region.Name] = max(start[region.Name], n.Commit)
		}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.lessonStart = start
	w.expires = time.Time{}
}

// rereadLogs updates the logs that the next view shows as last seen. It does nothing unless a viewer is watching.
func (w *logWatcher) rereadLogs(ctx context.Context, c *client.Client) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if time.Since(w.confirmed) > steadyViewAge {
		return
	}

	var groups []raftGroup
	for _, region := range c.Layout.Regions {
		groups = append(groups, raftGroupOf(ctx, c, region))
	}
	w.lastView.Logs = w.readLogs(ctx, c, groups)
	w.confirmed = time.Now()
	w.expires = time.Time{}
}

// getLessonLogs is getLogs with the lesson's page that the logs belong to, if the lesson waited there all the while.
func (c *console) getLessonLogs(r inspectRequest) (any, error) {
	before := c.page.Lessons.State()
	logs, err := c.logs.getLogs(r)
	after := c.page.Lessons.State()

	result := struct {
		raftLogs
		LessonPage *int `json:"lessonPage,omitempty"`
	}{raftLogs: logs}
	if before.Waiting && after.Waiting && before.Run == after.Run && before.PartIndex == after.PartIndex {
		result.LessonPage = &after.PartIndex
	}
	return result, err
}

// getLogs returns the end of each node's Raft log, and the replication messages between the entries.
func (w *logWatcher) getLogs(r inspectRequest) (raftLogs, error) {
	// Other viewers share the view, so a closed tab must not make the nodes look silent.
	ctx, cancel := context.WithTimeout(r.console.ctx, inspectTimeout)
	defer cancel()
	r.Request = r.WithContext(ctx)

	faults, err := r.cluster.Faults()
	if err != nil {
		return raftLogs{}, err
	}
	next := raftLogs{Groups: raftGroups(r, faults), Faults: append([]fault.Rule{}, faults...)}

	w.mu.Lock()
	defer w.mu.Unlock()
	if identity := logIdentity(r.cluster.Layout); identity != w.identity {
		w.identity = identity
		w.lastView = raftLogs{}
	}
	unchanged := reflect.DeepEqual(next.Groups, w.lastView.Groups) && reflect.DeepEqual(next.Faults, w.lastView.Faults)
	if unchanged && time.Now().Before(w.expires) {
		w.confirmed = time.Now()
		return w.lastView, nil
	}

	next.ElectionTimeoutMillis = r.cluster.Layout.ElectionTimeoutMillis
	next.LessonStart = w.lessonStart
	next.Logs = w.readLogs(ctx, r.cluster, next.Groups)
	_, err = w.events.snapshot(r, func(ei *eventIndex, links *linkStates, _ []string) any {
		next.addRecords(ei)
		next.addMessages(ei, links)
		return nil
	})
	if err != nil {
		return raftLogs{}, err
	}
	next.addSenders(w.lastView.Messages, func(node string) []adminapi.Attempt {
		return readAttempts(ctx, r.cluster, node)
	})
	w.lastView = next
	w.confirmed = time.Now()
	w.expires = w.confirmed.Add(next.maxAge())
	return next, nil
}

// readLogs reads the logs of all nodes concurrently. The caller holds mu.
func (w *logWatcher) readLogs(ctx context.Context, c *client.Client, groups []raftGroup) map[string]nodeLog {
	ctx, cancel := context.WithTimeout(ctx, nodeTimeout)
	defer cancel()
	logs := map[string]nodeLog{}
	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, g := range groups {
		for _, n := range g.Nodes {
			wg.Go(func() {
				log := w.readLog(ctx, c, n)
				mu.Lock()
				defer mu.Unlock()
				logs[n.Name] = log
			})
		}
	}
	wg.Wait()
	return logs
}

// readLog returns a node's current log, or else the last one seen.
func (w *logWatcher) readLog(ctx context.Context, c *client.Client, n raftNode) nodeLog {
	listed, _ := c.Layout.Node(n.Name)
	last := w.lastView.Logs[n.Name]
	if last.raftID != listed.ID {
		last = nodeLog{RaftTail: adminapi.RaftTail{Entries: []adminapi.RaftEntry{}}, raftID: listed.ID}
	}
	if last.Current {
		last.Current = false
		last.LastSeen = w.confirmed.UTC()
	}
	if n.State != view.Running {
		return last
	}

	node, err := adminapi.Connect(c.Network, c.Dir, n.Name)
	if err != nil {
		return last
	}
	tail, err := node.RaftTail(ctx, 0)
	if err != nil {
		return last
	}
	return nodeLog{RaftTail: tail, Current: true, Overwritten: overwritten(last, tail.Entries), raftID: listed.ID}
}

// overwritten returns the log records of before that a node has replaced, given its entries now. It says nothing about
// a record that is older than those entries.
func overwritten(before nodeLog, now []adminapi.RaftEntry) (lost []adminapi.RaftEntry) {
	for _, old := range slices.Concat(before.Overwritten, before.Entries) {
		// Terms never decrease along a log, so a higher term at a lower index also rules the record out.
		replaced := slices.ContainsFunc(now, func(e adminapi.RaftEntry) bool {
			if e.Index == old.Index {
				return e.Term != old.Term && e.Term != 0 // a corrupt entry's term is unknown
			}
			return e.Index < old.Index && e.Term > old.Term
		})
		// Raft deletes conflicting entries and stores their successors in two writes, and a poll can fall between them.
		// It never deletes a committed entry.
		truncated := len(now) > 0 && now[len(now)-1].Index < old.Index && old.Index > before.Commit
		if (replaced || truncated) && old.Commands > 0 {
			lost = append(lost, old)
		}
	}
	return lost
}

// addRecords sets Records.
func (l *raftLogs) addRecords(ei *eventIndex) {
	type entryID struct {
		region      string
		index, term uint64
	}
	drawn := map[entryID]bool{}
	for _, g := range l.Groups {
		for _, n := range g.Nodes {
			for _, e := range l.Logs[n.Name].Entries {
				drawn[entryID{g.Region, e.Index, e.Term}] = true
			}
		}
	}

	l.Records = []loggedRecord{}
	positions := map[entryID]int{} // in Records
	for _, e := range ei.events {
		id := entryID{e.Region, e.Index, e.Term}
		if !drawn[id] || e.Command == nil {
			continue
		}
		record := loggedRecord{
			Region:  e.Region,
			Seq:     e.Seq,
			Index:   e.Index,
			Term:    e.Term,
			Heading: e.Command.Heading,
			Title:   e.Command.title,
			Brief:   e.Command.Brief,
		}
		i, listed := positions[id]
		switch {
		case !listed:
			positions[id] = len(l.Records)
			l.Records = append(l.Records, record)
		case record.Brief && !l.Records[i].Brief: // a group commit is named after what a client can observe
			l.Records[i] = record
		}
	}
}

// addMessages sets Messages, newest first. Messages that would have the same arrow are listed once, because a group
// commit can send hundreds.
func (l *raftLogs) addMessages(ei *eventIndex, links *linkStates) {
	drawn := map[eventRef]bool{}
	for _, r := range l.Records {
		drawn[eventRef{Region: r.Region, Seq: r.Seq}] = true
	}
	drawnSeq := func(e *eventRef) uint64 {
		if e == nil || !drawn[eventRef{Region: e.Region, Seq: e.Seq}] {
			return 0
		}
		return e.Seq
	}

	type arrow struct {
		stream         messageStream
		sent, received uint64 // zero if that record is not drawn
	}
	listed := map[arrow]bool{}
	l.Messages = []*message{}
	for _, m := range slices.Backward(ei.messages) {
		m = links.resolve(*m)
		a := arrow{streamOf(m.From, m.To, "", m.Name), drawnSeq(m.Sent), drawnSeq(m.Received)}
		visible := a.received > 0 || m.State == messagePending
		if visible && !listed[a] && len(l.Messages) < maxShownMessages {
			listed[a] = true
			l.Messages = append(l.Messages, m)
		}
	}
}

// maxAge returns for how long the view may be reused.
func (l *raftLogs) maxAge() time.Duration {
	if slices.ContainsFunc(l.Messages, func(m *message) bool { return m.State == messagePending }) {
		return changingViewAge
	}
	for _, g := range l.Groups {
		for _, n := range g.Nodes {
			log := l.Logs[n.Name]
			mayCampaign := n.progress.leader == "" && !log.Candidate
			if n.State == view.Running && (!log.Current || mayCampaign) {
				return changingViewAge
			}
		}
	}
	return steadyViewAge
}
