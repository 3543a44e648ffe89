package awsjson

import (
	"errors"
	"io"
	"net"
	"net/http"
	"strconv"
	"time"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region/httpserver"
)

// requestEntityTooLarge is what AWS's front ends call a body over the limit.
const requestEntityTooLarge = "RequestEntityTooLargeException"

// ServeHTTP implements [http.Handler]. A request id that is in the header of the answer already counts: so a handler before this one passes on
// the id from a trusted sender, such as the front door.
func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.Method != http.MethodPost || r.URL.Path != "/" {
		h.TurnAway(w, &kmsapi.Fault{Code: kmsapi.UnknownOperationException, Status: http.StatusNotFound})
		return
	}
	body, fault := ReadBody(w, r, h.config.MaxBody)
	if fault != nil {
		h.TurnAway(w, fault)
		return
	}
	write(w, h.Handle(r.Context(), Request{
		ID:       w.Header().Get(RequestIDHeader),
		Raw:      kmsapi.Raw{Host: r.Host, Query: r.URL.RawQuery, Header: r.Header, Body: body},
		SourceIP: sourceIP(r), Answer: w.Header(), Room: httpserver.Room(w),
	}))
}

// ReadBody reads a body of at most limit bytes. Memory for a short one is taken at once, for a long one as it comes: it
// costs a sender nothing to claim a length. Half a body is an error: nothing may be done with such a request. It
// returns when it is the request's turn.
func ReadBody(w http.ResponseWriter, r *http.Request, limit int64) (body []byte, _ *kmsapi.Fault) {
	var err error
	if n := r.ContentLength; n > 0 && n <= min(limit, 16<<10) {
		body = make([]byte, n)
		_, err = io.ReadFull(r.Body, body)
	} else {
		body, err = io.ReadAll(http.MaxBytesReader(w, r.Body, limit))
	}
	switch {
	case err == nil:
		if err = httpserver.AwaitTurn(r); err != nil {
			return nil, kmsapi.Errorf(kmsapi.ThrottlingException, "Nothing was done: %v. Try again.", err)
		}
		return body, nil
	case errors.As(err, new(*http.MaxBytesError)):
		return nil, &kmsapi.Fault{
			Code:    requestEntityTooLarge,
			Message: "The request body must be no longer than " + strconv.FormatInt(limit, 10) + " bytes.",
			Status:  http.StatusRequestEntityTooLarge,
		}
	case errors.Is(err, httpserver.ErrNoRoom):
		return nil, kmsapi.Errorf(kmsapi.ThrottlingException, "Nothing was done: %v. Try again.", err)
	}
	return nil, kmsapi.Errorf(kmsapi.SerializationException, "Nothing was done: the request body did not arrive to its end.")
}

// sourceIP is the address at the other end of the connection: no header is believed.
func sourceIP(r *http.Request) string {
	host, _, err := net.SplitHostPort(r.RemoteAddr)
	if err != nil {
		return ""
	}
	return host
}

// TurnAway answers a request that is not even read.
func (h *Handler) TurnAway(w http.ResponseWriter, fault *kmsapi.Fault) {
	call := &kmsapi.Call{RequestID: h.config.RequestID()}
	status, body := h.refuse(call, "", nil, fault, time.Now())
	write(w, Answer{Status: status, Header: h.header(w.Header(), call), Body: body})
}

// write sends an answer whose headers are there.
func write(w http.ResponseWriter, a Answer) {
	a.Header["Content-Length"] = []string{strconv.Itoa(len(a.Body))}
	w.WriteHeader(a.Status)
	// An error here means that the client is gone; what was done stays done.
	_, _ = w.Write(a.Body)
}
