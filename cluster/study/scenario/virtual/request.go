package virtual

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/meridian-kms/meridian/cluster/study/scenario/world"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region"
	"github.com/meridian-kms/meridian/region/api/awsjson"
	"github.com/meridian-kms/meridian/region/api/sigv4"
	"github.com/meridian-kms/meridian/region/peer/forward"
)

const (
	// clientIP is the source address of every request, as for a client of a local cluster.
	clientIP = "127.0.0.1"
	// readyWithoutLeader is about how long the gateway keeps using a real node that has lost its leader. The node's
	// election timeout must pass, and then the gateway's next readiness probe.
	readyWithoutLeader = time.Second
	// readyInMinority replaces readyWithoutLeader if the node reaches another. Real nodes take 1 to 2 s.
	readyInMinority = 2 * time.Second
)

// Call implements world.Backend. It signs the request and passes it to a node's production API
// handler.
func (be *Backend) Call(ctx context.Context, c world.Call) (world.Response, error) {
	s := be.region(c.Region)
	if s == nil {
		return world.Response{}, fmt.Errorf("unknown Region %q", c.Region)
	}
	name := be.resolvePlace(ctx, c.Node)
	n := s.pickNode(name)
	if n == nil {
		s.reportNoResponse(ctx, c, name)
		if name != "" {
			return world.Response{Code: world.Unavailable, Text: "no response from " + name}, nil
		}
		return world.Response{Code: world.Unavailable, Text: "no node of " + c.Region + " is available"}, nil
	}
	signer, err := s.signer(c)
	if err != nil {
		return world.Response{}, err
	}
	r, err := be.Signed(ctx, signer, c.Operation, c.Input,
		"Amz-Sdk-Invocation-Id", c.Invocation,
		awsjson.ConsistencyHeader, c.Consistency,
		awsjson.SessionHeader, c.Session,
		"User-Agent", c.Agent)
	if err != nil {
		return world.Response{}, err
	}
	serve := n.serve
	if c.Node == "" {
		serve = n.serveIfReady
	} else if n.awaitExpiry(c) {
		serve = s.leader().serve
	}
	a := serve(r, c.Input)
	n.reportCaveats(ctx, c, a.Status, a.Body)
	response := world.ParseResponse(a.Status, a.Body)
	response.Session = a.Header.Get(awsjson.SessionHeader)
	return response, nil
}

// signer returns the cached SigV4 signer for the request's role, or else for its account's root user.
func (s *simRegion) signer(c world.Call) (*sigv4.Signer, error) {
	accessKey := cmp.Or(c.Account, sigv4.DevelopmentAccount)
	if c.RoleARN != "" {
		var err error
		accessKey, err = s.backend.iam.accessKey(c.RoleARN)
		if err != nil {
			return nil, fmt.Errorf("define the role %s: %w", c.RoleARN, err)
		}
	}
	if s.signers[accessKey] == nil {
		s.signers[accessKey] = &sigv4.Signer{
			AccessKeyID: accessKey,
			Secret:      sigv4.DevelopmentSecret,
			Region:      s.name,
			Service:     "kms",
		}
	}
	return s.signers[accessKey], nil
}

// Signed builds a KMS request and signs it with the simulation's current time. The headers are
// alternating names and values.
func (be *Backend) Signed(
	ctx context.Context, signer *sigv4.Signer, operation string, input []byte, headers ...string,
) (*http.Request, error) {
	r, err := awsjson.NewRequest(ctx, "localhost:4566", operation, input, headers...)
	if err != nil {
		return nil, err
	}
	signer.Sign(r, input, be.wall())
	return r, nil
}

// Send serves an HTTP request like the cluster's gateway, routing it to the Region in its SigV4
// credential scope.
func (be *Backend) Send(r *http.Request) (*http.Response, error) {
	name := sigv4.ScopeRegion(r)
	s := be.region(name)
	if s == nil {
		return nil, fmt.Errorf("unknown Region %q", name)
	}
	n := s.pickNode("")
	if n == nil {
		return nil, fmt.Errorf("no node of %s is available", name)
	}
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return nil, err
	}
	a := n.serveIfReady(r, body)
	return &http.Response{
		StatusCode:    a.Status,
		ProtoMajor:    1,
		ProtoMinor:    1,
		Header:        a.Header,
		Body:          io.NopCloser(bytes.NewReader(a.Body)),
		ContentLength: int64(len(a.Body)),
	}, nil
}

// serve passes a client's request to the node's API handler.
func (n *node) serve(r *http.Request, body []byte) forward.Response {
	raw := kmsapi.Raw{Host: r.Host, Header: r.Header, Body: body}
	a := n.api.Handle(r.Context(), awsjson.Request{Raw: raw, SourceIP: clientIP})
	return forward.Response{Status: a.Status, Header: a.Header, Body: a.Body}
}

