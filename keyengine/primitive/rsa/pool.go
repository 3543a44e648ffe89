package rsa

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"sync"

	"github.com/meridian-kms/meridian/keyengine/primitive"
)

// Errors returned by Pool.Generate.
var (
	// ErrClosed reports that the pool is closed.
	ErrClosed = errors.New("key generation pool is closed")
	// ErrBusy reports that the queue of requests waiting for a key is full.
	ErrBusy = errors.New("key generation queue is full")
)

// Pool generates slow keys, such as RSA, in the background and keeps spares for each key spec that
// has been requested. One goroutine serves waiting requests and another refills the spares, so a
// request does not queue behind a refill for another spec.
//
// Requests are served round-robin by owner: an owner with many requests delays another by at most
// one key.
type Pool struct {
	config Config
	done   sync.WaitGroup

	mu         sync.Mutex
	changed    sync.Cond // wakes the workers when the pool's state changes
	closed     bool
	generating map[string]int  // number of keys being generated, by spec
	requested  map[string]bool // specs for which to keep spare keys
	ready      map[string][]primitive.Material
	waiting    []*waiter // queued requests, in service order
	round      int       // round-robin round of the most recently started request
}

// Config configures a Pool.
type Config struct {
	Providers  []primitive.Provider // defaults to Providers()
	Rand       io.Reader            // random source passed to the providers
	Spares     int                  // number of spare keys to keep for each requested spec
	MaxWaiting int                  // queue limit; on overflow, the last request in the queue gets ErrBusy
}

type waiter struct {
	owner, spec string
	round       int
	result      chan keyResult // buffered, so that delivery never blocks
}

type keyResult struct {
	material primitive.Material
	err      error
}

// NewPool starts a pool's two worker goroutines. The caller must call Close.
func NewPool(c Config) *Pool {
	if c.Providers == nil {
		c.Providers = Providers()
	}
	p := &Pool{
		config:     c,
		generating: map[string]int{},
		requested:  map[string]bool{},
		ready:      map[string][]primitive.Material{},
	}
	p.changed.L = &p.mu
	p.done.Go(func() { p.work(p.nextWaiting) })
	p.done.Go(func() { p.work(p.nextRefill) })
	return p
}

// Has reports whether the pool generates keys of the given spec.
func (p *Pool) Has(spec string) bool { return p.provider(spec) != nil }

// Generate returns a new key that the caller owns, blocking if no spare key is available. It fails
// with ErrBusy, ErrClosed, the context's error or the provider's error.
func (p *Pool) Generate(ctx context.Context, owner, spec string) (primitive.Material, error) {
	if !p.Has(spec) {
		return primitive.Material{}, fmt.Errorf("generate %s: %w", spec, primitive.ErrSpec)
	}
	w, m, err := p.takeOrEnqueue(owner, spec)
	if w == nil {
		return m, err
	}
	select {
	case result := <-w.result:
		return result.material, result.err
	case <-ctx.Done():
		p.cancel(w)
		return primitive.Material{}, ctx.Err()
	}
}

// takeOrEnqueue returns a spare key and a nil waiter if a key is ready. Otherwise it queues the request
// and returns a waiter, which receives the key or an error. In both cases it wakes the workers, which
// keep spares of this spec from now on.
func (p *Pool) takeOrEnqueue(owner, spec string) (*waiter, primitive.Material, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return nil, primitive.Material{}, ErrClosed
	}
	p.requested[spec] = true
	defer p.changed.Broadcast()
	if ready := p.ready[spec]; len(ready) > 0 {
		p.ready[spec] = ready[1:]
		return nil, ready[0], nil
	}
	return p.enqueue(owner, spec), primitive.Material{}, nil
}

