package awsjson

import (
	"errors"
	"io"
	"net"
	"net/http"
	"strconv"
	"time"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region/api/httpserver"
)

// requestEntityTooLarge is the error code that AWS uses for an oversized body.
const requestEntityTooLarge = "RequestEntityTooLargeException"

// ServeHTTP implements [http.Handler]. If the response header already has a request ID, that ID is
// used. Middleware can thus pass on an ID from a trusted sender such as the gateway.
func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.Method != http.MethodPost || r.URL.Path != "/" {
		h.Reject(w, &kmsapi.Error{Code: kmsapi.UnknownOperationException, Status: http.StatusNotFound})
		return
	}
	body, apiErr := ReadBody(w, r, h.config.MaxBody)
	if apiErr != nil {
		h.Reject(w, apiErr)
		return
	}
	write(w, h.Handle(r.Context(), Request{
		ID:             w.Header().Get(RequestIDHeader),
		Raw:            kmsapi.Raw{Host: r.Host, Query: r.URL.RawQuery, Header: r.Header, Body: body},
		SourceIP:       sourceIP(r),
		ResponseHeader: w.Header(),
	}))
}

// ReadBody reads a body of at most limit bytes and then waits until the per-account fair queue lets
// the request run. A truncated body is an error. Only small bodies are preallocated, because a
// client can claim any Content-Length for free.
func ReadBody(w http.ResponseWriter, r *http.Request, limit int64) (body []byte, _ *kmsapi.Error) {
	var err error
	if n := r.ContentLength; n > 0 && n <= min(limit, 16<<10) {
		body = make([]byte, n)
		_, err = io.ReadFull(r.Body, body)
	} else {
		body, err = io.ReadAll(http.MaxBytesReader(w, r.Body, limit))
	}
	switch {
	case err == nil:
		if err = httpserver.AcquireSlot(r); err != nil {
			return nil, kmsapi.Errorf(kmsapi.ThrottlingException, "Nothing was done: %v. Try again.", err)
		}
		return body, nil
	case errors.As(err, new(*http.MaxBytesError)):
		return nil, &kmsapi.Error{
			Code:    requestEntityTooLarge,
			Message: "The request body must be no longer than " + strconv.FormatInt(limit, 10) + " bytes.",
			Status:  http.StatusRequestEntityTooLarge,
		}
	case errors.Is(err, httpserver.ErrBodyEvicted):
		return nil, kmsapi.Errorf(kmsapi.ThrottlingException, "Nothing was done: %v. Try again.", err)
	}
	return nil, kmsapi.Errorf(kmsapi.SerializationException, "Nothing was done: the request body was truncated.")
}

// sourceIP returns the IP address of the connection's peer. Proxy headers are not trusted.
func sourceIP(r *http.Request) string {
	host, _, err := net.SplitHostPort(r.RemoteAddr)
	if err != nil {
		return ""
	}
	return host
}

// Reject responds with an API error without reading the request.
func (h *Handler) Reject(w http.ResponseWriter, apiErr *kmsapi.Error) {
	call := &kmsapi.Call{RequestID: h.config.RequestID()}
	status, body := h.errorResponse(call, "", nil, apiErr, time.Now())
	write(w, Response{Status: status, Header: h.header(w.Header(), call), Body: body})
}

// write sends a response whose Header is already w's header map.
func write(w http.ResponseWriter, r Response) {
	r.Header["Content-Length"] = []string{strconv.Itoa(len(r.Body))}
	w.WriteHeader(r.Status)
	// Write fails only if the client has disconnected, and the operation has already taken effect.
	_, _ = w.Write(r.Body)
}
