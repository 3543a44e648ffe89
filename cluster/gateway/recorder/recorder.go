package recorder

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/meridian-kms/meridian/cluster/check/history"
	"github.com/meridian-kms/meridian/cluster/check/recording"
	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/internal/faults/rules"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/region/api/awsjson"
	"github.com/meridian-kms/meridian/region/api/sigv4"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/peer/forward"
)

// maxRemembered bounds the recorder's maps of invocation IDs with unknown outcome and of access
// keys.
const maxRemembered = 4096

// A Status is the state of the gateway's request recording.
type Status struct {
	File  string `json:"file"` // path of the history file; empty if not recording
	Calls uint64 `json:"calls"`
	Bytes int64  `json:"bytes"`
	Full  bool   `json:"full,omitempty"`  // the recording stopped at its size limit
	Error string `json:"error,omitempty"` // why recording failed
	Sweep Sweep  `json:"sweep,omitzero"`  // see [Converge]
	// Starting is set while the gateway reads the state of the existing keys.
	Starting bool `json:"starting,omitempty"`
	// Ending is set while the gateway reads the Regions' logs, after the last request.
	Ending bool `json:"ending,omitempty"`
}

// A Recorder writes the requests that pass through the gateway to a history file while recording
// is enabled. To keep the history self-contained, a request in flight when recording starts is
// logged as starting at time zero, and one in flight when recording stops is logged with an unknown
// outcome.
type Recorder struct {
	cluster string // cluster ID
	// nodes reaches the cluster's nodes and files. If it is nil, a recording gets no marks of faults.
	nodes   *client.Client
	closing sync.WaitGroup // a recording whose last marks are being written

	mu           sync.Mutex
	inflight     map[*Pending]struct{} // tracked even while recording is off
	requestCount int                   // total number of requests seen
	clients      map[string]string     // client name in the history, by remote address
	connCount    int                   // total number of connections seen
	accounts     map[string]string     // account ID by access key, learned from response headers
	config       config                // the record.json currently applied
	status       Status
	rec          *history.Recorder // nil while not recording
	file         *os.File
	monitor      *monitor // nil unless both rec and nodes are set
	defaultLevel string   // the cluster's consistency level
	resetting    bool     // the Regions' logs are being replaced
	continued    bool     // the file continues an earlier gateway's

	finished chan struct{} // closed when the last recording that ended has read the logs; nil before the first

	// These maps hold the start time of each request with an unknown outcome, by invocation ID. A
	// retry is backdated to that time, because it may return the first attempt's result. The maps
	// are two generations of one bounded cache.
	firstAttempts, oldFirstAttempts map[string]time.Time
}

// A Pending is an in-flight request. It is immutable, because stopping a recording reads it while
// the request is still being served.
type Pending struct {
	call       history.Exchange
	arrived    time.Time
	invocation string
	writeID    string // the request ID, if the request is a write
	// rec is the recording that was active when the request arrived, or nil. call.Start is on its clock.
	rec *history.Recorder
}

// New returns a Recorder that is not recording. cluster is the cluster's ID, and nodes may be nil.
func New(cluster string, nodes *client.Client) *Recorder {
	return &Recorder{
		cluster:          cluster,
		nodes:            nodes,
		inflight:         map[*Pending]struct{}{},
		clients:          map[string]string{},
		accounts:         map[string]string{},
		firstAttempts:    map[string]time.Time{},
		oldFirstAttempts: map[string]time.Time{},
	}
}

// Begin registers an in-flight KMS request for the history, the recording of requests that consistency checkers
// read. It returns the value to pass to End. It does so even while recording is off, because a recording may
// start before the response. request is the parsed form of req.
func (r *Recorder) Begin(req *http.Request, request *rules.Request, arrived time.Time, readOnly bool) *Pending {
	r.mu.Lock()
	defer r.mu.Unlock()
	name := r.assignClientName(req)
	pending := &Pending{
		arrived:    arrived,
		invocation: request.InvocationID,
		call: history.Exchange{
			Client:        name,
			Region:        request.Region,
			Operation:     request.Operation,
			RequestHeader: req.Header,
			RequestBody:   request.Body,
			AccessKey:     request.AccessKey,
			Retry:         request.Retry,
		},
	}
	if r.rec != nil { // a recording is active, and has its own clock
		pending.rec = r.rec
		pending.call.Start = r.rec.Now()
	}
	if !readOnly {
		pending.writeID = request.RequestID
		if r.monitor != nil {
			// The monitor searches the Regions' logs for writes that bypassed the gateway. This one does not.
			r.monitor.expect(request.RequestID)
		}
	}
	r.inflight[pending] = struct{}{}
	return pending
}

