package controlapi

import (
	"bytes"
	"context"
	"io"
	"net/http"

	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/operate/lifecycle"
)

// Direct returns a client that runs the API's handlers in this process, on the data directory of c.
// It works while the gateway is down, except for the routes whose state is in the gateway's memory:
// rules, calls, outages, eventual consistency and the settings from startup. Progress messages go to
// c.Note.
func Direct(c *operate.Cluster) *Client {
	s := &Server{dir: c.Dir, program: c.Program, owner: lifecycle.New(), note: c.Note}
	return inProcess(s.handler(trusted))
}

// trusted is the access rule for callers in the server's own process.
func trusted(*operate.Cluster, *http.Request) error { return nil }

type clientKey struct{}

// FromContext returns the API of the gateway that passed a request to its console, or nil if ctx
// does not belong to such a request. The client skips the access rule, which the console must have
// applied.
func FromContext(ctx context.Context) *Client {
	api, _ := ctx.Value(clientKey{}).(*Client)
	if api == nil {
		return nil
	}
	return new(*api) // so that the caller can set Note
}

// withClient makes the API available to next through [FromContext].
func (s *Server) withClient(next http.Handler) http.Handler {
	return clientHandler{next: next, api: inProcess(s.handler(trusted))}
}

// clientHandler adds api to the context of each request.
type clientHandler struct {
	next http.Handler
	api  *Client
}

func (h clientHandler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	ctx := context.WithValue(r.Context(), clientKey{}, h.api)
	h.next.ServeHTTP(w, r.WithContext(ctx))
}

// Close closes the wrapped handler, if it is an [io.Closer]. The gateway calls it at shutdown.
func (h clientHandler) Close() error {
	if closer, ok := h.next.(io.Closer); ok {
		return closer.Close()
	}
	return nil
}

func inProcess(h http.Handler) *Client {
	return &Client{URL: "http://in-process", HTTP: &http.Client{Transport: handlerTransport{h}}}
}

// handlerTransport is an http.RoundTripper that calls a handler instead of opening a connection.
type handlerTransport struct{ http.Handler }

func (t handlerTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	defer r.Body.Close()
	w := &bufferedResponse{header: http.Header{}, status: http.StatusOK}
	t.ServeHTTP(w, r.Clone(r.Context()))
	return &http.Response{StatusCode: w.status, Header: w.header, Body: io.NopCloser(&w.Buffer), Request: r}, nil
}

// bufferedResponse implements http.ResponseWriter.
type bufferedResponse struct {
	bytes.Buffer
	header http.Header
	status int
}

func (w *bufferedResponse) Header() http.Header    { return w.header }
func (w *bufferedResponse) WriteHeader(status int) { w.status = status }