// dispatch passes a request to the node's Region logic, unless the node has had no leader since it started.
func (n *node) dispatch(ctx context.Context, op *kmsapi.Operation, call *kmsapi.Call, in kmsapi.Input) (any, error) {
	if !n.caughtUp {
		call.Set(region.HeaderUnready, "1")
		return nil, kmsapi.Errorf(kmsapi.KMSInternalException,
			"Node %s has not caught up with its Region's leader yet. Try again.", n.name)
	}
	viaGateway := ctx.Value(viaGatewayKey{}) != nil
	if n.isTooStale(op, call.Consistency, viaGateway) {
		call.Consistency = "default" // the node must reach its leader first
	}
	return n.core.Dispatch(ctx, op, call, in)
}

// ready reports whether the gateway sends requests to the node.
func (n *node) ready() bool {
	switch {
	case n.following:
		return true
	case !n.caughtUp:
		return false
	case n.region.overlookedLeader() != nil: // n serves in its place for as long as it is fresh
		return n.region.backend.time()-n.lostAt < maxCryptoStaleness
	case n.timeWithoutLeader() == readyWithoutLeader && !n.led: // a follower notices the loss later than a leader
		return true
	}
	return n.timeWithoutLeader() < n.readyLimit()
}

// readyLimit returns for how long after the loss of its leader the gateway keeps using the node.
func (n *node) readyLimit() time.Duration {
	for _, other := range n.region.nodes {
		if other != n && n.reaches(other) {
			return readyInMinority
		}
	}
	return readyWithoutLeader
}

// viaGatewayKey is the context key that marks a request which names no node.
type viaGatewayKey struct{}

// serveIfReady is serve behind the gateway.
func (n *node) serveIfReady(r *http.Request, body []byte) forward.Response {
	w := n.region.backend
	if n.ready() {
		ctx := context.WithValue(r.Context(), viaGatewayKey{}, true)
		return n.serve(r.WithContext(ctx), body)
	}
	apiErr := kmsapi.Errorf(kmsapi.KMSInternalException, "No node in %s is ready to serve requests.", n.region.name)
	header := http.Header{}
	header.Set("Content-Type", awsjson.ContentType)
	header.Set(awsjson.RequestIDHeader, w.requestID())
	return forward.Response{Status: apiErr.StatusCode(), Header: header, Body: apiErr.Body()}
}

// pickNode returns the running node that should serve a request, or nil. If name is empty, it
// prefers a node that follows a leader, and then the one that did most recently.
func (s *simRegion) pickNode(name string) (found *node) {
	for _, n := range s.nodes {
		switch {
		case name != "" && n.name != name, n.inactive():
		case name != "" || n.following:
			return n
		case found == nil, !found.caughtUp, n.caughtUp && n.realLostAt > found.realLostAt:
			found = n
		}
	}
	return found
}

// peers implements region.Peers with direct calls to the other simulated nodes of a Region.
type peers struct{ *node }

var errUnreachable = errors.New("node is unreachable")

// lookup returns the node with a memlog address (n1, n2, ...), or errUnreachable if the caller
// cannot reach it.
func (p peers) lookup(addr string) (*node, error) {
	var i int
	if _, err := fmt.Sscanf(addr, "n%d", &i); err != nil {
		return nil, err
	}
	if n := p.region.nodes[i-1]; p.reaches(n) {
		return n, nil
	}
	return nil, errUnreachable
}

// Forward sends a KMS request to the node at addr. It implements region.Peers.
func (p peers) Forward(ctx context.Context, addr string, c forward.Call) (*forward.Response, error) {
	n, err := p.lookup(addr)
	if err != nil {
		return nil, err
	}
	a := n.api.Handle(ctx, awsjson.Request{
		ID:        c.RequestID,
		Forwarded: true,
		Raw:       kmsapi.Raw{Host: c.Host, Query: c.Query, Header: c.Header, Body: c.Body},
		SourceIP:  c.Source,
	})
	return &forward.Response{Status: a.Status, Header: a.Header, Body: a.Body}, nil
}

// Position asks the leader for a Raft read index. It implements region.Peers.
func (p peers) Position(ctx context.Context, _ string) (forward.Position, error) {
	if !p.following {
		return forward.Position{}, errUnreachable
	}
	return p.region.leader().core.Position(ctx)
}

// Clock reads the clock of the node at addr. It implements region.Peers.
func (p peers) Clock(_ context.Context, addr string) (int64, error) {
	n, err := p.lookup(addr)
	if err != nil {
		return 0, err
	}
	return n.core.WallClock(), nil
}

// Clocks reads all clocks of the node at addr. It implements region.Peers.
func (p peers) Clocks(_ context.Context, addr string) (forward.Clocks, error) {
	n, err := p.lookup(addr)
	if err != nil {
		return forward.Clocks{}, err
	}
	return n.core.Clocks(), nil
}

// ReportUses tells the leader at addr which keys were recently used. It implements region.Peers.
func (p peers) ReportUses(ctx context.Context, addr string, uses []keyengine.Use) error {
	n, err := p.lookup(addr)
	if err != nil {
		return err
	}
	return n.core.RecordUses(ctx, uses)
}
