package httpserver

import (
	"io"
	"net/http"
	"sync/atomic"
	"time"
)

// upload is a request body that net/http reads. Its bytes count toward the request's memory.
type upload struct {
	io.ReadCloser
	conn     *trackedConn
	complete atomic.Bool
}

// Read implements io.Reader.
func (b *upload) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if !b.conn.charge(n) {
		b.conn.abort()
		return 0, ErrBodyEvicted
	}
	if err == io.EOF && !b.finish() {
		return 0, ErrBodyEvicted
	}
	return n, err
}

// finish marks the body complete and protects the connection from eviction. It returns false if the
// connection is already being closed.
func (b *upload) finish() bool {
	if b.conn.received() && b.conn.busy.CompareAndSwap(false, true) {
		b.complete.Store(true)
	}
	return b.complete.Load()
}

// serveFallback handles a request read by net/http, adding memory accounting and a fair-queue slot.
func (s *Server) serveFallback(w http.ResponseWriter, r *http.Request) {
	from := r.Context().Value(connKey{}).(*trackedConn)
	from.since.Store(time.Now().UnixNano())
	from.inHandler.Store(true)
	from.usage.receiving.Store(r.Body != http.NoBody)
	if r.Body != http.NoBody {
		b := &upload{ReadCloser: r.Body, conn: from}
		defer func() {
			if b.complete.Load() {
				from.busy.Store(false)
			}
		}()
		r = r.WithContext(r.Context()) // copy: net/http inspects the original Body for keep-alive
		r.Body = b
	}
	if t := s.config.Turns.newSlot(); t != nil {
		defer t.release()
		r = r.WithContext(slotContext{r.Context(), t})
	}
	s.handler.ServeHTTP(chargedWriter{w, from}, r)
}

// chargedWriter counts what a handler writes toward the request's memory, until the client has read it.
type chargedWriter struct {
	http.ResponseWriter
	conn *trackedConn
}

// Write implements http.ResponseWriter.
func (w chargedWriter) Write(p []byte) (int, error) {
	if w.conn.usage.streaming.Load() {
		return w.ResponseWriter.Write(p)
	}
	w.conn.chargeResponse(len(p))
	defer w.conn.discharge(int64(len(p)))
	return w.ResponseWriter.Write(p)
}

// Flush implements http.Flusher.
func (w chargedWriter) Flush() { _ = w.FlushError() }

// FlushError lets http.ResponseController report a failed flush.
func (w chargedWriter) FlushError() error {
	return http.NewResponseController(w.ResponseWriter).Flush()
}

// Unwrap lets http.ResponseController set deadlines.
func (w chargedWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }
