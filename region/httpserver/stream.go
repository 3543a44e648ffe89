package httpserver

import (
	"bytes"
	"io"
	"net/http"
	"time"
)

// Stream prepares a request for a handler that passes its body on without keeping it in memory,
// such as a reverse proxy. It lifts the limits on body size and on read and write time, and returns
// a body that stays valid after the handler returns.
func Stream(w http.ResponseWriter, r *http.Request) io.ReadCloser {
	if b, ok := r.Body.(*body); ok { // the fast path reuses this memory
		data, _ := io.ReadAll(b) // reading from memory cannot fail
		return io.NopCloser(bytes.NewReader(data))
	}
	control := http.NewResponseController(w)
	_ = control.SetReadDeadline(time.Time{}) // fails only if w has no deadlines
	_ = control.SetWriteDeadline(time.Time{})
	if b, ok := r.Body.(*upload); ok {
		return b.ReadCloser
	}
	return r.Body
}
