package rules

import (
	"bytes"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/keyengine/policy"
)

// logSize is the number of latest requests that a Log retains.
const logSize = 10000

// accountShare is the number of older requests that a Log retains for each account, so that a busy
// account does not push out the requests of the others.
const accountShare = 1000

// maxLogged is the length limit of each logged value that a client chooses, in bytes. It fits the
// longest alias ARN.
const maxLogged = 320

// A Call is the log entry of one attempt. It never contains plaintext or key material.
type Call struct {
	Seq          uint64    `json:"seq"`  // starts at 1, in order of completion
	Time         time.Time `json:"time"` // of arrival
	Region       string    `json:"region"`
	Account      string    `json:"account"`             // empty if the caller is unknown
	AccessKey    string    `json:"accessKey,omitempty"` // as sent, but masked if it may be a secret
	Caller       string    `json:"caller,omitempty"`    // its principal's ARN, if the gateway looked it up for a rule
	Operation    string    `json:"operation"`
	KeyID        string    `json:"keyId"`                // as sent, or else as in the response; may be empty
	ImpliedKey   string    `json:"impliedKey,omitempty"` // without keyId: of a failed request's ciphertext, or new
	SourceKey    string    `json:"sourceKey,omitempty"`  // of a ReEncrypt: SourceKeyId, or else its ciphertext's key
	TargetKey    string    `json:"targetKey,omitempty"`  // DestinationKeyId or TargetKeyId, as sent
	Status       int       `json:"status"`               // 0 if the client got no response
	Error        string    `json:"error"`                // error code; empty on success
	Message      string    `json:"message,omitempty"`    // of an error that no node has authenticated or audited
	Injected     Effect    `json:"injected"`             // empty if no rule changed the outcome
	Rule         string    `json:"rule,omitempty"`       // ID of the fault rule that changed the outcome
	Mode         string    `json:"mode,omitempty"`       // of that rule, if it is an outage that has one
	RequestID    string    `json:"requestId"`
	InvocationID string    `json:"invocationId"`
	LatencyMs    float64   `json:"latencyMs"`
	MaxAttempts  int       `json:"maxAttempts,omitempty"` // that the SDK allows itself, if it says so
	SDK          string    `json:"sdk,omitempty"`         // from the user agent, such as aws-sdk-go-v2 or Boto3
	// the type of policy that denied the request, if its message names one, such as "identity-based policy"
	DeniedBy string `json:"deniedBy,omitempty"`

	Ciphertext *Blob `json:"-"` // of a failed request, or nil
}

// Failed reports whether the client got an error or no response. The result of a dry run that would succeed is no
// failure.
func (c Call) Failed() bool {
	if c.Error != "" {
		return c.Error != kmsapi.DryRunOperationException
	}
	fromAuditLog := c.Seq == 0 && c.Status == 0 // which has no statuses
	return c.Status != http.StatusOK && !fromAuditLog
}

// A Filter selects log entries. The zero value selects all.
type Filter struct {
	Account, Operation, Region string
	After                      uint64 // only entries with a greater Seq
}

// A Log holds the latest requests in a ring buffer. An entry that leaves the ring moves to a smaller
// ring of its account. There can be any number of accounts, so those rings are kept in two
// generations, and the older one is discarded when the newer one holds logSize entries.
//
// A Log is safe for concurrent use. The zero value is an empty log.
type Log struct {
	mu      sync.Mutex
	last    uint64 // Seq of the latest entry
	cleared uint64 // value of last at the latest Clear
	latest  ring
	held    map[uint64]bool // by Seq; see Hold

	newer, older generation
	discarded    lastSeqs // of the discarded generations
}

// A generation holds entries that have left Log.latest.
type generation struct {
	accounts map[string]*ring
	size     int // number of entries
	last     lastSeqs
}

// A kind is what a [Filter] can select entries by, apart from their account. There are few, because
// the gateway logs only known operations and Regions.
type kind struct{ operation, region string }

// lastSeqs holds the greatest Seq of each kind in a set of entries. With it, the loss of some entries
// does not cast doubt on a list of another kind.
type lastSeqs map[kind]uint64

func (l *lastSeqs) add(k kind, seq uint64) {
	if *l == nil {
		*l = lastSeqs{}
	}
	(*l)[k] = max((*l)[k], seq)
}

// after returns how far the entries that may match f reach beyond f.After, or 0 if there are none.
func (l lastSeqs) after(f Filter) uint64 {
	last := f.After
	for k, seq := range l {
		if f.selects(k) {
			last = max(last, seq)
		}
	}
	return last - f.After
}

