package node

import (
	"net/http"
	"strings"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region/api/awsjson"
)

// traced wraps h to record a span for each request, if tracing is enabled. prefix starts the span
// name.
func (n *Node) traced(prefix string, h http.Handler) http.Handler {
	if n.config.Tracer == nil {
		return h
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		operation := operationOf(r)
		ctx, span := n.config.Tracer.StartRequest(r.Context(), prefix+" "+operation, r.Header)
		recorder := &statusRecorder{ResponseWriter: w, status: http.StatusOK}
		defer func() {
			span.SetString("meridian.node", n.config.Node.Name)
			span.SetString("meridian.operation", operation)
			span.SetString("meridian.request_id", w.Header().Get(awsjson.RequestIDHeader))
			span.SetInt("http.response.status_code", int64(recorder.status))
			if recorder.status >= http.StatusInternalServerError {
				span.SetError("failed")
			}
			span.End(nil)
		}()
		h.ServeHTTP(recorder, r.WithContext(ctx))
	})
}

// operationOf returns the KMS operation in the request's X-Amz-Target header, or "other" if it is
// unknown.
func operationOf(r *http.Request) string {
	_, name, _ := strings.Cut(r.Header.Get("X-Amz-Target"), ".")
	if op, ok := kmsapi.Lookup(name); ok {
		return op.Name
	}
	return "other"
}

// statusRecorder is an http.ResponseWriter that records the response's status code.
type statusRecorder struct {
	http.ResponseWriter
	status int
}

// WriteHeader implements http.ResponseWriter.
func (s *statusRecorder) WriteHeader(status int) {
	s.status = status
	s.ResponseWriter.WriteHeader(status)
}
