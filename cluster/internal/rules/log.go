package rules

import (
	"net/http"
	"sync"
	"time"
)

// LogSize is the number of requests that a Log retains.
const LogSize = 10000

// maxLogged is the length limit of each logged value that a client chooses, in bytes. It fits the
// longest alias ARN.
const maxLogged = 320

// A Call is the log entry of one attempt. It never contains plaintext or key material.
type Call struct {
	Seq          uint64    `json:"seq"`  // starts at 1, in order of completion
	Time         time.Time `json:"time"` // of arrival
	Region       string    `json:"region"`
	Account      string    `json:"account"` // empty if the caller is unknown
	Operation    string    `json:"operation"`
	KeyID        string    `json:"keyId"`    // as sent, or else as in the response; may be empty
	Status       int       `json:"status"`   // 0 if the client got no response
	Error        string    `json:"error"`    // error code; empty on success
	Injected     Effect    `json:"injected"` // empty if no rule changed the outcome
	RequestID    string    `json:"requestId"`
	InvocationID string    `json:"invocationId"`
	LatencyMs    float64   `json:"latencyMs"`
}

// A Filter selects log entries. The zero value selects all.
type Filter struct {
	Account, Operation, Region string
	After                      uint64 // only entries with a greater Seq
}

// A Log is a ring buffer of the latest requests. It is safe for concurrent use. The zero value is
// an empty log.
type Log struct {
	mu      sync.Mutex
	slots   []slot // the entry with Seq n is at (n-cleared-1) % LogSize
	last    uint64 // Seq of the latest entry
	cleared uint64 // value of last at the latest Clear
}

// slot stores an entry. Values that point into a request or response are copied to a buffer that
// the slot reuses, so a full log allocates nothing and retains no request.
type slot struct {
	call Call   // without Account, KeyID, Error and InvocationID
	text []byte // those four values, concatenated
	ends [3]int // where the first three end in text
}

// Append logs an attempt that arrived at start and has just completed.
func (l *Log) Append(req *Request, resp Response, start time.Time) {
	key := req.Fields.KeyID
	if key == nil {
		key = req.Fields.AliasName
	}
	if key == nil && resp.Status == http.StatusOK {
		key = ParseFields(resp.Body).KeyID
	}
	var code string
	if resp.Error != nil {
		code = resp.Error.Code
	}
	call := Call{
		Time: start, Region: req.Region, Operation: req.Operation, Status: resp.Status, Injected: resp.Injected,
		RequestID: req.RequestID, LatencyMs: float64(time.Since(start).Microseconds()) / 1000,
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	i := int((l.last - l.cleared) % LogSize)
	if i == len(l.slots) {
		l.slots = append(l.slots, slot{text: make([]byte, 0, 128)})
	}
	l.last++
	call.Seq = l.last
	s := &l.slots[i]
	s.call, s.text = call, appendBounded(s.text[:0], req.Account)
	s.ends[0] = len(s.text)
	s.text = appendBounded(s.text, key)
	s.ends[1] = len(s.text)
	s.text = appendBounded(s.text, code)
	s.ends[2] = len(s.text)
	s.text = appendBounded(s.text, req.InvocationID)
}

func appendBounded[T string | []byte](b []byte, value T) []byte {
	return append(b, value[:min(len(value), maxLogged)]...)
}

// Calls returns the entries that match f, oldest first. dropped is the number of entries after
// f.After that were overwritten, whether or not they would have matched.
func (l *Log) Calls(f Filter) (calls []Call, dropped uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	after := min(max(f.After, l.cleared), l.last)
	if l.last-after > LogSize {
		dropped = l.last - after - LogSize
	}
	calls = []Call{}
	for n := after + dropped; n < l.last; n++ {
		s := &l.slots[(n-l.cleared)%LogSize]
		if f.Operation != "" && f.Operation != s.call.Operation || f.Region != "" && f.Region != s.call.Region ||
			f.Account != "" && f.Account != string(s.text[:s.ends[0]]) {
			continue
		}
		c, text := s.call, string(s.text)
		c.Time = c.Time.UTC()
		c.Account, c.KeyID, c.Error, c.InvocationID = text[:s.ends[0]], text[s.ends[0]:s.ends[1]], text[s.ends[1]:s.ends[2]], text[s.ends[2]:]
		calls = append(calls, c)
	}
	return calls, dropped
}

// Clear removes all entries. Sequence numbers keep increasing.
func (l *Log) Clear() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.cleared = l.last
}

// Last returns the Seq of the latest entry, or 0 if there never was one.
func (l *Log) Last() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.last
}
