// Package membus is an in-process replication.Bus for tests. It loses, duplicates, delays and
// reorders messages pseudo-randomly, and supports one-way partitions.
//
// The same seed and order of calls produce the same faults. A lost request or response results in
// ErrNoResponse. As on a real network, a partition affects a message at delivery time, not when it
// is sent.
//
// The package never waits while holding a lock, so it works in a testing/synctest bubble. Each
// message in flight has a goroutine, which Close stops and waits for.
//
//	network := membus.New(membus.Options{Seed: 1, Loss: 0.3, Delay: 50 * time.Millisecond})
//	a, b := network.Join("us-east-1"), network.Join("eu-west-1")
package membus

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/meridian-kms/meridian/internal/trace"
	"github.com/meridian-kms/meridian/replication"
)

// Options configures the faults and timing of a [Network].
type Options struct {
	Seed      uint64
	Loss      float64       // probability of losing each request and each response
	Duplicate float64       // probability that a request is delivered twice
	Delay     time.Duration // maximum one-way delay; delays are uniformly distributed
	Timeout   time.Duration // response timeout; 0 means two seconds
}

const defaultTimeout = 2 * time.Second

// Network is a simulated network between Regions.
type Network struct {
	ctx      context.Context
	cancel   context.CancelFunc
	inflight sync.WaitGroup

	mu      sync.Mutex
	options Options
	random  *rand.Rand
	blocked map[[2]string]bool
	serving map[string]*serving
	epoch   int // incremented by Wipe; messages sent in an earlier epoch are dropped
	tap     func(src, dst string, kind replication.Kind, envelope []byte)
}

// New returns a network with no Regions.
func New(o Options) *Network {
	if o.Timeout == 0 {
		o.Timeout = defaultTimeout
	}
	n := &Network{
		options: o, random: rand.New(rand.NewPCG(o.Seed, 1)),
		blocked: make(map[[2]string]bool), serving: make(map[string]*serving),
	}
	n.ctx, n.cancel = context.WithCancel(context.Background())
	return n
}

// Close drops all messages in flight and waits for their goroutines to exit.
func (n *Network) Close() {
	n.cancel()
	n.inflight.Wait()
}

// Join returns the bus endpoint for a Region's leader.
func (n *Network) Join(region string) *Bus { return &Bus{network: n, region: region} }

// SetLoss sets the probability of losing each request and each response.
func (n *Network) SetLoss(p float64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.options.Loss = p
}

// Partition blocks or unblocks requests from one Region to another, and their responses. Requests in the
// opposite direction are not affected.
func (n *Network) Partition(from, to string, blocked bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.blocked[[2]string{from, to}] = blocked
}

// Wipe drops all messages that are currently in flight.
func (n *Network) Wipe() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.epoch++
}

// Tap makes the network call f for every request sent. The function may retain the envelope and
// must not block.
func (n *Network) Tap(f func(src, dst string, kind replication.Kind, envelope []byte)) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.tap = f
}

// Bus is one Region's endpoint on a [Network].
type Bus struct {
	network *Network
	region  string
}

var _ replication.Bus = (*Bus)(nil)

// faultPlan holds the randomly chosen delays and losses for one request and its response.
type faultPlan struct {
	epoch         int
	requestDelays []time.Duration // one delay per delivered copy of the request
	responseDelay time.Duration
	requestLost   bool
	responseLost  bool
	timeout       time.Duration
	trace         string // the request's trace context
}

func (n *Network) planFaults(src, dst string, kind replication.Kind, envelope []byte) faultPlan {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.tap != nil {
		n.tap(src, dst, kind, slices.Clone(envelope))
	}
	o := n.options
	f := faultPlan{
		epoch:         n.epoch,
		timeout:       o.Timeout,
		requestDelays: []time.Duration{n.delay()},
		responseDelay: n.delay(),
	}
	f.requestLost, f.responseLost = n.random.Float64() < o.Loss, n.random.Float64() < o.Loss
	if n.random.Float64() < o.Duplicate {
		f.requestDelays = append(f.requestDelays, n.delay())
	}
	return f
}

