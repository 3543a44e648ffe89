package forward

import (
	"bytes"
	"context"
	"errors"
	"io"
	"maps"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/meridian-kms/meridian/region/httpserver"
)

// Near are the nodes that run in the front door's process. It passes short calls on to them without a connection, which saves a tenth of their
// processor time, and a quarter where few callers share what a connection costs. The zero value has none.
type Near struct{ servers sync.Map } // *httpserver.Server by the node's name

// Enter says that a node takes calls, until leave is called.
func (n *Near) Enter(node string, s *httpserver.Server) (leave func()) {
	n.servers.Store(node, s)
	return func() { n.servers.CompareAndDelete(node, s) }
}

// To returns what answers a node's calls; nil: the node is not near.
func (n *Near) To(node string) *httpserver.Server {
	if n == nil {
		return nil
	}
	s, _ := n.servers.Load(node)
	server, _ := s.(*httpserver.Server)
	return server
}

// idleHeaders are empty headers for visits. A new one costs more than the rest of a visit.
var idleHeaders = sync.Pool{New: func() any { return http.Header{} }}

// visit is Exchange without a connection.
func visit(ctx context.Context, s *httpserver.Server, until time.Time, r *http.Request, body []byte, more http.Header, a *Answer) (sent bool, err error) {
	left := aboutConnection(r.Header)
	header := idleHeaders.Get().(http.Header)
	defer func() {
		clear(header)
		idleHeaders.Put(header)
	}()
	for name, values := range r.Header {
		if !slices.Contains(left, name) {
			header[name] = values
		}
	}
	header[SourceHeader] = []string{r.RemoteAddr}
	maps.Copy(header, more)
	call := &http.Request{
		Method: r.Method, URL: r.URL, Proto: "HTTP/1.1", ProtoMajor: 1, ProtoMinor: 1, RequestURI: r.URL.RequestURI(),
		Host: r.Host, Header: header, Body: io.NopCloser(bytes.NewReader(body)), ContentLength: int64(len(body)),
	}
	err = s.Answer(ctx, call, until, a)
	return !errors.Is(err, http.ErrServerClosed), err
}