func (f Filter) selects(k kind) bool {
	return (f.Operation == "" || f.Operation == k.operation) && (f.Region == "" || f.Region == k.region)
}

// A ring is a bounded queue of entries.
type ring struct {
	slots       []slot
	oldest      int    // index in slots
	dropped     uint64 // number of overwritten entries
	lastDropped lastSeqs
}

// next returns the slot for a new entry. If the ring has limit entries, the slot still holds the
// oldest one, and full is true.
func (r *ring) next(limit int) (s *slot, full bool) {
	if len(r.slots) < limit {
		r.slots = append(r.slots, slot{text: make([]byte, 0, 128)})
		return &r.slots[len(r.slots)-1], false
	}
	s = &r.slots[r.oldest]
	r.oldest = (r.oldest + 1) % limit
	r.dropped++
	r.lastDropped.add(s.kind(), s.call.Seq)
	return s, true
}

// missing returns an upper bound on the overwritten entries that match f. It is 0 only if there are none.
func (r *ring) missing(f Filter) uint64 { return min(r.dropped, r.lastDropped.after(f)) }

// appendCalls appends the entries that match f, oldest first.
func (r *ring) appendCalls(calls []Call, f Filter) []Call {
	for i := range r.slots {
		if s := &r.slots[(r.oldest+i)%len(r.slots)]; s.matches(f) {
			calls = append(calls, s.entry())
		}
	}
	return calls
}

// slot stores an entry. Values that point into a request or response are copied to a buffer that
// the slot reuses, so a full log allocates nothing and retains no request.
type slot struct {
	call Call   // without Account, KeyID, Error, InvocationID, AccessKey and SDK
	text []byte // those six values, concatenated
	ends [5]int // where the first five end in text
}

// setText copies the entry's variable-length fields into the slot's buffer, and notes where each ends.
func (s *slot) setText(req *Request, key []byte, errorCode, sdk string) {
	s.text = appendBounded(s.text[:0], req.Account)
	s.ends[0] = len(s.text)
	s.text = appendBounded(s.text, key)
	s.ends[1] = len(s.text)
	s.text = appendBounded(s.text, errorCode)
	s.ends[2] = len(s.text)
	s.text = appendBounded(s.text, req.invocation())
	s.ends[3] = len(s.text)
	s.text = appendBounded(s.text, req.LoggedAccessKey())
	s.ends[4] = len(s.text)
	s.text = appendBounded(s.text, sdk)
}

func (s *slot) account() []byte { return s.text[:s.ends[0]] }

func (s *slot) kind() kind { return kind{s.call.Operation, s.call.Region} }

func (s *slot) matches(f Filter) bool {
	return s.call.Seq > f.After && f.selects(s.kind()) && (f.Account == "" || f.Account == string(s.account()))
}

func (s *slot) entry() Call {
	c, text := s.call, string(s.text)
	c.Time = c.Time.UTC()
	c.Account = text[:s.ends[0]]
	c.KeyID = text[s.ends[0]:s.ends[1]]
	c.Error = text[s.ends[1]:s.ends[2]]
	c.InvocationID = text[s.ends[2]:s.ends[3]]
	c.AccessKey = text[s.ends[3]:s.ends[4]]
	c.SDK = text[s.ends[4]:]
	return c
}

// Append logs one attempt of a KMS request, which arrived at start and has just completed.
//
// The logged key is the first of these that exists: the request's KeyId or AliasName, the response's
// KeyId, and the key that a CreateKey returned or that a rejected ciphertext belongs to.
func (l *Log) Append(req *Request, resp Response, start time.Time) { l.append(req, resp, start, false) }

// Hold logs a request that will get no response, while its client is still waiting. [Log.Held] lists the entry
// until release is called.
func (l *Log) Hold(req *Request, resp Response, start time.Time) (release func()) {
	seq := l.append(req, resp, start, true)
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		delete(l.held, seq)
	}
}

// Held returns the Seq of each entry whose client is still waiting, in ascending order.
func (l *Log) Held() []uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Sorted(maps.Keys(l.held))
}

