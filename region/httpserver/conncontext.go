package httpserver

import (
	"context"
	"sync"
	"time"
)

// connContext is the context of a fast-path request. It is canceled when the handler returns or the
// client disconnects. Most handlers never block, so disconnect detection starts lazily, on the
// first call to Done.
type connContext struct {
	conn *conn

	mu        sync.Mutex
	inner     context.Context
	cancel    context.CancelFunc
	watchDone chan struct{} // closed when the disconnect watcher exits
}

var _ context.Context = (*connContext)(nil)

// Deadline implements context.Context.
func (*connContext) Deadline() (time.Time, bool) { return time.Time{}, false }

// Done implements context.Context.
func (w *connContext) Done() <-chan struct{} { return w.watch().Done() }

// Err implements context.Context.
func (w *connContext) Err() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case w.inner != nil:
		return w.inner.Err()
	case w.conn == nil:
		return context.Canceled
	}
	return nil
}

// Value implements context.Context. Delegating to the inner context lets package context derive
// children without starting a goroutine for each.
func (w *connContext) Value(key any) any {
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case key == (slotKey{}) && w.conn != nil && w.conn.slot != nil:
		return w.conn.slot
	case key == (connKey{}) && w.conn != nil:
		return w.conn.trackedConn
	case w.inner == nil:
		return nil
	}
	return w.inner.Value(key)
}

// watch starts a background read to detect a client disconnect, and returns the context that a
// disconnect cancels. If the read returns a pipelined request instead, the bytes stay buffered.
func (w *connContext) watch() context.Context {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.inner != nil {
		return w.inner
	}
	w.inner, w.cancel = context.WithCancel(context.Background())
	if w.conn == nil { // the handler has already returned
		w.cancel()
		return w.inner
	}
	w.watchDone = make(chan struct{})
	go func(c *conn, done chan struct{}) {
		defer close(done)
		if err := c.read(); err != nil && !isTimeout(err) {
			w.cancel()
		}
	}(w.conn, w.watchDone)
	return w.inner
}

// finish cancels the context and stops the disconnect watcher.
func (w *connContext) finish() {
	w.mu.Lock()
	c, watched, cancel := w.conn, w.watchDone, w.cancel
	w.conn = nil
	w.mu.Unlock()
	if c == nil || cancel == nil {
		return
	}
	cancel()
	_ = c.SetReadDeadline(time.Unix(1, 0)) // a past deadline interrupts the read
	<-watched
	c.deadlinesSet = time.Time{}
	_ = c.SetReadDeadline(time.Now().Add(idleTimeout))
}
