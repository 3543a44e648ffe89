// Package gate makes client requests wait while a cluster is reset or seeded.
//
// Seeding consists of ordinary KMS operations. A client that ran between two of them would see a
// half-configured key, and could make a later one fail, for example by taking its alias. The gateway
// therefore passes every request through a [Gate] on its way to a node, and whoever seeds closes that
// gate first: with [Gate.Hold] in the gateway's process, and with [Lock] in any other.
//
// A cluster that is already running has clients that the seed file does not concern. Its seeder takes a
// [ScopeLock] instead, which leaves the gate open for the requests that cannot see the file's keys.
package gate

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/meridian-kms/meridian/internal/wake"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/layout"
)

// errClosed means that the gate stayed closed for as long as a request could wait.
var errClosed = errors.New("the server is being reset or is applying its seed file")

// A Gate is open while nobody holds it. The zero value is open.
type Gate struct {
	mu       sync.Mutex
	holds    int
	locked   bool // another process holds the gate
	inFlight int  // requests between TryEnterOutside and LeaveOutside
	changed  wake.Signal

	scope      atomic.Pointer[adminapi.HoldScope] // of another process's ScopeLock; written with mu held
	scopeText  []byte                             // scope as it was read
	outOfScope int                                // the requests inside that were checked against scope
}

// Hold closes the gate until release is called.
func (g *Gate) Hold() (release func()) {
	g.update(func() { g.holds++ })
	return sync.OnceFunc(func() { g.update(func() { g.holds-- }) })
}

// Follow applies the [Lock] and the [ScopeLock] of dir as processes now hold them.
func (g *Gate) Follow(dir layout.Dir) {
	g.update(func() {
		g.locked = isLocked(lockPath(dir), syscall.LOCK_EX)
		text := readScope(dir)
		if bytes.Equal(text, g.scopeText) {
			return
		}
		var scope *adminapi.HoldScope
		if json.Unmarshal(text, &scope) != nil {
			scope = nil
		}
		g.scope.Store(scope)
		g.scopeText = text
		g.outOfScope = 0
	})
}

// Scope returns the scope of the requests that must wait although the gate is open, or nil.
func (g *Gate) Scope() *adminapi.HoldScope { return g.scope.Load() }

// Holding reports whether requests must wait, and no request that would have to wait now is still inside.
func (g *Gate) Holding() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.closed() {
		return g.inFlight == 0
	}
	return g.Scope() != nil && g.inFlight == g.outOfScope
}

func (g *Gate) update(change func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	change()
	g.changed.Broadcast()
}

// closed must be called with g.mu held.
func (g *Gate) closed() bool { return g.holds > 0 || g.locked }

// State reports whether the gate is closed, and whether all requests that passed it have left.
func (g *Gate) State() (closed, empty bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.closed(), g.inFlight == 0
}

// TryEnterOutside lets in a request that scope does not cover, if the gate is open and scope is still the result
// of [Gate.Scope]. The caller must then call [Gate.LeaveOutside] with the same scope.
func (g *Gate) TryEnterOutside(scope *adminapi.HoldScope) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.closed() || scope != g.Scope() {
		return false
	}
	g.inFlight++
	if scope != nil {
		g.outOfScope++
	}
	return true
}

// LeaveOutside ends what [Gate.TryEnterOutside] began.
func (g *Gate) LeaveOutside(scope *adminapi.HoldScope) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.inFlight--
	if scope != nil && scope == g.Scope() {
		g.outOfScope--
	}
	if g.closed() {
		g.changed.Broadcast()
	}
}

// AwaitOpenFor waits until the gate is open for a request. covers, unless it is nil, reports whether a scope
// covers that request. AwaitOpenFor returns [errClosed] after timeout.
func (g *Gate) AwaitOpenFor(ctx context.Context, timeout time.Duration, covers func(*adminapi.HoldScope) bool) error {
	ctx, cancel := context.WithTimeoutCause(ctx, timeout, errClosed)
	defer cancel()
	var held *adminapi.HoldScope // the last scope that covered the request
	return g.await(ctx, func(closed, _ bool) bool {
		scope := g.Scope()
		if closed || scope == nil || covers == nil {
			return !closed
		}
		if scope != held && covers(scope) {
			held = scope
		}
		return scope != held
	})
}

// AwaitEmpty waits until the requests that passed the gate have left. The caller must hold the gate.
func (g *Gate) AwaitEmpty(ctx context.Context) error {
	return g.await(ctx, func(_, empty bool) bool { return empty })
}

func (g *Gate) await(ctx context.Context, done func(closed, empty bool) bool) error {
	for {
		changed := g.changed.Wait() // before State, to avoid a lost wakeup
		if done(g.State()) {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}