// assignClientName counts a request, and returns the name of its client in the history. The caller holds r.mu.
//
// Each connection counts as one client. At the consistency level "session", each request does, because
// different sessions may share a connection.
func (r *Recorder) assignClientName(req *http.Request) string {
	name := r.clients[req.RemoteAddr]
	if name == "" {
		r.connCount++
		name = fmt.Sprintf("c%d", r.connCount)
		r.clients[req.RemoteAddr] = name
	}
	r.requestCount++
	if cmp.Or(req.Header.Get(awsjson.ConsistencyHeader), r.defaultLevel) == "session" {
		return fmt.Sprintf("%s/%d", name, r.requestCount)
	}
	return name
}

// End records a request's response, and stops the recording if it has reached its size limit.
func (r *Recorder) End(pending *Pending, resp forward.Response, injected rules.Effect) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.inflight, pending)
	if account := resp.Header.Get(awsjson.AccountHeader); account != "" {
		if len(r.accounts) >= maxRemembered {
			clear(r.accounts)
		}
		r.accounts[pending.call.AccessKey] = account
	}
	r.write(pending, resp, injected)
	// The added bytes do not count, so that a recording which fitted under an earlier release still does.
	if r.rec != nil && r.rec.Written()-r.rec.Added() >= r.config.MaxBytes {
		r.status.Full = true
		r.close(history.Mark{Text: recording.MarkFull})
	}
}

// write appends a request and its response to the history, if recording is enabled. The caller holds
// r.mu.
//
// An SDK's retry may return the result of an earlier attempt whose outcome was unknown. write therefore
// remembers when such an attempt arrived, by the SDK's invocation ID, and backdates its retries to that time.
func (r *Recorder) write(pending *Pending, resp forward.Response, injected rules.Effect) {
	if r.rec == nil {
		return
	}
	arrived, backdated := r.firstArrival(pending)
	call := pending.call
	call.Status = resp.Status
	call.ResponseHeader = resp.Header
	call.ResponseBody = resp.Body
	call.Injected = string(injected)
	call.DefaultLevel = r.defaultLevel
	call.RequestID = pending.writeID
	_, call.InFlight = r.inflight[pending]
	// In case the response names no account, use the one seen earlier for the access key, or the one it implies.
	impliedAccount, _ := sigv4.DevelopmentAccountOf(call.AccessKey)
	call.Account = cmp.Or(r.accounts[call.AccessKey], impliedAccount)
	// The monitor searches the Regions' logs for writes that bypassed the gateway, and learns from responses where
	// to start. During a reset, a response may refer to a log that is being deleted.
	if r.monitor != nil && !r.resetting {
		r.monitor.observe(&call)
	}
	call.Start = r.startTime(pending, arrived)
	call.Complete = r.completeUntil()
	retriesUnseen := call.Retry && pending.writeID != "" && !backdated
	call.Resent = r.continued && retriesUnseen && time.Duration(call.Start) < keyengine.DedupWindow*time.Millisecond
	outcome := r.rec.Observe(call) // appends to the history
	if outcome == history.Unknown && pending.invocation != "" && !call.Resent {
		r.rememberFirstArrival(pending.invocation, arrived)
	}
	r.status.Calls++
	r.status.Bytes = r.rec.Written()
}

// completeUntil returns a time such that the history has every write that began by then. If the gateway is killed,
// that tells the checkers which of the recorded reads may have seen an unrecorded write. The caller holds r.mu.
func (r *Recorder) completeUntil() int64 {
	const start = 1 // of the recording; 0 would be omitted
	until := int64(math.MaxInt64)
	if r.monitor != nil {
		until = r.monitor.markedUntil()
	}
	for pending := range r.inflight {
		if pending.writeID == "" {
			continue
		}
		if pending.rec != r.rec { // it is older than the recording
			return start
		}
		until = min(until, pending.call.Start-1)
	}
	return max(start, until)
}

