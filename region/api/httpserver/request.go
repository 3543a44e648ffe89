package httpserver

import (
	"io"
	"net/http"
	"sync/atomic"
	"time"
)

// upload is a request body whose bytes count toward the request's memory.
type upload struct {
	io.ReadCloser
	conn     *trackedConn
	complete atomic.Bool
}

// Read implements io.Reader.
func (u *upload) Read(p []byte) (int, error) {
	n, err := u.ReadCloser.Read(p)
	if !u.conn.charge(n) {
		u.conn.abort()
		return 0, ErrBodyEvicted
	}
	if err == io.EOF && !u.finish() {
		return 0, ErrBodyEvicted
	}
	return n, err
}

// finish marks the body complete and protects the connection from eviction. It returns false if the
// connection is already being closed.
func (u *upload) finish() bool {
	if u.conn.received() && u.conn.busy.CompareAndSwap(false, true) {
		u.complete.Store(true)
	}
	return u.complete.Load()
}

// serveRequest runs the handler, and accounts for the request's memory and its fair-queue slot.
func (s *Server) serveRequest(w http.ResponseWriter, r *http.Request) {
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

	response := &connResponse{ResponseWriter: w, conn: from}
	defer response.begin() // net/http writes the response of a handler that has written nothing
	s.handler.ServeHTTP(response, r)
}
