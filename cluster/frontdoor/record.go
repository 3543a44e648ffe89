package frontdoor

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"sync"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/rules"
	"github.com/meridian-kms/meridian/cluster/judge/history"
	"github.com/meridian-kms/meridian/region/awsjson"
)

// Markers written to the history file when a recording ends.
const (
	markFull = "the record is as long as it may become: later calls are missing"
	markEnd  = "the record ends"
)

// maxRemembered bounds the recorder's maps of invocation IDs with unknown outcome and of access
// keys.
const maxRemembered = 4096

// maxFileSuffix is the highest numeric suffix tried for a new file when a restarted gateway
// resumes a recording.
const maxFileSuffix = 100

// A Recording is the state of the gateway's request recording.
type Recording struct {
	File  string `json:"file"` // path of the history file; empty if not recording
	Calls uint64 `json:"calls"`
	Bytes int64  `json:"bytes"`
	Full  bool   `json:"full,omitempty"`  // the recording stopped at its size limit
	Error string `json:"error,omitempty"` // why recording failed
}

// recorder writes the requests that pass through the gateway to a history file while recording
// is enabled. To keep the history self-contained, a request in flight when recording starts is
// logged as starting at time zero, and one in flight when recording stops is logged with an unknown
// outcome.
type recorder struct {
	cluster string // cluster ID

	mu           sync.Mutex
	inflight     map[*pendingCall]struct{} // tracked even while recording is off
	requestCount int                       // total number of requests seen
	clients      map[string]string         // client name in the history, by remote address
	connCount    int                       // total number of connections seen
	accounts     map[string]string         // account ID by access key, learned from response headers
	config       recordConfig              // the record.json currently applied
	status       Recording
	rec          *history.Recorder // nil while not recording
	file         *os.File
	// These maps hold the start time of each request with an unknown outcome, by invocation ID. A
	// retry is backdated to that time, because it may return the first attempt's result. The maps
	// are two generations of one bounded cache.
	firstAttempts, oldFirstAttempts map[string]time.Time
}

// pendingCall is an in-flight request. It is immutable, because stopping a recording reads it while
// the request is still being served.
type pendingCall struct {
	call       history.Exchange
	arrived    time.Time
	invocation string
	accessKey  string
}

func newRecorder(cluster string) *recorder {
	return &recorder{
		cluster: cluster, inflight: map[*pendingCall]struct{}{}, clients: map[string]string{}, accounts: map[string]string{},
		firstAttempts: map[string]time.Time{}, oldFirstAttempts: map[string]time.Time{},
	}
}

// begin registers an in-flight KMS request.
func (r *recorder) begin(x *exchange) *pendingCall {
	req := x.r
	r.mu.Lock()
	defer r.mu.Unlock()
	client := r.clients[req.RemoteAddr]
	if client == "" {
		r.connCount++
		client = fmt.Sprintf("c%d", r.connCount)
		r.clients[req.RemoteAddr] = client
	}
	r.requestCount++
	if req.Header.Get(awsjson.ConsistencyHeader) == "session" {
		client = fmt.Sprintf("%s/%d", client, r.requestCount) // clients may share a connection, so treat each request as its own session
	}
	pending := &pendingCall{
		arrived: x.start, invocation: x.InvocationID, accessKey: x.AccessKey,
		call: history.Exchange{Client: client, Region: x.Region, Operation: x.Operation, Request: req.Header, Body: x.Body},
	}
	r.inflight[pending] = struct{}{}
	return pending
}

// end records a request's response, and stops the recording if it has reached its size limit.
func (r *recorder) end(pending *pendingCall, resp response, injected rules.Effect) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.inflight, pending)
	if account := resp.Header.Get(awsjson.AccountHeader); account != "" {
		if len(r.accounts) >= maxRemembered {
			clear(r.accounts)
		}
		r.accounts[pending.accessKey] = account
	}
	r.write(pending, resp, injected)
	if r.rec != nil && r.rec.Written() >= r.config.MaxBytes {
		r.status.Full = true
		r.close(markFull)
	}
}

// write appends a request and its response to the history, if recording is enabled.
func (r *recorder) write(pending *pendingCall, resp response, injected rules.Effect) {
	if r.rec == nil {
		return
	}
	arrived := pending.arrived
	for _, generation := range []map[string]time.Time{r.oldFirstAttempts, r.firstAttempts} {
		if first, ok := generation[pending.invocation]; ok {
			arrived = first
		}
	}
	call := pending.call
	call.Status, call.Header, call.Answer, call.Injected = resp.Status, resp.Header, resp.Body, string(injected)
	call.Account = r.accounts[pending.accessKey] // use the cached account, because this request may have no response
	now := r.rec.Now()                           // read before time.Since, so that the start time errs early and never late
	call.Start = max(now-time.Since(arrived).Nanoseconds(), 0)
	if r.rec.Observe(call) == history.Unknown && pending.invocation != "" {
		if len(r.firstAttempts) >= maxRemembered {
			r.oldFirstAttempts, r.firstAttempts = r.firstAttempts, map[string]time.Time{}
		}
		r.firstAttempts[pending.invocation] = arrived
	}
	r.status.Calls++
	r.status.Bytes = r.rec.Written()
}

// apply starts, switches or stops the recording to match cfg; the zero value stops it. If cfg is
// unchanged, apply only flushes the file.
func (r *recorder) apply(cfg recordConfig) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if cfg == r.config {
		if r.rec == nil {
			return
		}
		if err := r.rec.Flush(); err != nil {
			r.status.Error = fmt.Sprintf("cannot write the history file: %v", err)
		}
		return
	}
	r.close(markEnd)
	r.config, r.status = cfg, Recording{File: cfg.File}
	if cfg.File == "" {
		return
	}
	if err := r.open(); err != nil {
		r.status.Error = err.Error()
	}
}

// open creates the history file. If an earlier gateway process already created it, open appends
// a numeric suffix to the name.
func (r *recorder) open() (err error) {
	for n := 2; ; n++ {
		r.file, err = os.OpenFile(r.status.File, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
		if !errors.Is(err, fs.ErrExist) || n > maxFileSuffix {
			break
		}
		r.status.File = fmt.Sprintf("%s.%d", r.config.File, n)
	}
	if err != nil {
		return err
	}
	r.rec, err = history.NewRecorder(r.file, history.Header{Cluster: r.cluster, About: "recorded at the gateway"})
	return err
}

// close logs the in-flight requests with an unknown outcome, writes mark and closes the history
// file.
func (r *recorder) close(mark string) {
	if r.rec == nil {
		return
	}
	for pending := range r.inflight {
		r.write(pending, response{}, "")
	}
	r.rec.Mark(mark)
	r.status.Bytes = r.rec.Written()
	if err := errors.Join(r.rec.Close(), r.file.Close()); err != nil {
		r.status.Error = err.Error()
	}
	r.rec, r.file = nil, nil
}

// account returns the account of the latest authenticated request with this access key, or "".
func (r *recorder) account(accessKey string) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.accounts[accessKey]
}

// forget drops the client name of a closed connection.
func (r *recorder) forget(addr string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.clients, addr)
}

// state returns a snapshot of the recording's state.
func (r *recorder) state() Recording {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.status
}