// firstArrival returns when the request arrived or, if it retries an attempt with an unknown outcome, when that
// attempt did. The caller holds r.mu.
func (r *Recorder) firstArrival(pending *Pending) (arrived time.Time, backdated bool) {
	if first, ok := r.firstAttempts[pending.invocation]; ok {
		return first, true
	}
	if first, ok := r.oldFirstAttempts[pending.invocation]; ok {
		return first, true
	}
	return pending.arrived, false
}

// rememberFirstArrival stores an arrival time for firstArrival. To bound the memory, a full map replaces the
// previous one, whose entries are forgotten. The caller holds r.mu.
func (r *Recorder) rememberFirstArrival(invocation string, arrived time.Time) {
	if len(r.firstAttempts) >= maxRemembered {
		r.oldFirstAttempts, r.firstAttempts = r.firstAttempts, map[string]time.Time{}
	}
	r.firstAttempts[invocation] = arrived
}

// startTime converts a request's arrival time to the clock of the active recording, which starts at zero. The
// caller holds r.mu.
func (r *Recorder) startTime(pending *Pending, arrived time.Time) int64 {
	now := r.rec.Now() // read before time.Since, so that the result errs early and never late
	start := max(now-time.Since(arrived).Nanoseconds(), 0)
	if arrivedInThisRecording := pending.rec == r.rec; arrivedInThisRecording {
		// The recording's clock advances even if a virtual wall clock stands still, which would make start too late.
		start = min(start, pending.call.Start)
	}
	return start
}

// Reload applies the record.json in dir. Calls must not overlap.
func (r *Recorder) Reload(dir layout.Dir) error {
	cfg, err := loadConfig(dir)
	if err != nil {
		return err
	}
	r.apply(cfg)
	return nil
}

// apply starts, switches or stops the recording to match cfg; the zero value stops it. Calls must not
// overlap.
func (r *Recorder) apply(cfg config) {
	if r.continues(cfg) {
		return
	}
	r.closing.Wait()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.config = cfg
	r.status = Status{File: cfg.File}
	if cfg.File == "" {
		return
	}
	if err := r.open(); err != nil {
		r.status.Error = err.Error()
	}
}

// ShutDown ends this gateway's part of the recording, if there is one, and waits until its file is complete.
func (r *Recorder) ShutDown() {
	r.mu.Lock()
	r.close(history.Mark{Text: recording.MarkEnd, Cause: recording.CauseShutdown})
	r.mu.Unlock()
	r.apply(config{})
}

// Finish ends the recording for good, before a shutdown that discards the Regions' logs. It reads those first.
func (r *Recorder) Finish(ctx context.Context) {
	defer r.BeginReset(ctx)()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.close(history.Mark{Text: recording.MarkEnd, Cause: recording.CauseStop})
}

// continues reports whether cfg names the current recording. If so, it flushes the file and starts a
// sweep that cfg asks for. Otherwise it closes the recording.
func (r *Recorder) continues(cfg config) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if cfg.File != r.config.File || cfg.MaxBytes != r.config.MaxBytes {
		r.close(history.Mark{Text: recording.MarkEnd, Cause: recording.CauseStop})
		return false
	}
	if r.rec == nil {
		return true
	}
	if err := r.rec.Flush(); err != nil {
		r.status.Error = fmt.Sprintf("cannot write the history file: %v", err)
	}
	if m := r.monitor; m != nil && !cfg.QuietSince.Equal(r.config.QuietSince) {
		r.config.QuietSince = cfg.QuietSince
		r.status.Sweep = Sweep{Since: cfg.QuietSince}
		m.tasks.Go(func() { r.finishSweep(m.sweep(cfg.QuietSince)) })
	}
	return true
}

func (r *Recorder) finishSweep(s Sweep) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.status.Calls += uint64(s.Reads)
	if s.Since.Equal(r.status.Sweep.Since) {
		r.status.Sweep = s
	}
}

