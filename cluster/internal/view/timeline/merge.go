package timeline

import (
	"maps"
	"slices"

	"github.com/meridian-kms/meridian/cluster/internal/view/logevent"
	"github.com/meridian-kms/meridian/region/adminapi"
)

// maxSent is the number of messages remembered per Region, key and message kind. An event caused by
// an older message is shown without a link to the sending event.
const maxSent = 64

// Entry is an event in the merged history, annotated with its cause and vector clock.
type Entry struct {
	adminapi.Event
	Text  string            `json:"text"`
	From  *Origin           `json:"from,omitempty"` // the replication message that caused the event, if any
	Clock map[string]uint64 `json:"clock"`          // vector clock: the number of causally preceding events per Region
	// Outcome is set only in the heading of a command. It says what DescribeKey reports afterwards, such as
	// "now Updating, reported as REPLICA", if that has changed and Text does not say so.
	Outcome string `json:"outcome,omitempty"`
	// OwnChoice is set only in the heading of a command that is not known of AWS. It is a sentence that says so.
	OwnChoice string `json:"-"`
	// Hidden means that the event should not be displayed, because of Merger.From or Merger.HideLives.
	Hidden bool `json:"-"`
}

// FullText returns the entry's text, followed by its outcome if it has one.
func (e *Entry) FullText() string {
	if e.Outcome == "" {
		return e.Text
	}
	return e.Text + "; " + e.Outcome
}

// Origin identifies a replication message and the event that sent it.
type Origin struct {
	Region  string `json:"region"`
	Message string `json:"message"`       // such as "record 1.2", "status 3" or "key material"
	Seq     uint64 `json:"seq,omitempty"` // log position of the sending event; 0 if unknown
	I       int    `json:"i,omitempty"`
	Time    string `json:"time,omitempty"` // time of the sending event, by the sender's clock
}

// WaitMode selects how long [Merger.Next] waits for more input before it returns an event, and
// therefore which ordering it guarantees.
type WaitMode int

// Wait modes, from strictest to weakest.
const (
	WaitAll    WaitMode = iota // wait until every open Region has a buffered event
	WaitCauses                 // wait only for an event's cause, while the sender's log may still deliver it
	WaitNone                   // return the oldest buffered event immediately
)

// Merger merges the event logs of several Regions in causal order.
type Merger struct {
	// From hides events with a lower sequence number. They still serve as causes, but do not
	// advance the vector clocks.
	From uint64
	// HideLives likewise hides the events that [adminapi.EventQuery.Lives] adds.
	HideLives bool

	names     []string
	queues    map[string]*queue
	streams   map[stream]*sentLog
	materials materialSources
}

// queue buffers one Region's events until they are merged.
type queue struct {
	events    []item
	closed    bool
	inCommand bool              // the last merged event was not the last of its command
	clock     map[string]uint64 // vector clock of the Region's last merged event
	lives     map[string]uint64 // by Region, including this one, the latest life that the merged events name
}

// item is an event with its parsed payload.
type item struct {
	adminapi.Event
	payload logevent.Data
}

// stream identifies a sequence of versioned messages: one sending Region, key and message kind.
type stream struct{ sender, key, kind string }

// sentLog holds the most recent messages of a stream, oldest first.
type sentLog struct {
	newest         version // that the sender's merged events contain
	newestReceived version // by any other Region
	list           []sentMessage
}

type sentMessage struct {
	version version
	at      Origin
	clock   map[string]uint64
}

// New returns a Merger for the event logs of the given Regions.
func New(regions ...string) *Merger {
	m := &Merger{
		queues:    map[string]*queue{},
		streams:   map[stream]*sentLog{},
		materials: materialSources{},
	}
	for _, name := range regions {
		m.AddRegion(name)
	}
	return m
}

// AddRegion adds the event log of a Region, unless the Merger has it already.
func (m *Merger) AddRegion(name string) {
	if m.queues[name] == nil {
		m.names = append(m.names, name)
		m.queues[name] = &queue{clock: map[string]uint64{}, lives: map[string]uint64{}}
	}
}

// Push appends the next event of a Region's log. Events of Regions that the Merger lacks are ignored.
func (m *Merger) Push(e adminapi.Event) {
	if q := m.queues[e.Region]; q != nil {
		q.events = append(q.events, item{e, logevent.Decode(&e)})
	}
}

// Close marks the end of a Region's log, so that Next stops waiting for its events.
func (m *Merger) Close(region string) {
	if q := m.queues[region]; q != nil {
		q.closed = true
	}
}