// enqueue queues a request so that owners are served round-robin. The queue is sorted by round, and an
// owner has at most one request in each round. If the queue overflows, its last request, which may be
// the new one, fails with ErrBusy. p.mu must be held.
func (p *Pool) enqueue(owner, spec string) *waiter {
	w := &waiter{owner: owner, spec: spec, round: p.round, result: make(chan keyResult, 1)}
	for _, other := range p.waiting {
		if other.owner == owner {
			w.round = max(w.round, other.round+1)
		}
	}
	at := slices.IndexFunc(p.waiting, func(other *waiter) bool { return other.round > w.round })
	if at < 0 {
		at = len(p.waiting)
	}
	p.waiting = slices.Insert(p.waiting, at, w)
	if len(p.waiting) > p.config.MaxWaiting {
		last := len(p.waiting) - 1
		p.waiting[last].result <- keyResult{err: ErrBusy}
		p.waiting = slices.Delete(p.waiting, last, last+1)
	}
	return w
}

// cancel removes a waiter from the queue. A key that was already delivered to the waiter returns to
// the pool.
func (p *Pool) cancel(w *waiter) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.waiting = slices.DeleteFunc(p.waiting, func(other *waiter) bool { return other == w })
	p.changed.Broadcast()
	select {
	case result := <-w.result:
		if result.err == nil {
			p.deliver(w.spec, result)
		}
	default:
	}
}

// Close fails waiting requests with ErrClosed, destroys the spare keys and waits for the workers.
// Key generation in progress cannot be interrupted.
func (p *Pool) Close() {
	p.mu.Lock()
	if !p.closed {
		p.closed = true
		p.changed.Broadcast()
		for _, w := range p.waiting {
			w.result <- keyResult{err: ErrClosed}
		}
		p.waiting = nil
		for _, ready := range p.ready {
			for _, m := range ready {
				m.Destroy()
			}
		}
		p.ready = nil
	}
	p.mu.Unlock()
	p.done.Wait()
}

// work generates keys for the specs that next returns until the pool is closed. It calls next with
// p.mu held.
func (p *Pool) work(next func() (spec string, ok bool)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for !p.closed {
		spec, ok := next()
		if !ok {
			p.changed.Wait()
			continue
		}
		p.generating[spec]++
		p.mu.Unlock()
		m, err := p.provider(spec).Generate(p.config.Rand)
		p.mu.Lock()
		p.generating[spec]--
		p.deliver(spec, keyResult{m, err})
		p.changed.Broadcast()
	}
}

// nextWaiting returns the spec of the first queued request that no key generation in progress will
// satisfy.
func (p *Pool) nextWaiting() (string, bool) {
	generating := maps.Clone(p.generating)
	for _, w := range p.waiting {
		if generating[w.spec] == 0 {
			p.round = w.round
			return w.spec, true
		}
		generating[w.spec]--
	}
	return "", false
}

// nextRefill returns a spec that has too few spare keys. It returns false while any request is
// waiting.
func (p *Pool) nextRefill() (string, bool) {
	if len(p.waiting) > 0 {
		return "", false
	}
	for _, provider := range p.config.Providers {
		spec := provider.Spec()
		if p.requested[spec] && len(p.ready[spec])+p.generating[spec] < p.config.Spares {
			return spec, true
		}
	}
	return "", false
}

// deliver passes a generated key or error to the first waiter for its spec. An unclaimed key
// becomes a spare, so that a retry of a canceled request finds it, or is destroyed if there are
// enough spares. p.mu must be held.
func (p *Pool) deliver(spec string, result keyResult) {
	i := slices.IndexFunc(p.waiting, func(w *waiter) bool { return w.spec == spec })
	switch {
	case i >= 0:
		p.waiting[i].result <- result
		p.waiting = slices.Delete(p.waiting, i, i+1)
	case result.err != nil:
		p.requested[spec] = false // stop refilling until the next request
	case p.closed || len(p.ready[spec]) >= p.config.Spares:
		result.material.Destroy()
	default:
		p.ready[spec] = append(p.ready[spec], result.material)
	}
}

func (p *Pool) provider(spec string) primitive.Provider {
	i := slices.IndexFunc(p.config.Providers, func(prov primitive.Provider) bool { return prov.Spec() == spec })
	if i < 0 {
		return nil
	}
	return p.config.Providers[i]
}