// open starts a recording: it creates the history file and writes its header. If the recorder has access to the
// nodes, open also starts the monitor, which adds injected faults and writes that bypass the gateway to the
// history. The caller holds r.mu.
func (r *Recorder) open() (err error) {
	earlier := recording.Files(r.config.File)
	// If an earlier gateway process already created the file, try the suffixes .2, .3 and so on.
	for n := 2; ; n++ {
		r.file, err = os.OpenFile(r.status.File, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
		if !errors.Is(err, fs.ErrExist) || n > recording.MaxParts {
			break
		}
		r.status.File = recording.PartName(r.config.File, n)
	}
	if errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("%s has reached the limit of %d parts", r.config.File, recording.MaxParts)
	}
	if err != nil {
		return err
	}

	header := history.Header{Cluster: r.cluster, About: "recorded at the gateway"}
	r.continued = len(earlier) > 0
	if r.continued {
		previous := earlier[len(earlier)-1]
		header.Continues = &history.Part{File: filepath.Base(previous.Path), Began: previous.Header.Began}
	}
	if r.nodes != nil {
		recording.DescribeAccess(&header, r.nodes.Dir)
	}
	r.rec, err = history.NewRecorder(r.file, header)
	if err == nil {
		err = r.rec.Flush() // the next gateway needs the header, even if this one is killed at once
	}
	if err != nil || r.nodes == nil {
		return err
	}

	r.monitor = startMonitor(*r.nodes, r.rec, earlier)
	r.defaultLevel = r.monitor.current().Layout.Consistency // for requests that name no consistency level
	for pending := range r.inflight {
		r.monitor.expect(pending.writeID) // these writes did pass through the gateway
	}
	if r.config.StartingState && !r.continued {
		r.beginStartingState()
	}
	return nil
}

// beginStartingState records the state of the existing keys in the background, in at most half of the recording's
// size. The caller holds r.mu.
func (r *Recorder) beginStartingState() {
	m, maxBytes := r.monitor, r.config.MaxBytes/2
	r.status.Starting = true
	m.tasks.Go(func() {
		m.readStartingState(maxBytes)
		_ = m.rec.Flush() // the next reload reports an error
		r.mu.Lock()
		defer r.mu.Unlock()
		r.status.Starting = false
	})
}

// close ends the recording. It records the in-flight requests with an unknown outcome, adds the final mark
// end, and closes the history file. The caller holds r.mu.
//
// The Regions' logs must first be read, for the recorded writes and for those that bypassed the gateway. If there
// is a monitor, the file is therefore finished in the background, and r.closing waits for that.
func (r *Recorder) close(end history.Mark) {
	if r.rec == nil {
		return
	}
	const noFault = ""
	for pending := range r.inflight {
		r.write(pending, forward.Response{}, noFault) // without a response, the outcome is unknown
	}
	rec, file, monitor := r.rec, r.file, r.monitor
	r.rec = nil
	r.file = nil
	r.monitor = nil
	end.At = rec.Now()
	finishFile := func() {
		rec.AddMark(end)
		r.status.Bytes = rec.Written()
		if err := errors.Join(rec.Close(), file.Close()); err != nil {
			r.status.Error = err.Error()
		}
	}
	if monitor == nil {
		finishFile()
		return
	}
	r.status.Ending = true
	finished := make(chan struct{})
	r.finished = finished
	maxBytes := r.config.MaxBytes
	// At a shutdown, the nodes are stopping too, and the last part will read their logs. A reset has already read them.
	readsLogs := end.Cause != recording.CauseShutdown && !r.resetting
	r.closing.Go(func() { // the monitor queries the nodes, which must not delay requests
		defer close(finished)
		monitor.finish()
		if readsLogs {
			monitor.recordFinalLogs(maxBytes)
		}
		end.Checkpoint = monitor.checkpoint()
		r.mu.Lock()
		defer r.mu.Unlock()
		r.status.Ending = false
		finishFile()
	})
}

// BeginReset prepares a recording for the deletion of the Regions' logs, by reading them for the recorded writes and
// for those that bypassed the gateway. Call end when the new logs are ready for clients.
func (r *Recorder) BeginReset(ctx context.Context) (end func()) {
	m, finished := r.setResetting(true)
	if finished != nil {
		<-finished
	}
	if m != nil {
		m.poll(ctx)
		r.recordLogsBeforeReset(ctx, m)
		m.forgetLogs()
	}
	return func() { r.setResetting(false) }
}

// setResetting returns the monitor of the active recording, or nil, and r.finished.
func (r *Recorder) setResetting(resetting bool) (*monitor, <-chan struct{}) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.resetting = resetting
	return r.monitor, r.finished
}

// Account returns the account of the latest authenticated request with this access key, or "".
func (r *Recorder) Account(accessKey string) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.accounts[accessKey]
}

// Forget drops the client name of a closed connection.
func (r *Recorder) Forget(addr string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.clients, addr)
}

// Status returns a snapshot of the recording's state.
func (r *Recorder) Status() Status {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.status
}
