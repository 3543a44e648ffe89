// Package gate makes client requests wait while a cluster is reset or seeded.
//
// Seeding consists of ordinary KMS operations. A client that ran between two of them would see a
// half-configured key, and could make a later one fail, for example by taking its alias. The gateway
// therefore passes every request through a [Gate] on its way to a node, and whoever seeds closes that
// gate first: with [Gate.Hold] in the gateway's process, and with [Lock] in any other.
package gate

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/meridian-kms/meridian/eventlog/wake"
	"github.com/meridian-kms/meridian/region/layout"
)

// ErrClosed means that the gate stayed closed for as long as a request could wait.
var ErrClosed = errors.New("the server is being reset or is applying its seed file")

// A Gate is open while nobody holds it. The zero value is open.
type Gate struct {
	// Repair, if set before the first use, runs behind the closed gate after a holder of the [Lock] was
	// killed.
	Repair func()

	mu      sync.Mutex
	holds   int
	locked  bool // another process holds the gate
	inside  int  // requests between Enter and Leave
	changed wake.Signal
}

// Hold closes the gate until release is called.
func (g *Gate) Hold() (release func()) {
	g.update(func() { g.holds++ })
	return sync.OnceFunc(func() { g.update(func() { g.holds-- }) })
}

// Follow closes or opens the gate according to whether a process now holds the [Lock] of dir.
func (g *Gate) Follow(dir layout.Dir) {
	g.update(func() {
		var abandoned bool
		g.locked, abandoned = probe(dir)
		if abandoned && g.Repair != nil {
			g.holds++
			g.inside++ // the next holder waits for the repair as it does for a request
			go g.repair()
		}
	})
}

func (g *Gate) repair() {
	g.Repair()
	g.update(func() {
		g.holds--
		g.inside--
	})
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
	return g.closed(), g.inside == 0
}

// TryEnter lets a request in if the gate is open. The caller must then call [Gate.Leave].
func (g *Gate) TryEnter() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.closed() {
		return false
	}
	g.inside++
	return true
}

// Leave ends what [Gate.TryEnter] began.
func (g *Gate) Leave() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.inside--
	if g.closed() {
		g.changed.Broadcast()
	}
}

// AwaitOpen waits until the gate is open. It returns [ErrClosed] after timeout.
func (g *Gate) AwaitOpen(ctx context.Context, timeout time.Duration) error {
	ctx, cancel := context.WithTimeoutCause(ctx, timeout, ErrClosed)
	defer cancel()
	return g.await(ctx, func(closed, _ bool) bool { return !closed })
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
