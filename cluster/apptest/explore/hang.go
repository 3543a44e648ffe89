package explore

import (
	"errors"
	"time"
)

// The reasons for which a watchdog stops the command.
var (
	errWaited  = errors.New("the command has waited too long for a silent Region")
	errStalled = errors.New("the command has made no progress within its time limit")
)

// A watchdog enforces the time limits of a run in which a Region is silent. The server's lock guards it.
//
// A correct program may pay a timeout for each of its calls, so the sum of its waits shows nothing. Instead, each
// call has a limit, and so has the run. The run's limit restarts whenever the command has made progress: it has both
// abandoned a held request and succeeded in another Region. A stuck thread never does the first, and an endless
// retry loop never does the second.
type watchdog struct {
	waitLimit time.Duration
	total     bool // waitLimit applies to all calls together, and runLimit never restarts
	runLimit  time.Duration
	stop      func(cause error)

	calls    map[string]*stopwatch // by SDK invocation ID
	started  []*stopwatch          // since the last success
	deadline *time.Timer

	abandoned, succeeded bool // since the last progress
	progressed           bool
}

func (w *watchdog) start() {
	w.calls = map[string]*stopwatch{}
	w.deadline = time.AfterFunc(w.runLimit, func() { w.stop(errStalled) })
}

// hold notes a request that the Region holds. Without an invocation ID, it counts as a call of its own.
func (w *watchdog) hold(invocationID string) (abandon func()) {
	if w.total {
		invocationID = "all"
	}
	call := w.calls[invocationID]
	if call == nil || invocationID == "" {
		call = &stopwatch{remaining: w.waitLimit, expire: func() { w.stop(errWaited) }}
		w.calls[invocationID] = call
	}
	w.started = append(w.started, call)
	stop := call.start()
	return func() {
		stop()
		w.abandoned = true
		w.extend()
	}
}

// succeed notes a success. The command is at work, so the requests that are held now may be hedges or probes that
// nothing waits for, and no longer count.
func (w *watchdog) succeed() {
	w.stopCounting()
	w.succeeded = w.succeeded || len(w.calls) > 0 // otherwise the Region is not silent yet
	w.extend()
}

// extend restarts the run's limit after progress. Its two parts may come in either order, because the server can
// notice a closed connection after the command's next request.
func (w *watchdog) extend() {
	if w.abandoned && w.succeeded && !w.total {
		w.abandoned, w.succeeded = false, false
		w.progressed = true
		w.deadline.Reset(w.runLimit)
	}
}

func (w *watchdog) stopCounting() {
	for _, call := range w.started {
		call.stopAll()
	}
	w.started = nil
}

func (w *watchdog) end() {
	w.stopCounting()
	if w.deadline != nil {
		w.deadline.Stop()
	}
}

// A stopwatch measures the time during which a silent Region holds at least one request. Unlike the
// command's running time, this does not grow with the machine's load.
type stopwatch struct {
	remaining time.Duration // until expire is called
	expire    func()

	held  map[*int]bool
	since time.Time
	timer *time.Timer
}

// start notes a held request. stop may be called after stopAll.
func (s *stopwatch) start() (stop func()) {
	if len(s.held) == 0 {
		s.held = map[*int]bool{}
		s.since = time.Now()
		s.timer = time.AfterFunc(s.remaining, s.expire)
	}
	request := new(int)
	s.held[request] = true
	return func() {
		if s.held[request] && len(s.held) == 1 {
			s.stopAll()
		}
		delete(s.held, request)
	}
}

// stopAll stops counting the requests that are held now.
func (s *stopwatch) stopAll() {
	if len(s.held) > 0 {
		s.timer.Stop()
		s.remaining -= time.Since(s.since)
		clear(s.held)
	}
}
