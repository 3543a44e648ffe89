package httpserver

import (
	"log/slog"
	"net/http"

	"github.com/meridian-kms/meridian/eventlog/panics"
)

// recoverPanics logs a handler panic with its stack and responds with status 500. If part of the
// response may have been sent, it aborts the connection so that the client sees the truncation.
func recoverPanics(log *slog.Logger, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var tracker *trackingWriter
		buffered, isBuffered := w.(*bufferedResponse) // a buffered response can still be replaced
		if !isBuffered {
			tracker = &trackingWriter{ResponseWriter: w}
			w = tracker
		}
		defer func() {
			p := recover()
			if p == nil {
				return
			}
			if p == http.ErrAbortHandler {
				panic(p)
			}
			log.Error("HTTP handler panicked", "method", r.Method, "path", r.URL.Path,
				"operation", r.Header.Get("X-Amz-Target"), "from", r.RemoteAddr, panics.Details(p))
			switch {
			case isBuffered:
				buffered.reset()
			case tracker.started:
				panic(http.ErrAbortHandler)
			}
			w.Header().Set("Connection", "close") // part of the request body may be unread
			writeError(w, http.StatusInternalServerError, "KMSInternalException",
				"The request was rejected because of an internal failure. The request can be retried.")
		}()
		next.ServeHTTP(w, r)
	})
}

// trackingWriter records whether a handler has started writing a net/http response.
type trackingWriter struct {
	http.ResponseWriter
	started bool
}

// WriteHeader implements http.ResponseWriter.
func (w *trackingWriter) WriteHeader(status int) {
	w.started = true
	w.ResponseWriter.WriteHeader(status)
}

// Write implements http.ResponseWriter.
func (w *trackingWriter) Write(p []byte) (int, error) {
	w.started = true
	return w.ResponseWriter.Write(p)
}

// Unwrap gives http.ResponseController access to the underlying writer.
func (w *trackingWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }
