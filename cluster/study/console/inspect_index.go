package console

import (
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/cluster/internal/view/logevent"
	"github.com/meridian-kms/meridian/cluster/internal/view/plain"
	"github.com/meridian-kms/meridian/cluster/internal/view/timeline"
)

// States of a replication message.
const (
	messagePending    = "pending"
	messageDelivered  = "delivered"
	messageDropped    = "dropped"    // one failed attempt to send a message
	messageSuperseded = "superseded" // never applied, and no longer needed
)

// eventRef is the position of an event in a Region's log.
type eventRef struct {
	Region string `json:"region"`
	Seq    uint64 `json:"seq"`
	I      int    `json:"i"`
	Time   string `json:"time"`
	raftEntryID
}

// raftEntryID identifies the Raft entry that holds a log record. It is zero if that is unknown.
type raftEntryID struct {
	Index uint64 `json:"index,omitempty"`
	Term  uint64 `json:"term,omitempty"`
}

// message is a replication message. Regions do not store their messages, so it is reconstructed
// from the event that sent it and the event that applied it.
type message struct {
	From     string    `json:"from"`
	To       string    `json:"to"`
	Key      string    `json:"key"`
	Name     string    `json:"name"` // such as "record 1.2", "status 3" or "key material"
	Kind     string    `json:"kind"` // see messageKind
	State    string    `json:"state"`
	Reason   string    `json:"reason,omitempty"`   // why it was not delivered
	Sent     *eventRef `json:"sent,omitempty"`     // nil if the sending event is not indexed
	Received *eventRef `json:"received,omitempty"` // nil unless delivered
	// Handoff is the step of a handoff that the receiver awaits in this message, if any.
	Handoff string `json:"handoff,omitempty"`
	// Paused means that the message is pending because replication is paused.
	Paused bool `json:"paused,omitempty"`
	// Partitioned means that a partition blocked the message for some time. It is set only in a sequence.
	Partitioned bool `json:"partitioned,omitempty"`

	// Sender is the node that sent the message, or is to send it. It is set only in raftLogs, and if it is known.
	Sender string `json:"sender,omitempty"`

	// The remaining fields are set by withAttempts.
	Time     string `json:"time,omitempty"`
	Subject  string `json:"subject,omitempty"`  // empty if no node remembers sending the message
	Failures int    `json:"failures,omitempty"` // number of failed attempts to send the message
	Attempt  int    `json:"attempt,omitempty"`  // if positive, this is the nth failed attempt, not the message

	carrier string // for delivered key material, the name of the key record to which it was attached
}

// indexedEvent is an event without its payload, linked to its cause and its effects.
type indexedEvent struct {
	timeline.Entry
	// Sentence has {key} as a placeholder for the key. It is empty for internal events.
	Sentence string `json:"says,omitempty"`
	// FromIndex is the Raft index of the record that From names, if that is known.
	FromIndex uint64 `json:"fromIndex,omitempty"`
	// Follows is the previous event on the same key in the same Region, if no request, key record or
	// status caused this event.
	Follows *eventRef  `json:"follows,omitempty"`
	Sends   []*message `json:"sends,omitempty"`
	// Command is shared by the events of one command. It is nil until the last of them is indexed.
	Command *indexedCommand `json:"command,omitempty"`
}

// indexedCommand is the heading of one command of a log record.
type indexedCommand struct {
	I       int    `json:"i"` // position of its first event in the record
	Heading string `json:"heading"`
	Key     string `json:"key,omitempty"` // empty if it changed several keys
	Brief   bool   `json:"brief"`         // `events --brief` shows it
	// OwnChoice is a line that says so if the step is not known of AWS.
	OwnChoice string `json:"ownChoice,omitempty"`

	newState string        // see plain.Command.NewState
	title    string        // the heading without its details
	main     *indexedEvent // the event whose cause is the command's
}

// messageStream identifies the messages of one kind about one key on one link. A newer message of a
// stream replaces the older ones.
type messageStream struct{ from, to, key, kind string }

type regionKey struct{ region, key string }

// knownRecord describes the last key record that a Region stored.
type knownRecord struct {
	version, primary string
	materials        int
	seq              uint64           // of the log record that stored it
	from             *timeline.Origin // nil if the Region wrote it
}

type regionSeq struct {
	region string
	seq    uint64
}

// eventIndex holds the events of all Regions in causal order, and the messages between them.
type eventIndex struct {
	events   []*indexedEvent
	messages []*message
	streams  map[messageStream][]*message
	entries  map[regionSeq]raftEntryID
	records  map[regionKey]knownRecord
	awaited  map[regionKey]*message // the key material that a replica lacks
	previous map[regionKey]*eventRef
	frozenAt map[regionKey]uint64 // the log record in which a replica last consented to a handoff
	narrator plain.Narrator
	commands plain.Grouper
}

func newEventIndex() *eventIndex {
	return &eventIndex{
		streams:  map[messageStream][]*message{},
		entries:  map[regionSeq]raftEntryID{},
		records:  map[regionKey]knownRecord{},
		awaited:  map[regionKey]*message{},
		previous: map[regionKey]*eventRef{},
		frozenAt: map[regionKey]uint64{},
	}
}

