package gateway

import (
	"context"
	"net/http"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/gate"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/api/awsjson"
	"github.com/meridian-kms/meridian/region/api/httpserver"
	"github.com/meridian-kms/meridian/region/api/inject"
)

// gateTimeout is how long a request waits at the gate. It is below the timeouts of the AWS SDKs.
const gateTimeout = 20 * time.Second

// Gate returns the gate at which requests wait while the cluster is reset or seeded.
func (g *Gateway) Gate() *gate.Gate { return &g.gate }

// followLock applies the lock with which `meridian up` closes the gate.
func (g *Gateway) followLock() {
	if g.dir != "" {
		g.gate.Follow(g.dir)
	}
}

// awaitGate waits until the gate is open, and no scope covers e unless e is nil. Otherwise it returns an error
// that SDKs retry.
func (g *Gateway) awaitGate(ctx context.Context, e *exchange) *kmsapi.Error {
	var covers func(*adminapi.HoldScope) bool
	if e != nil {
		covers = func(scope *adminapi.HoldScope) bool { return g.covers(scope, e) }
	} else if closed, _ := g.gate.State(); !closed {
		return nil
	}
	httpserver.ReleaseSlot(ctx)
	if err := g.gate.AwaitOpenFor(ctx, gateTimeout, covers); err != nil {
		return kmsapi.Errorf(kmsapi.KMSInternalException, "Nothing was done: %v. Try again.", err)
	}
	return nil
}

// enterGate lets a routed request in, unless it must wait. If ok, the caller must leave g.gate with scope.
func (g *Gateway) enterGate(e *exchange) (scope *adminapi.HoldScope, ok bool) {
	scope = g.gate.Scope()
	if scope != nil && g.covers(scope, e) {
		return nil, false
	}
	return scope, g.gate.TryEnterOutside(scope)
}

// covers reports whether a request could see the keys that are being seeded. It asks a node for the caller's
// account only if that decides it.
func (g *Gateway) covers(scope *adminapi.HoldScope, e *exchange) bool {
	const anyAccount = ""
	if !scope.Covers(e.pool.region, anyAccount, e.op, e.Body) {
		return false
	}
	identified := g.queryNodes(e, inject.Directive{DryRun: true}, g.timing.probeTimeout, e.pool)
	return scope.Covers(e.pool.region, identified.Header.Get(awsjson.AccountHeader), e.op, e.Body)
}

// serveReady responds with 200 if every Region has a ready node and the gate is open. The process that
// holds the gate ignores it with the parameter "nodes".
func (g *Gateway) serveReady(w http.ResponseWriter, r *http.Request) {
	o := g.overview()
	closed, _ := g.gate.State()
	ready := !closed || r.URL.Query().Has("nodes")
	for _, region := range o.Regions {
		ready = ready && len(region.Ready) > 0
	}
	status := http.StatusOK
	if !ready {
		status = http.StatusServiceUnavailable
	}
	writeJSON(w, status, o)
}
