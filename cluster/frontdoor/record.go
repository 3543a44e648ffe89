package frontdoor

import (
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"sync"
	"time"

	"github.com/meridian-kms/meridian/cluster/judge/history"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region/awsjson"
	"github.com/meridian-kms/meridian/region/sigv4"
	"github.com/meridian-kms/meridian/region/sts"
)

// Marks that a recording puts into its history.
const (
	markFull = "the record is as long as it may become: later calls are missing"
	markEnd  = "the record ends"
)

// maxRepeats bounds how many calls of unknown outcome, and how many access keys, a recorder remembers.
const maxRepeats = 4096

// maxNames bounds the names that a file is tried under, when a front door goes on with a recording.
const maxNames = 100

// A Recording says what a front door records.
type Recording struct {
	File  string `json:"file"` // empty: nothing is recorded
	Calls uint64 `json:"calls"`
	Bytes int64  `json:"bytes"`
	Full  bool   `json:"full,omitempty"`  // it is as long as it may become, and ended
	Error string `json:"error,omitempty"` // why nothing is recorded
}

// recorder writes the calls that pass a front door into a history, while an order says so. Calls that are on their way when a
// recording begins count from its beginning, and those that are on their way when it ends have an unknown outcome: a
// history explains itself.
type recorder struct {
	cluster string // its id

	mu       sync.Mutex
	flights  map[*pendingCall]struct{} // calls that are on their way, whether they are recorded or not
	flown    int                       // calls until now
	clients  map[string]string         // names of connections
	named    int                       // connections until now
	accounts map[string]string         // of access keys, as answers said
	order    order                     // that is obeyed
	now      Recording
	rec      *history.Recorder // nil: nothing is recorded
	file     *os.File
	// repeats has the start of each call of unknown outcome, by its invocation: the answer to a repetition may be that of the first
	// attempt. Two generations bound it.
	repeats, before map[string]time.Time
}

// pendingCall is a call on its way. It does not change: the end of a recording reads it while its node may answer.
type pendingCall struct {
	call       history.Seen
	came       time.Time
	invocation string
	accessKey  string
}

func newRecorder(cluster string) *recorder {
	return &recorder{
		cluster: cluster, flights: map[*pendingCall]struct{}{}, clients: map[string]string{}, accounts: map[string]string{},
		repeats: map[string]time.Time{}, before: map[string]time.Time{},
	}
}

// begin notes a call that comes; nil: a history does not have such calls.
func (r *recorder) begin(q *http.Request, region string, body []byte) *pendingCall {
	name := operation(q)
	if _, ok := kmsapi.Lookup(name); !ok || sigv4.ScopeService(q) == sts.Service {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	client := r.clients[q.RemoteAddr]
	if client == "" {
		r.named++
		client = fmt.Sprintf("c%d", r.named)
		r.clients[q.RemoteAddr] = client
	}
	r.flown++
	if q.Header.Get(awsjson.ConsistencyHeader) == "session" {
		client = fmt.Sprintf("%s/%d", client, r.flown) // several clients may share a connection, so each call counts as a session of its own
	}
	f := &pendingCall{
		came: time.Now(), invocation: q.Header.Get(invocationHeader), accessKey: sigv4.ScopeAccessKey(q),
		call: history.Seen{Client: client, Region: region, Operation: name, Request: q.Header, Body: body},
	}
	r.flights[f] = struct{}{}
	return f
}

// end notes how a call ended.
func (r *recorder) end(f *pendingCall, a answer) {
	if f == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.flights, f)
	if account := a.Header.Get(awsjson.AccountHeader); account != "" {
		if len(r.accounts) >= maxRepeats {
			clear(r.accounts)
		}
		r.accounts[f.accessKey] = account
	}
	r.write(f, a)
	if r.rec != nil && r.rec.Written() >= r.order.MaxBytes {
		r.now.Full = true
		r.close(markFull)
	}
}

// write puts a call into the history, if there is one.
func (r *recorder) write(f *pendingCall, a answer) {
	if r.rec == nil {
		return
	}
	came := f.came
	for _, generation := range []map[string]time.Time{r.before, r.repeats} {
		if first, ok := generation[f.invocation]; ok {
			came = first
		}
	}
	call := f.call
	call.Status, call.Header, call.Answer = a.Status, a.Header, a.Body
	call.Account = r.accounts[f.accessKey] // a call without an answer has the account that earlier answers named
	now := r.rec.Now()                     // read before time.Since: the call may seem to start a little early, but never late
	call.Start = max(now-time.Since(came).Nanoseconds(), 0)
	if r.rec.Observe(call) == history.Unknown && f.invocation != "" {
		if len(r.repeats) >= maxRepeats {
			r.before, r.repeats = r.repeats, map[string]time.Time{}
		}
		r.repeats[f.invocation] = came
	}
	r.now.Calls++
	r.now.Bytes = r.rec.Written()
}

// obey follows an order from now on. The zero order ends a recording.
func (r *recorder) obey(o order) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if o == r.order {
		if r.rec != nil && r.rec.Flush() != nil {
			r.now.Error = "the file cannot be written: see the front door's log"
		}
		return
	}
	r.close(markEnd)
	r.order, r.now = o, Recording{File: o.File}
	if o.File == "" {
		return
	}
	if err := r.open(); err != nil {
		r.now.Error = err.Error()
	}
}

// open begins a file. One that is there already was begun by a front door that ended: the next one goes on in another.
func (r *recorder) open() (err error) {
	for n := 2; ; n++ {
		r.file, err = os.OpenFile(r.now.File, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
		if !errors.Is(err, fs.ErrExist) || n > maxNames {
			break
		}
		r.now.File = fmt.Sprintf("%s.%d", r.order.File, n)
	}
	if err != nil {
		return err
	}
	r.rec, err = history.NewRecorder(r.file, history.Header{Cluster: r.cluster, About: "recorded at the front door"})
	return err
}

// close ends the file. What is on its way has an unknown outcome.
func (r *recorder) close(mark string) {
	if r.rec == nil {
		return
	}
	for f := range r.flights {
		r.write(f, answer{})
	}
	r.rec.Mark(mark)
	r.now.Bytes = r.rec.Written()
	if err := errors.Join(r.rec.Close(), r.file.Close()); err != nil {
		r.now.Error = err.Error()
	}
	r.rec, r.file = nil, nil
}

// forget forgets a connection that ended.
func (r *recorder) forget(addr string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.clients, addr)
}

// state is what is recorded now.
func (r *recorder) state() Recording {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.now
}
