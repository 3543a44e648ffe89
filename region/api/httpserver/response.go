package httpserver

import (
	"net/http"
	"time"
)

// connResponse is the http.ResponseWriter of a request on a connection. What the handler writes counts toward the
// request's memory until the client has read it.
type connResponse struct {
	http.ResponseWriter
	conn        *trackedConn
	started     bool // the status is final, and part of the response may have been sent
	deadlineSet bool // by begin or by the handler
}

// begin prepares for a write, which blocks if the client does not read. It gives up the fair-queue slot, and starts
// the write deadline unless that is set. The deadline thus limits a slow client, but not a slow handler.
func (w *connResponse) begin() {
	w.started = true
	w.conn.slot.release()
	if !w.deadlineSet {
		_ = w.SetWriteDeadline(time.Now().Add(writeTimeout)) // fails only if the connection is closed
	}
}

// SetWriteDeadline lets a handler replace the write deadline through http.ResponseController.
func (w *connResponse) SetWriteDeadline(deadline time.Time) error {
	w.deadlineSet = true
	return w.conn.SetWriteDeadline(deadline)
}

// WriteHeader implements http.ResponseWriter.
func (w *connResponse) WriteHeader(status int) {
	w.started = true
	w.ResponseWriter.WriteHeader(status)
}

// Write implements http.ResponseWriter.
func (w *connResponse) Write(p []byte) (int, error) {
	w.begin()
	if w.conn.usage.streaming.Load() {
		return w.ResponseWriter.Write(p)
	}
	w.conn.chargeResponse(len(p))
	defer w.conn.discharge(int64(len(p)))
	return w.ResponseWriter.Write(p)
}

// Flush implements http.Flusher.
func (w *connResponse) Flush() { _ = w.FlushError() }

// FlushError lets http.ResponseController report a failed flush.
func (w *connResponse) FlushError() error {
	w.begin()
	return http.NewResponseController(w.ResponseWriter).Flush()
}

// Unwrap lets http.ResponseController set the read deadline.
func (w *connResponse) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// bufferedResponse is the http.ResponseWriter of an in-process request.
type bufferedResponse struct {
	status int // 0 until WriteHeader is called
	header http.Header
	body   []byte
}

var _ http.ResponseWriter = (*bufferedResponse)(nil)

// reset discards what the handler has written.
func (w *bufferedResponse) reset() {
	clear(w.header)
	w.status, w.body = 0, w.body[:0]
}

// Header implements http.ResponseWriter.
func (w *bufferedResponse) Header() http.Header { return w.header }

// WriteHeader implements http.ResponseWriter. It ignores 1xx status codes.
func (w *bufferedResponse) WriteHeader(status int) {
	if w.status == 0 && status >= http.StatusOK {
		w.status = status
	}
}

// Write implements http.ResponseWriter.
func (w *bufferedResponse) Write(p []byte) (int, error) {
	w.WriteHeader(http.StatusOK)
	if !w.mayHaveBody() {
		return 0, http.ErrBodyNotAllowed
	}
	w.body = append(w.body, p...)
	return len(p), nil
}

func (w *bufferedResponse) mayHaveBody() bool {
	return w.status != http.StatusNoContent && w.status != http.StatusNotModified
}

// A Response is a complete response from another server. Functions that fill one expect an empty Header.
type Response struct {
	Status int
	Header http.Header
	Body   []byte
}