func (n *Network) delay() time.Duration {
	if n.options.Delay == 0 {
		return 0
	}
	return time.Duration(n.random.Int64N(int64(n.options.Delay)))
}

// canDeliver reports whether a message can be delivered now. epoch is the number of Wipe calls made
// before it was sent; a later Wipe drops the message.
func (n *Network) canDeliver(src, dst string, epoch int) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.epoch == epoch && !n.blocked[[2]string{src, dst}]
}

// Request sends a message to Region dst and waits for the response. It implements replication.Bus.
func (b *Bus) Request(ctx context.Context, dst string, kind replication.Kind, envelope []byte) ([]byte, error) {
	if len(envelope) > replication.MaxEnvelope {
		return nil, fmt.Errorf("envelope of %d bytes exceeds the size limit", len(envelope))
	}
	n := b.network
	f := n.planFaults(b.region, dst, kind, envelope)
	f.trace = trace.Parent(ctx)
	ctx, cancel := context.WithTimeout(ctx, f.timeout)
	defer cancel()
	responses := make(chan response, len(f.requestDelays))
	if !f.requestLost {
		for _, delay := range f.requestDelays {
			n.inflight.Go(func() { n.deliver(b.region, dst, kind, slices.Clone(envelope), f, delay, responses) })
		}
	}
	select {
	case a := <-responses:
		return a.envelope, a.err
	case <-ctx.Done():
		return nil, fmt.Errorf("%w from %s: %w", replication.ErrNoResponse, dst, ctx.Err())
	case <-n.ctx.Done():
		return nil, fmt.Errorf("%w: %s: the network is closed", replication.ErrUnreachable, dst)
	}
}

type response struct {
	envelope []byte
	err      error
}

// deliver delivers one copy of a request to dst and sends the response to responses, unless either
// is lost.
func (n *Network) deliver(
	src, dst string,
	kind replication.Kind,
	envelope []byte,
	f faultPlan,
	delay time.Duration,
	responses chan<- response,
) {
	if !n.wait(delay) || !n.canDeliver(src, dst, f.epoch) {
		return
	}
	var a response
	if s := n.acquireServer(dst); s == nil {
		a.err = fmt.Errorf("%w: %s has no leader", replication.ErrUnreachable, dst)
	} else {
		a.envelope = s.handle(f.trace, src, kind, envelope)
		if a.envelope == nil {
			return
		}
	}
	if f.responseLost || !n.wait(f.responseDelay) || !n.canDeliver(src, dst, f.epoch) {
		return
	}
	responses <- a
}

// wait sleeps for d. It returns false if the network is closed first.
func (n *Network) wait(d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-n.ctx.Done():
		return false
	}
}

// acquireServer returns the Region's handler, or nil if it has none. It counts a running request,
// so the caller must call handle.
func (n *Network) acquireServer(region string) *serving {
	n.mu.Lock()
	defer n.mu.Unlock()
	s := n.serving[region]
	if s != nil {
		s.running.Add(1)
	}
	return s
}

// serving is the state of one active call to Serve.
type serving struct {
	handler replication.Handler
	ctx     context.Context
	running sync.WaitGroup
}

func (s *serving) handle(parent, src string, kind replication.Kind, envelope []byte) []byte {
	defer s.running.Done()
	return s.handler(trace.WithIncoming(s.ctx, parent), src, kind, envelope)
}

// Serve passes incoming replication messages to h until stop is called. It implements
// replication.Bus.
func (b *Bus) Serve(h replication.Handler) (stop func(), err error) {
	ctx, cancel := context.WithCancel(b.network.ctx)
	s := &serving{handler: h, ctx: ctx}
	n := b.network
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.serving[b.region] != nil {
		cancel()
		return nil, fmt.Errorf("%s already has a handler for replication messages", b.region)
	}
	n.serving[b.region] = s
	return sync.OnceFunc(func() {
		n.mu.Lock()
		delete(n.serving, b.region)
		n.mu.Unlock()
		cancel()
		s.running.Wait()
	}), nil
}
