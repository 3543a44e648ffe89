package gateway

import (
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region/api/sigv4"
	"github.com/meridian-kms/meridian/region/layout"
)

// pinnedPrefix is followed by a node's name in the path of a pinned request, which only that node may serve. An
// endpoint URL is the one setting that every SDK has, and the gateway still records the request.
const pinnedPrefix = "/_meridian/nodes/"

// servePinned serves a request whose path names a node. Nodes serve the API only at "/", so the path that the
// client has signed moves to a header.
func (g *Gateway) servePinned(w http.ResponseWriter, r *http.Request) {
	r = r.Clone(r.Context())
	r.Header.Set(sigv4.SignedPathHeader, r.URL.EscapedPath())
	r.URL = &url.URL{Path: "/", RawQuery: r.URL.RawQuery}
	g.serveInstrumented(w, r, "")
}

// routePinned returns the pool of the node that a pinned request's path names, and sets e.pinned.
func (g *Gateway) routePinned(e *exchange, path string) (*pool, *kmsapi.Error) {
	name := strings.TrimSuffix(strings.TrimPrefix(path, pinnedPrefix), "/")
	p := g.pool(layout.RegionOf(name))
	if p == nil || p.node(name) == nil {
		return nil, kmsapi.Errorf(kmsapi.ValidationException,
			"The endpoint names the node %.64q, which this cluster does not have: see `meridian status`.", name)
	}
	e.pinned = name
	return p, nil
}

// node returns the named node, or nil.
func (p *pool) node(name string) *backend {
	nodes := p.nodes()
	i := slices.IndexFunc(nodes, func(b *backend) bool { return b.name == name })
	if i < 0 {
		return nil
	}
	return nodes[i]
}

// pick returns the node of p for the request's next attempt, or nil. A pinned request goes to its node even if that
// is not ready, because a test wants to see what such a node responds.
func (e *exchange) pick(p *pool, tried []*backend, sticky time.Duration, avoidDegraded bool) *backend {
	if e.pinned != "" {
		return p.node(e.pinned)
	}
	if avoidDegraded {
		return p.pickPreferred(tried, sticky)
	}
	return p.pick(tried, sticky)
}

// pinnedFailure returns the response to a pinned request whose last attempt failed with the given outcome. unready
// is the node's own error, if it sent one.
func pinnedFailure(w http.ResponseWriter, e *exchange, outcome string, unready response) response {
	if unready.Status != 0 {
		return noReadyNodeResponse(w, e.RequestID, e.Region, unready)
	}
	format := "Node %s did not respond; it is unknown whether the request was executed."
	if outcome == unsent {
		format = "Node %s cannot be reached, and the endpoint allows no other."
	}
	return errorResponse(w, e.RequestID, kmsapi.Errorf(kmsapi.KMSInternalException, format, e.pinned))
}
