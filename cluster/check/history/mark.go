package history

import (
	"math"
	"time"

	"github.com/meridian-kms/meridian/cluster/check/internal/writelog"
)

// A Mark is a timestamped annotation in a history, such as the start or end of an injected fault.
//
// A mark with a Kind tells the checkers of something that the requests do not show. It lasts until
// Until or, if it has an ID, until a later mark Ends it. Its JSON fields differ from those of [Entry].
type Mark struct {
	Text string `json:"mark"`
	At   int64  `json:"at"` // nanoseconds since recording began

	Kind   string `json:"kind,omitempty"`
	Until  int64  `json:"until,omitempty"`
	ID     uint64 `json:"id,omitempty"`
	Ends   uint64 `json:"ends,omitempty"`   // ID of the mark that ends
	Failed bool   `json:"failed,omitempty"` // the action that ends may have taken effect in part, or late

	Place string `json:"place,omitempty"` // the Region; empty for several or all
	Key   string `json:"key,omitempty"`   // the key ID; empty with Alias for everything in Place
	Alias string `json:"alias,omitempty"`

	By        time.Duration `json:"by,omitempty"`        // for KindClock, the advance
	Aliases   bool          `json:"aliases,omitempty"`   // for KindLag, whether it delays aliases
	Operation string        `json:"operation,omitempty"` // for KindBypass
	Position  string        `json:"position,omitempty"`  // for KindBypass, the write's session token
	// Since is, for [Quiet], when the wait for convergence began. Later writes may not have arrived. Also see Log.
	Since int64 `json:"since,omitempty"`

	Subject Subject `json:"subject,omitzero"` // set if an entry of the server's history of faults begins

	Scheduled  *ScheduledFault `json:"scheduled,omitempty"`  // set if a fault of a chaos schedule begins or ends
	Checkpoint *Checkpoint     `json:"checkpoint,omitempty"` // set if a gateway's recording ends
	Cause      string          `json:"cause,omitempty"`      // why it ends: "stop" or "shutdown"

	// Log is what the event log of Place held, after the time At, of the writes that ended between Since and At.
	Log *writelog.Read `json:"log,omitempty"`

	Hit    *Hit   `json:"hit,omitempty"`    // [Read] applies it to its request, and drops the mark
	Stored *Entry `json:"stored,omitempty"` // [Read] moves it to [History.Stored], and drops the mark
	Caveat bool   `json:"caveat,omitempty"` // Text says what cannot be judged
	Direct uint64 `json:"direct,omitempty"` // the number of requests that went to the nodes' own ports
}

// A Checkpoint says how far a gateway has searched the Regions' logs for unrecorded writes.
type Checkpoint struct {
	Logs     map[string]LogPosition `json:"logs"`               // by Region
	Requests []string               `json:"requests,omitempty"` // IDs of the recorded writes that no log has shown yet
}

// A LogPosition is the last record that was read from a Region's log.
type LogPosition struct {
	Token string `json:"token,omitempty"` // as a session token; empty if none was read
	Since int64  `json:"since"`           // the later records were committed after this time
}

// Quiet is the text of the mark that signals that writes have stopped and all faults are healed.
// Reads after this mark are checked for convergence.
const Quiet = "quiet"

// Kinds of [Mark] that change what a correct server may respond. The other kinds are those of the
// server's history of faults, such as "partition" and "stopped".
const (
	KindLag          = "lag"
	KindClock        = "clock"
	KindReset        = "reset"
	KindRestore      = "restore"
	KindRecover      = "recover"
	KindFence        = "fence"
	KindForcePromote = "force-promote"
	KindBypass       = "bypass" // a write that the history lacks
	KindGap          = "gap"    // any number of such writes, at the end of one part of a recording
)

// Spans returns the marks that have a Kind, each with Until and Failed taken from the mark that ends
// it. Until is [math.MaxInt64] if that mark is missing.
func (h *History) Spans() []Mark {
	ends := map[uint64]Mark{}
	for _, m := range h.Marks {
		if m.Ends != 0 {
			ends[m.Ends] = m
		}
	}
	var spans []Mark
	for _, m := range h.Marks {
		if m.Kind == "" {
			continue
		}
		if end, ok := ends[m.ID]; ok {
			m.Until = end.At
			m.Failed = end.Failed
		} else if m.ID != 0 {
			m.Until = math.MaxInt64
		}
		m.Until = max(m.Until, m.At)
		spans = append(spans, m)
	}
	return spans
}
