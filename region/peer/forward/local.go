package forward

import (
	"bytes"
	"context"
	"errors"
	"io"
	"maps"
	"net/http"
	"sync"
	"time"

	"github.com/meridian-kms/meridian/region/api/httpserver"
	"github.com/meridian-kms/meridian/region/layout"
)

// LocalNodes is a registry of nodes that run in the same process as the gateway. The
// gateway calls them directly for small requests, which saves 10% of CPU time, or 25% at low
// concurrency. The zero value is an empty registry.
type LocalNodes struct {
	servers     sync.Map // node name to *httpserver.Server
	subscribers sync.Map // keys are *func(*layout.Cluster)
}

// Subscribe makes [LocalNodes.SetLayout] call apply. A call may still be running when unsubscribe
// returns.
func (n *LocalNodes) Subscribe(apply func(*layout.Cluster)) (unsubscribe func()) {
	n.subscribers.Store(&apply, nil)
	return func() { n.subscribers.Delete(&apply) }
}

// SetLayout passes a new cluster.json, which nobody may modify, to all nodes and waits for them.
// Unlike the admin API, it costs no TLS handshake per node.
func (n *LocalNodes) SetLayout(file *layout.Cluster) {
	for apply := range n.subscribers.Range {
		(*apply.(*func(*layout.Cluster)))(file)
	}
}

// Register adds a node's server to the registry and returns a function that removes it.
func (n *LocalNodes) Register(node string, s *httpserver.Server) (unregister func()) {
	n.servers.Store(node, s)
	return func() { n.servers.CompareAndDelete(node, s) }
}

// Lookup returns a node's server, or nil if the node does not run in this process.
func (n *LocalNodes) Lookup(node string) *httpserver.Server {
	if n == nil {
		return nil
	}
	s, _ := n.servers.Load(node)
	server, _ := s.(*httpserver.Server)
	return server
}

// headerPool reuses header maps, whose allocation would dominate the cost of exchangeInProcess.
var headerPool = sync.Pool{New: func() any { return http.Header{} }}

// exchangeInProcess passes r directly to s, a server in this process, and stores the response in resp. As
// on the network, it drops hop-by-hop headers and adds the client's address and the extra headers. sent
// is false only if the server was closed and so never saw the request.
func exchangeInProcess(
	ctx context.Context,
	s *httpserver.Server,
	deadline time.Time,
	r *http.Request,
	body []byte,
	extra http.Header,
	resp *Response,
) (sent bool, err error) {
	hopByHop := hopHeaders(r.Header)
	header := headerPool.Get().(http.Header)
	defer func() {
		clear(header)
		headerPool.Put(header)
	}()
	for name, values := range r.Header {
		if !hopByHop[name] {
			header[name] = values
		}
	}
	header[SourceHeader] = []string{r.RemoteAddr}
	maps.Copy(header, extra)
	call := &http.Request{
		Method: r.Method, URL: r.URL, Proto: "HTTP/1.1", ProtoMajor: 1, ProtoMinor: 1, RequestURI: r.URL.RequestURI(),
		Host: r.Host, Header: header, Body: io.NopCloser(bytes.NewReader(body)), ContentLength: int64(len(body)),
	}
	err = s.ServeInProcess(ctx, call, deadline, resp)
	return !errors.Is(err, http.ErrServerClosed), err
}
