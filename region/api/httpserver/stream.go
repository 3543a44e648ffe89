package httpserver

import (
	"io"
	"net/http"
	"time"
)

// Stream prepares a request for a handler that passes its body and its response on without keeping them in
// memory, such as a reverse proxy. Neither counts toward [MemoryLimit].
//
// Stream also lifts the limits on body size and on read and write time. The handler must [Reserve] what it keeps.
func Stream(w http.ResponseWriter, r *http.Request) io.ReadCloser {
	if tc, ok := r.Context().Value(connKey{}).(*trackedConn); ok {
		tc.usage.streaming.Store(true)
	}
	control := http.NewResponseController(w)
	_ = control.SetReadDeadline(time.Time{}) // fails only if w has no deadlines
	_ = control.SetWriteDeadline(time.Time{})
	if b, ok := r.Body.(*upload); ok {
		return streamedBody{b.ReadCloser, b.conn}
	}
	return r.Body
}

// streamedBody is an upload whose bytes do not count toward the request's memory.
type streamedBody struct {
	io.ReadCloser
	conn *trackedConn
}

// Read implements io.Reader.
func (b streamedBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	evicted := b.conn.usage.evicted.Load()
	if err == io.EOF {
		evicted = !b.conn.received()
	}
	if evicted {
		return 0, ErrBodyEvicted
	}
	return n, err
}

// WriteAtOwnPace returns a writer for a response that is written in parts over any length of time. The time limit
// applies to each write instead of the whole response, so it ends only if the client stops reading.
func WriteAtOwnPace(w http.ResponseWriter) http.ResponseWriter {
	paced := pacedWriter{w, http.NewResponseController(w)}
	_ = paced.control.SetWriteDeadline(time.Time{}) // fails only if w has no deadlines
	return paced
}

type pacedWriter struct {
	http.ResponseWriter
	control *http.ResponseController
}

// Write implements http.ResponseWriter.
func (w pacedWriter) Write(p []byte) (int, error) {
	_ = w.control.SetWriteDeadline(time.Now().Add(writeTimeout))
	return w.ResponseWriter.Write(p)
}

// Unwrap lets http.ResponseController flush the response.
func (w pacedWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }
