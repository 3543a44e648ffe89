package timeline

import "fmt"

// Consequences finds the events, in any Region, that were transitively caused by one request or log
// record.
type Consequences struct {
	cause  string
	found  map[Origin]bool // matching events, by Region and log position
	active map[member]bool // whether the last event per Region and key matched; automatic follow-up events inherit it
}

// NewConsequences returns a Consequences for cause, which is a request ID or "REGION/SEQ".
func NewConsequences(cause string) *Consequences {
	return &Consequences{cause: cause, found: map[Origin]bool{}, active: map[member]bool{}}
}

// Add reports whether e was caused, directly or indirectly, by the tracked request or log record.
// Entries must be added in the order that a [Merger] returns them.
func (c *Consequences) Add(e *Entry) bool {
	at := member{e.Region, e.Key}
	follows := e.RequestID == c.cause || fmt.Sprintf("%s/%d", e.Region, e.Seq) == c.cause
	switch {
	case follows:
	case e.From != nil:
		follows = c.found[Origin{Region: e.From.Region, Seq: e.From.Seq, I: e.From.I}]
	case e.RequestID == "":
		follows = c.active[at]
	}
	if c.active[at] = follows; follows {
		c.found[Origin{Region: e.Region, Seq: e.Seq, I: e.I}] = true
	}
	return follows
}