func (l *Log) append(req *Request, resp Response, start time.Time, held bool) (seq uint64) {
	key := req.Fields.KeyID
	if key == nil {
		key = req.Fields.AliasName
	}
	if key == nil && resp.Status == http.StatusOK {
		key = ParseFields(resp.Body).KeyID
	}
	var implied string
	if key == nil {
		implied = impliedKey(req, resp)
	}
	target := req.Fields.destinationKeyID
	if target == nil {
		target = req.Fields.targetKeyID
	}
	var code, message string
	if resp.Error != nil {
		code = resp.Error.Code
	}
	// Other messages may quote secrets of the request, which only the audit log can redact.
	if resp.Error != nil && !resp.Authenticated && code != kmsapi.IncompleteSignatureException {
		message = fmt.Sprintf("%.*s", maxLogged, resp.Error.Message)
	}

	call := Call{
		Time:       start,
		Region:     req.Region,
		Caller:     req.Caller,
		Operation:  req.Operation,
		Status:     resp.Status,
		Message:    message,
		Injected:   resp.Injected,
		Mode:       resp.Mode,
		ImpliedKey: implied,
		SourceKey:  sourceKey(req),
		TargetKey:  string(target[:min(len(target), maxLogged)]),
		Rule:       resp.Rule,
		RequestID:  req.RequestID,
		LatencyMs:  float64(time.Since(start).Microseconds()) / 1000,
	}
	if resp.Status == http.StatusBadRequest {
		call.Ciphertext = describeBlob(req.Fields.ciphertext)
	}
	if code == kmsapi.AccessDeniedException {
		call.DeniedBy = policy.DeniedBy(resp.Error.Message)
	}
	sdk := req.SDK()
	call.MaxAttempts = req.maxAttempts

	l.mu.Lock()
	defer l.mu.Unlock()
	entry, full := l.latest.next(logSize)
	if full {
		// The ring buffer reuses its oldest slot. Move that call to a smaller ring for its account, so that a busy
		// account does not evict the calls of the others.
		l.retire(entry)
	}
	l.last++
	call.Seq = l.last
	entry.call = call
	entry.setText(req, key, code, sdk)
	if held {
		if l.held == nil {
			l.held = map[uint64]bool{}
		}
		l.held[call.Seq] = true
	}
	return call.Seq
}

// impliedKey returns the ID of the key that a request without a KeyId created or failed to use, or "".
func impliedKey(req *Request, resp Response) string {
	var keys []keyRef
	if resp.Status != http.StatusOK && req.Fields.ciphertext != nil {
		keys = req.Fields.keys() // the ciphertext's comes last; an asymmetric ciphertext names none
	}
	if len(keys) > 0 {
		name := keys[len(keys)-1].name
		return name[:min(len(name), maxLogged)]
	}
	if req.Operation != "CreateKey" {
		return ""
	}
	_, metadata, _ := bytes.Cut(resp.Body, []byte(`"KeyMetadata":`)) // an error response has none
	return string(ParseFields(metadata).KeyID)
}

// sourceKey returns the key with which a ReEncrypt decrypts, or "" if that is unknown or the operation is another.
func sourceKey(req *Request) string {
	if req.Operation != "ReEncrypt" {
		return ""
	}
	if named := req.Fields.sourceKeyID; len(named) > 0 {
		return string(named[:min(len(named), maxLogged)])
	}
	key, _ := req.Fields.ciphertextKey()
	return key.name
}

func appendBounded[T string | []byte](b []byte, value T) []byte {
	return append(b, value[:min(len(value), maxLogged)]...)
}

// retire moves the entry in s to the ring of its account, and leaves a reusable buffer in s.
func (l *Log) retire(s *slot) {
	if l.newer.size == logSize {
		for k, seq := range l.older.last {
			l.discarded.add(k, seq)
		}
		l.older, l.newer = l.newer, generation{}
	}
	g := &l.newer
	if g.accounts == nil {
		g.accounts = map[string]*ring{}
	}
	r := g.accounts[string(s.account())]
	if r == nil {
		r = new(ring)
		g.accounts[string(s.account())] = r
	}
	to, full := r.next(accountShare)
	if !full {
		g.size++
	}
	g.last.add(s.kind(), s.call.Seq)
	*to, *s = *s, *to
}

// Calls returns the entries that match f, oldest first. dropped is 0 if the list is complete.
// Otherwise it is an upper bound on the missing entries: those after f.After that the log no longer
// has, and that match or may match f.
func (l *Log) Calls(f Filter) (calls []Call, dropped uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	f.After = max(f.After, l.cleared)
	calls = []Call{}
	if f.Account == "" {
		return l.latest.appendCalls(calls, f), l.latest.missing(f)
	}
	dropped = l.discarded.after(f)
	for _, g := range []*generation{&l.older, &l.newer} {
		if r := g.accounts[f.Account]; r != nil {
			calls = r.appendCalls(calls, f)
			dropped += r.missing(f)
		}
	}
	return l.latest.appendCalls(calls, f), dropped
}

// Clear removes all entries. Sequence numbers keep increasing.
func (l *Log) Clear() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.cleared = l.last
	l.latest = ring{}
	l.newer, l.older = generation{}, generation{}
}

// Last returns the Seq of the latest entry, or 0 if there never was one.
func (l *Log) Last() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.last
}
