package httpserver

import (
	"log/slog"
	"net/http"

	"github.com/meridian-kms/meridian/internal/panics"
)

// recoverPanics logs a handler panic with its stack and responds with status 500. If part of the
// response may have been sent, it aborts the connection so that the client sees the truncation.
func recoverPanics(log *slog.Logger, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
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
			switch w := w.(type) {
			case *bufferedResponse: // it can still be replaced
				w.reset()
			case *connResponse:
				if w.started {
					panic(http.ErrAbortHandler)
				}
			}
			w.Header().Set("Connection", "close") // part of the request body may be unread
			writeError(w, http.StatusInternalServerError, "KMSInternalException",
				"The request was rejected because of an internal failure. The request can be retried.")
		}()
		next.ServeHTTP(w, r)
	})
}