// Waiting returns the number of a Region's events that were pushed but not yet returned by Next.
func (m *Merger) Waiting(region string) int {
	if q := m.queues[region]; q != nil {
		return len(q.events)
	}
	return 0
}

// Next returns the next event in causal order. It returns false if no event is buffered or wait
// mode w requires more input. A causal cycle, which valid logs never contain, is broken by
// returning the oldest event.
func (m *Merger) Next(w WaitMode) (Entry, bool) {
	name, ok := m.choose(w)
	if !ok {
		return Entry{}, false
	}
	q := m.queues[name]
	e := q.events[0]
	q.events = q.events[1:]
	q.inCommand = e.More
	return m.emit(q, &e), true
}

// choose returns the Region whose first buffered event should be merged next.
func (m *Merger) choose(w WaitMode) (string, bool) {
	var first, blocked string
	missing := false
	for _, name := range m.names {
		q := m.queues[name]
		if len(q.events) == 0 {
			missing = missing || !q.closed
			continue
		}
		best := &first
		if w != WaitNone && m.awaitsCause(&q.events[0]) {
			best = &blocked
		} else if q.inCommand { // a command is atomic, so none of its effects may precede its last event
			return name, true
		}
		if *best == "" || q.events[0].Time < m.queues[*best].events[0].Time {
			*best = name
		}
	}
	switch {
	case w == WaitAll && missing:
		return "", false
	case first == "" && !missing:
		first = blocked
	}
	return first, first != ""
}

// awaitsCause reports whether an item was caused by a message whose sending event has not been merged yet
// but may still arrive.
func (m *Merger) awaitsCause(it *item) bool {
	msg, ok := received(&it.Event, &it.payload)
	if !ok {
		return m.awaitsRecovery(it)
	}
	if !m.continuesLife(msg.sender, m.knownLife(it.Region, msg.sender)) || m.haltsNext(msg.sender, msg.key) {
		return false
	}
	s := m.streams[stream{msg.sender, msg.key, msg.kind}]
	return s == nil || s.newest.before(msg.version)
}

// emit converts an event to an Entry: it links the event to its cause, advances the Region's vector
// clock and remembers any message that the event sent.
func (m *Merger) emit(q *queue, it *item) Entry {
	entry := Entry{Event: it.Event, Text: summary(&it.Event, &it.payload), Hidden: it.Seq < m.From}
	if region, ok := it.namesLifeOf(); ok {
		q.lives[region] = it.payload.Life
		entry.Hidden = entry.Hidden || m.HideLives
	}
	if msg, ok := it.recoveredRecord(); ok { // the Region can now send it again
		m.streamOf(msg).newest.raise(msg.version)
	}

	if msg, ok := received(&it.Event, &it.payload); ok {
		m.streamOf(msg).newestReceived.raise(msg.version)
		entry.From = &Origin{Region: msg.sender, Message: msg.String()}
		if s := m.find(msg); s != nil {
			at := s.at
			entry.From = &at
			for name, n := range s.clock {
				q.clock[name] = max(q.clock[name], n)
			}
		}
	}
	m.materials.link(&entry, &it.payload)

	if !entry.Hidden {
		q.clock[it.Region]++
	}
	entry.Clock = maps.Clone(q.clock)
	if msg, ok := sent(&it.Event, &it.payload); ok {
		m.remember(msg, sentMessage{msg.version, Origin{it.Region, msg.String(), it.Seq, it.I, it.Time}, entry.Clock})
	}
	return entry
}

// streamOf returns the log of msg's stream, which it creates if necessary.
func (m *Merger) streamOf(msg message) *sentLog {
	at := stream{msg.sender, msg.key, msg.kind}
	if m.streams[at] == nil {
		m.streams[at] = &sentLog{}
	}
	return m.streams[at]
}

func (m *Merger) remember(msg message, s sentMessage) {
	list := m.streamOf(msg)
	list.newest.raise(msg.version)
	if list.list = append(list.list, s); len(list.list) > maxSent {
		list.list = slices.Delete(list.list, 0, 1)
	}
}

// find returns the most recent event that sent msg, or nil. A version can be sent twice if its
// Region lost the end of its log and then reused the version.
func (m *Merger) find(msg message) *sentMessage {
	s := m.streams[stream{msg.sender, msg.key, msg.kind}]
	if s == nil {
		return nil
	}
	for i := len(s.list) - 1; i >= 0; i-- {
		if v := s.list[i].version; !v.before(msg.version) && !msg.version.before(v) {
			return &s.list[i]
		}
	}
	return nil
}
