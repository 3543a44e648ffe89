package httpserver

import (
	"context"
	"net/http"
	"strconv"
	"sync"
	"time"
)

// unwatched is how long a request runs that came without a connection before anybody looks whether its caller is still there. Nearly all are
// answered earlier.
const unwatched = 100 * time.Millisecond

// Answer answers a request that is in this process already, as if it had come over a connection: in its turn, and only until the server is shut
// down. The answer must be there by a time; else the error is context.DeadlineExceeded, and what the handler did is unknown. With
// http.ErrServerClosed it did nothing.
func (s *Server) Answer(ctx context.Context, r *http.Request, until time.Time, into *Answer) (err error) {
	if !s.enter() {
		return http.ErrServerClosed
	}
	defer s.leave()
	v := &visit{from: ctx, server: s.life, until: until, turn: s.config.Turns.turn()}
	a := answer{header: into.Header, body: into.Body}
	defer func() {
		if recover() != nil { // http.ErrAbortHandler
			err = http.ErrAbortHandler
		}
		v.leave()
	}()
	s.handler.ServeHTTP(&a, r.WithContext(v))
	if v.late() {
		return context.DeadlineExceeded
	}
	a.WriteHeader(http.StatusOK)
	if a.mayHaveBody() {
		a.header["Content-Length"] = []string{strconv.Itoa(len(a.body))}
	}
	into.Status, into.Body = a.status, a.body
	return nil
}

// enter takes in a request without a connection; false: the server is closing.
func (s *Server) enter() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closing.Load() {
		return false
	}
	s.visits++
	return true
}

func (s *Server) leave() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.visits--
	s.emptied()
}

// visit is the context of a request without a connection. Like that of others, it has a turn, knows nothing of its caller's context, and is
// watched only once a handler asks for its end.
type visit struct {
	from   context.Context // the caller's
	server context.Context // ends when the server is closed
	until  time.Time
	turn   *slot

	mu     sync.Mutex
	inner  context.Context // nil: nobody has asked for the end
	cancel context.CancelCauseFunc
	clock  *time.Timer // to the next look, at the caller or at the time
	stop   func() bool // ends the watch of the caller; nil: there is none yet
	left   bool
}

var _ context.Context = (*visit)(nil)

// Deadline implements context.Context.
func (*visit) Deadline() (time.Time, bool) { return time.Time{}, false }

// Done implements context.Context.
func (v *visit) Done() <-chan struct{} {
	v.turn.end()
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.inner == nil {
		v.inner, v.cancel = context.WithCancelCause(v.server)
		if v.left {
			v.cancel(nil)
		} else {
			v.clock = time.AfterFunc(min(unwatched, time.Until(v.until)), v.look)
		}
	}
	return v.inner.Done()
}

// look looks whether the caller has left, and ends a request whose time is over.
func (v *visit) look() {
	v.mu.Lock()
	defer v.mu.Unlock()
	switch rest := time.Until(v.until); {
	case v.left:
	case rest <= 0:
		v.cancel(context.DeadlineExceeded)
	default:
		v.stop = context.AfterFunc(v.from, func() { v.cancel(nil) })
		v.clock.Reset(rest)
	}
}

// Err implements context.Context.
func (v *visit) Err() error {
	v.mu.Lock()
	defer v.mu.Unlock()
	switch {
	case v.inner != nil:
		return v.inner.Err()
	case v.left:
		return context.Canceled
	}
	return nil
}

// Value implements context.Context.
func (v *visit) Value(key any) any {
	v.mu.Lock()
	defer v.mu.Unlock()
	switch {
	case key == (turnKey{}) && v.turn != nil:
		return v.turn
	case v.inner == nil:
		return nil
	}
	return v.inner.Value(key)
}

// late says whether the request was ended because its time was over.
func (v *visit) late() bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.inner != nil && context.Cause(v.inner) == context.DeadlineExceeded
}

// leave ends the context, the watch and the turn.
func (v *visit) leave() {
	v.turn.end()
	v.mu.Lock()
	defer v.mu.Unlock()
	v.left = true
	if v.inner == nil {
		return
	}
	v.clock.Stop()
	if v.stop != nil {
		v.stop()
	}
	v.cancel(nil)
}
