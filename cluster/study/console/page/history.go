package page

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/faults/faultlog"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/internal/view/logevent"
	"github.com/meridian-kms/meridian/cluster/internal/view/plain"
	"github.com/meridian-kms/meridian/cluster/internal/view/timeline"
	"github.com/meridian-kms/meridian/cluster/study/scenario/world"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/api/audit"
	"github.com/meridian-kms/meridian/region/peer/fault"
)

// HistoryEntry is one entry of the console's [History].
type HistoryEntry struct {
	Time   string `json:"time"` // Region time in RFC 3339 format
	Region string `json:"region"`
	Seq    uint64 `json:"seq,omitempty"`   // position in the Region's event log
	Index  uint64 `json:"index,omitempty"` // of the Raft entry with that record, if known
	I      int    `json:"i,omitempty"`
	Key    string `json:"key,omitempty"`
	// Sentence describes the entry in plain English, with {key} as a placeholder for the key. It is
	// empty for events that only acknowledge another.
	Sentence string `json:"says,omitempty"`
	// Heading is the line that `events --brief` has for a command. It is set in one event of that command. The page
	// shows it instead of Sentence, and folds the events that have none.
	Heading  string           `json:"heading,omitempty"`
	Kind     Kind             `json:"kind,omitempty"`
	OutageID string           `json:"what,omitempty"` // pairs OutageStarted with OutageEnded
	Ends     []string         `json:"ends,omitempty"` // Regions affected by the outage
	Record   string           `json:"record"`         // technical description for the detail view
	From     *timeline.Origin `json:"from,omitempty"` // the event's cause
	Request  string           `json:"request,omitempty"`
}

// Kind classifies a history entry for display.
type Kind string

// Kinds of history entry. Key events have an empty Kind.
const (
	OutageStarted Kind = "broken"
	OutageEnded   Kind = "mended"
	Rejected      Kind = "refused"
)

// History is the console's timeline of Region events, outages and rejected requests, in plain
// English.
type History struct {
	*Feed
	narrator plain.Narrator    // describes events; used by one goroutine only
	commands plain.Grouper     // likewise
	outages  map[string]outage // as of the last call to Changed
}

// NewHistory returns a History that serves the newest limit entries.
func NewHistory(limit int) *History { return &History{Feed: newFeed(limit)} }

// Event takes the next event of a Region's log, and adds the events of a command when it has all of them. It skips
// KeyUsed, which is not a change to the key.
func (h *History) Event(e *timeline.Entry) {
	c := h.commands.Add(e)
	if c == nil {
		return
	}
	// The history of faults has one line for a clock advance, whereas each Region logs it.
	hasHeading := c.Observable && logevent.Type(c.Heading.Type) != logevent.ClockAdvanced
	for _, event := range c.Events {
		switch {
		case logevent.Type(event.Type) == logevent.KeyUsed:
		case hasHeading && event.I == c.Heading.I:
			h.addEvent(&event, c.Heading.FullText())
		default:
			h.addEvent(&event, "")
		}
	}
}

func (h *History) addEvent(e *timeline.Entry, heading string) {
	sentence := h.narrator.Event(e) // can change e.From
	h.Add(HistoryEntry{
		Time:     e.Time,
		Region:   e.Region,
		Seq:      e.Seq,
		Index:    e.Index,
		I:        e.I,
		Key:      e.Key,
		Sentence: sentence,
		Heading:  heading,
		Record:   e.Text,
		From:     e.From,
		Request:  e.RequestID,
	})
}

// AddRejected adds an audit record if its request failed. It skips Meridian's own requests, such as
// those with which scenarios and seeding poll for a replica, because no client saw them fail.
func (h *History) AddRejected(r *audit.Record) {
	e := &r.Event
	if e.ErrorCode == "" || e.UserAgent == world.ProbeAgent || e.UserAgent == adminapi.OperatorAgent {
		return
	}
	key := cmp.Or(r.Subject(), e.Parameters.KeyID)
	code := clientCode(r)
	h.Add(HistoryEntry{
		Time:     time.UnixMilli(e.Meridian.TimeMillis).UTC().Format(timeLayout),
		Region:   e.Region,
		Key:      key[strings.LastIndexByte(key, '/')+1:],
		Kind:     Rejected,
		Sentence: fmt.Sprintf("%s in %s failed with %s", e.Name, e.Region, code),
		Record:   strings.TrimSpace(fmt.Sprintf("%s %s to %s: %s", e.Name, code, e.Identity.ARN, e.ErrorText)),
		Request:  e.RequestID,
	})
}

// clientCode returns the error code that the client got. CloudTrail records the AccessDeniedException of
// KMS as AccessDenied, which is also what STS itself returns.
func clientCode(r *audit.Record) string {
	_, isKMS := kmsapi.Lookup(r.Event.Name)
	if isKMS && r.FailedWith(kmsapi.AccessDeniedException) {
		return kmsapi.AccessDeniedException
	}
	return r.Event.ErrorCode
}

const timeLayout = "2006-01-02T15:04:05.000Z07:00"

// Changed adds an entry for each outage that started or ended since the previous call. It is not
// safe for concurrent use.
func (h *History) Changed(atMillis int64, after *view.Status) {
	was, is := h.outages, outages(after, h.outages)
	h.outages = is
	at := time.UnixMilli(atMillis).UTC().Format(timeLayout)
	add := func(kind Kind, id string, ends []string, text string) {
		h.Add(HistoryEntry{Time: at, Region: ends[0], Kind: kind, OutageID: id, Ends: ends, Sentence: text, Record: id})
	}
	for id, w := range is {
		if _, old := was[id]; !old {
			add(OutageStarted, id, w.ends, w.startText)
		}
	}
	for id, w := range was {
		if _, still := is[id]; !still {
			add(OutageEnded, id, w.ends, w.endText)
		}
	}
}

// outage is a failed link, node or Region, with the messages to show when it starts and ends.
type outage struct {
	ends               []string
	startText, endText string
}

// outages returns the outages in s by ID. The known map holds the previous result.
func outages(s *view.Status, known map[string]outage) map[string]outage {
	all := map[string]outage{}
	for _, f := range s.Faults {
		all[f.String()] = faultOutage(f)
	}
	for _, r := range s.Regions {
		if r.Leader == "" {
			id := r.Region + " is unavailable"
			all[id] = outage{[]string{r.Region}, id, r.Region + " is available again"}
		}
		for _, n := range r.Nodes {
			id := n.Name + " is down"
			// Report a Region's outage once, not for each of its nodes.
			_, reported := known[id]
			if n.State != view.Running && (reported || r.Leader != "") {
				node := "Node " + n.Name
				all[id] = outage{[]string{r.Region}, node + " is " + n.State, node + " is running again"}
			}
		}
	}
	return all
}

func faultOutage(rule fault.Rule) outage {
	f := faultlog.Network(rule)
	beginning, end := f.Sentences()
	return outage{f.Regions, beginning, end}
}