// add appends the next event in causal order, without its payload, and links it to its cause and to the
// replication messages that it sent.
//
// Regions do not store messages, so add infers them. A Region that writes a key record (a multi-Region
// key's shared state) sends it to the key's other Regions, and a replica reports each new status to the
// primary.
func (ei *eventIndex) add(entry timeline.Entry) {
	if entry.Hidden {
		return
	}
	data := logevent.Decode(&entry.Event)
	e := &indexedEvent{Entry: entry}
	e.Data = nil
	e.Clock = nil
	ei.events = append(ei.events, e)
	command := ei.commands.Add(&entry)
	if command != nil {
		ei.setCommand(command)
	}
	e.Sentence = ei.narrator.Event(&entry) // may change entry.From, but not e's copy
	keyInRegion := regionKey{e.Region, e.Key}
	id := raftEntryID{e.Index, e.Term}
	ei.entries[regionSeq{e.Region, e.Seq}] = id
	ref := &eventRef{Region: e.Region, Seq: e.Seq, I: e.I, Time: e.Time, raftEntryID: id}
	if e.From != nil {
		e.FromIndex = ei.entries[regionSeq{e.From.Region, e.From.Seq}].Index
	}

	byUpdate := e.From != nil && e.From.Message != logevent.KeyMaterialMessage
	if byUpdate {
		ei.deliver(e, ref)
	} else if e.RequestID == "" && e.Key != "" { // without a message or request, use the key's previous event
		e.Follows = ei.previous[keyInRegion]
	}
	ei.previous[keyInRegion] = ref
	ei.trackMaterial(e, &data, ref)

	before := ei.records[keyInRegion]
	primary := before.primary
	isReplica := primary != "" && primary != e.Region
	switch record := data.Record; {
	case record != nil:
		ei.records[keyInRegion] = knownRecord{
			version:   record.Version,
			primary:   record.Primary,
			materials: len(record.Materials),
			seq:       e.Seq,
			from:      e.From,
		}
		writtenHere := e.From == nil && record.Writer == e.Region
		addsMaterial := before.materials > 0 && len(record.Materials) > before.materials && replicatesMaterial(record)
		for _, m := range record.Members {
			if !writtenHere || m.Region == e.Region || m.Gone {
				continue
			}
			e.Sends = append(e.Sends, ei.send(e.Region, m.Region, e.Key, "record "+record.Version, ref))
			if addsMaterial {
				ei.sendRotatedMaterial(e, m.Region, ref)
			}
		}
	case data.Type == logevent.StatusAdvanced && isReplica:
		name := "status" + strings.TrimPrefix(e.Text, e.Type) // such as "status 3"
		e.Sends = append(e.Sends, ei.send(e.Region, primary, e.Key, name, ref))
	}
	ei.markHandoff(e, &data, before)
}

// setCommand gives c's heading to its events, which are the newest of their Region.
func (ei *eventIndex) setCommand(c *plain.Command) {
	command := &indexedCommand{
		I:         c.Events[0].I,
		Heading:   c.Heading.FullText(),
		Key:       c.Heading.Key,
		Brief:     c.Observable && !c.Continues,
		OwnChoice: c.Heading.OwnChoice,
		newState:  c.NewState,
		title:     c.Title,
	}
	for _, e := range slices.Backward(ei.events) {
		if e.Region != c.Heading.Region {
			continue
		}
		e.Command = command
		if e.I == c.Heading.I {
			command.main = e
		}
		if e.I == command.I {
			return
		}
	}
}

// refOf returns the position of the event that sent a message, or nil if that event is not indexed.
func (ei *eventIndex) refOf(from *timeline.Origin) *eventRef {
	if from.Seq == 0 {
		return nil
	}
	id := ei.entries[regionSeq{from.Region, from.Seq}]
	return &eventRef{Region: from.Region, Seq: from.Seq, I: from.I, Time: from.Time, raftEntryID: id}
}

// messageKind returns "record", "status" or "material" for the name by which nodes identify a message.
func messageKind(name string) string {
	if name == logevent.KeyMaterialMessage {
		return "material"
	}
	kind, _, _ := strings.Cut(name, " ") // the version follows
	return kind
}

func streamOf(from, to, key, name string) messageStream {
	return messageStream{from, to, key, messageKind(name)}
}

func (ei *eventIndex) send(from, to, key, name string, sent *eventRef) *message {
	m := &message{From: from, To: to, Key: key, Name: name, Kind: messageKind(name), State: messagePending, Sent: sent}
	stream := streamOf(from, to, key, name)
	ei.messages = append(ei.messages, m)
	ei.streams[stream] = append(ei.streams[stream], m)
	return m
}

// deliver marks the message that caused e as delivered, and the older pending messages of its
// stream as superseded.
func (ei *eventIndex) deliver(e *indexedEvent, received *eventRef) {
	from := e.From
	stream := streamOf(from.Region, e.Region, e.Key, from.Message)
	var m *message
	for _, earlier := range slices.Backward(ei.streams[stream]) {
		switch {
		case m == nil && earlier.Name == from.Message:
			m = earlier
		case m != nil && earlier.State == messagePending:
			earlier.State, earlier.Reason = messageSuperseded, "replaced by "+from.Message
		}
	}
	if m == nil { // sent before the indexed range, or to a Region that left the key
		m = ei.send(from.Region, e.Region, e.Key, from.Message, ei.refOf(from))
	}
	if m.Received == nil {
		m.State = messageDelivered
		m.Reason = ""
		m.Received = received
	}
}
