package httpserver

import (
	"context"
	"net/http"
	"strconv"
	"sync"
	"time"
)

// watchDelay is how long an in-process request runs before its caller's context is watched for
// cancellation. Nearly all requests finish sooner and avoid that cost.
const watchDelay = 100 * time.Millisecond

// ServeInProcess serves r as if it had arrived on a connection, including fair queueing and
// graceful shutdown. If the deadline cancels the handler, it returns context.DeadlineExceeded and
// the outcome is unknown. If it returns http.ErrServerClosed, the handler did not run.
func (s *Server) ServeInProcess(ctx context.Context, r *http.Request, deadline time.Time, resp *Response) (err error) {
	if !s.beginInProcess() {
		return http.ErrServerClosed
	}
	defer s.endInProcess()
	v := &inProcessContext{caller: ctx, server: s.ctx, deadline: deadline, slot: s.config.FairQueue.newSlot()}
	a := bufferedResponse{header: resp.Header}
	defer func() {
		if recover() != nil { // http.ErrAbortHandler; recoverPanics handles all others
			err = http.ErrAbortHandler
		}
		v.finish()
	}()
	s.handler.ServeHTTP(&a, r.WithContext(v))
	if v.timedOut() {
		return context.DeadlineExceeded
	}
	a.WriteHeader(http.StatusOK)
	if a.mayHaveBody() && a.header["Content-Length"] == nil {
		a.header["Content-Length"] = []string{strconv.Itoa(len(a.body))}
	}
	resp.Status, resp.Body = a.status, a.body
	return nil
}

// beginInProcess registers an in-process request. It returns false if the server is closing.
func (s *Server) beginInProcess() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closing.Load() {
		return false
	}
	s.inProcess++
	return true
}

func (s *Server) endInProcess() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.inProcess--
	s.checkDrained()
}

// inProcessContext is the context of an in-process request. Like a connection's context, it carries
// a fair-queue slot and none of the caller's values. It starts watching for cancellation only on the
// first call to Done.
type inProcessContext struct {
	caller   context.Context
	server   context.Context // canceled when the server is closed
	deadline time.Time
	slot     *slot

	mu       sync.Mutex
	inner    context.Context // nil until Done is called
	cancel   context.CancelCauseFunc
	timer    *time.Timer // fires after watchDelay, then at the deadline
	stop     func() bool // stops watching the caller; nil until watching starts
	finished bool
}

var _ context.Context = (*inProcessContext)(nil)

// Deadline implements context.Context.
func (*inProcessContext) Deadline() (time.Time, bool) { return time.Time{}, false }

// Done implements context.Context.
func (c *inProcessContext) Done() <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.inner == nil {
		c.inner, c.cancel = context.WithCancelCause(c.server)
		if c.finished {
			c.cancel(nil)
		} else {
			c.timer = time.AfterFunc(min(watchDelay, time.Until(c.deadline)), c.onTimer)
		}
	}
	return c.inner.Done()
}

// onTimer cancels the request if its deadline has passed, and otherwise starts watching the
// caller's context.
func (c *inProcessContext) onTimer() {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch rest := time.Until(c.deadline); {
	case c.finished:
	case rest <= 0:
		c.cancel(context.DeadlineExceeded)
	default:
		ReleaseSlot(c.caller) // the caller is blocked on this request
		c.stop = context.AfterFunc(c.caller, func() { c.cancel(nil) })
		c.timer.Reset(rest)
	}
}

// Err implements context.Context.
func (c *inProcessContext) Err() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.inner != nil:
		return c.inner.Err()
	case c.finished:
		return context.Canceled
	}
	return nil
}

// Value implements context.Context.
func (c *inProcessContext) Value(key any) any {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case key == (slotKey{}) && c.slot != nil:
		return c.slot
	case c.inner == nil:
		return nil
	}
	return c.inner.Value(key)
}

// timedOut reports whether the deadline canceled the request.
func (c *inProcessContext) timedOut() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.inner != nil && context.Cause(c.inner) == context.DeadlineExceeded
}

// finish releases the slot, cancels the context and stops watching the caller.
func (c *inProcessContext) finish() {
	c.slot.release()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.finished = true
	if c.inner == nil {
		return
	}
	c.timer.Stop()
	if c.stop != nil {
		c.stop()
	}
	c.cancel(nil)
}
