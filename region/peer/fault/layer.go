package fault

import (
	"context"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/meridian-kms/meridian/internal/changemark"
	"github.com/meridian-kms/meridian/internal/walltimer"
	"github.com/meridian-kms/meridian/region/layout"
)

// Dial opens a connection, as net.Dialer.DialContext does.
type Dial = func(ctx context.Context, network, addr string) (net.Conn, error)

// Lookup returns the name of the node that listens on addr. It returns "" for other addresses,
// which are exempt from faults.
type Lookup = func(addr string) string

// Names returns a Lookup for the KMS, internal and NATS addresses of the nodes in c.
func Names(c *layout.Cluster) Lookup {
	names := make(map[string]string)
	for _, r := range c.Regions {
		for _, n := range r.Nodes {
			names[n.KMS], names[n.Internal], names[n.NATS] = n.Name, n.Name, n.Name
		}
	}
	return func(addr string) string { return names[addr] }
}

// Layer injects faults into one node's outgoing connections. It is safe for concurrent use.
type Layer struct {
	self   string
	names  atomic.Pointer[Lookup]
	state  atomic.Pointer[state]
	stored *changemark.Follower // nil without Follow

	mu     sync.Mutex // serializes state changes and guards expiry
	expiry *walltimer.Timer

	randMu sync.Mutex
	rand   *rand.Rand
}

// state is an immutable snapshot of the active fault table.
type state struct {
	version  uint64
	rules    []Rule
	replaced chan struct{} // closed when this state is replaced
}

// New returns a Layer with no rules for the node named self. The seed makes its random decisions
// deterministic for a given sequence of calls.
func New(self string, names Lookup, seed uint64) *Layer {
	l := &Layer{self: self, rand: rand.New(rand.NewPCG(seed, 0))}
	l.SetNames(names)
	l.state.Store(&state{replaced: make(chan struct{})})
	return l
}

// SetNames replaces the address-to-node mapping after a membership change.
func (l *Layer) SetNames(names Lookup) { l.names.Store(&names) }

// Follow makes the Layer activate the table from load after each change of mark, before it passes another byte. That
// reaches a process that was paused, and so missed a Set. Call Follow before the Layer's first use.
func (l *Layer) Follow(mark *atomic.Uint64, load func() (Table, error)) {
	l.stored = changemark.Follow(mark, func() {
		if t, err := load(); err == nil {
			_ = l.Set(t) // an invalid table leaves the active one
		}
	})
}

// current returns the state that applies now. The caller must not hold l.mu.
func (l *Layer) current() *state {
	l.stored.CatchUp()
	return l.state.Load()
}

// Set activates t for all connections before returning. It ignores a table older than the active
// one, so updates may arrive out of order.
func (l *Layer) Set(t Table) error {
	if err := t.Validate(); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if t.Version < l.state.Load().version {
		return nil
	}
	l.install(t)
	return nil
}

// install activates the unexpired rules of t and schedules a timer for the earliest expiry.
func (l *Layer) install(t Table) {
	now := time.Now().Round(0) // compare wall clock times, as the timer does
	next := &state{version: t.Version, rules: t.Live(now), replaced: make(chan struct{})}
	if l.expiry != nil {
		l.expiry.Stop()
		l.expiry = nil
	}
	var first time.Time
	for _, r := range next.rules {
		if !r.Until.IsZero() && (first.IsZero() || r.Until.Before(first)) {
			first = r.Until
		}
	}
	if !first.IsZero() {
		l.expiry = walltimer.At(first, func() { l.expire(next) })
	}
	close(l.state.Swap(next).replaced)
}

// expire removes expired rules, unless s has already been replaced.
func (l *Layer) expire(s *state) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.state.Load() == s {
		l.install(Table{Format: Format, Version: s.version, Rules: s.rules})
	}
}

// Version returns the version of the active fault table.
func (l *Layer) Version() uint64 { return l.current().version }

// Fate randomly decides whether to drop or duplicate one message to node dst.
func (l *Layer) Fate(dst string) (drop, duplicate bool) {
	k := l.current().link(l.self, dst)
	return l.chance(k.drop), l.chance(k.duplicate)
}

// Impairs reports whether a rule blocks, delays or drops this node's messages to node dst.
func (l *Layer) Impairs(dst string) bool {
	k := l.current().link(l.self, dst)
	return k.partitioned || k.out != delaySpec{} || k.drop > 0
}

func (l *Layer) chance(p float64) bool {
	if p <= 0 {
		return false
	}
	l.randMu.Lock()
	defer l.randMu.Unlock()
	return l.rand.Float64() < p
}

// sampleDelay returns a delay chosen uniformly from latency ± jitter.
func (l *Layer) sampleDelay(d delaySpec) time.Duration {
	if d.jitter <= 0 {
		return d.latency
	}
	l.randMu.Lock()
	defer l.randMu.Unlock()
	return d.latency - d.jitter + time.Duration(l.rand.Int64N(2*int64(d.jitter)+1))
}

// link is the combined effect of all fault rules on connections from one node to another.
type link struct {
	partitioned     bool
	out, in         delaySpec
	drop, duplicate float64
}

type delaySpec struct{ latency, jitter time.Duration }

func (d *delaySpec) add(r Rule) {
	d.latency += r.Latency
	d.jitter += r.Jitter
}

// limit shortens a delay that was sampled under earlier rules to the longest that d allows, so that no delay outlasts
// its rule.
func (d *delaySpec) limit(sampled time.Duration) time.Duration {
	return min(sampled, d.latency+d.jitter)
}

// clear reports whether the link is neither partitioned nor delayed.
func (l link) clear() bool { return !l.partitioned && l.out == delaySpec{} && l.in == delaySpec{} }

// link combines the rules that apply from self to dst. Delays add up, and probabilities are treated
// as independent.
func (s *state) link(self, dst string) link {
	var k link
	if len(s.rules) == 0 || dst == "" || self == dst {
		return k
	}
	for _, r := range s.rules {
		out, in := r.from(self, dst), r.from(dst, self)
		switch {
		case r.Kind == Partition && out:
			k.partitioned = true
		case r.Kind == Delay:
			if out {
				k.out.add(r)
			}
			if in {
				k.in.add(r)
			}
		case r.Kind == Drop && out:
			k.drop = 1 - (1-k.drop)*(1-r.P)
		case r.Kind == Duplicate && out:
			k.duplicate = 1 - (1-k.duplicate)*(1-r.P)
		}
	}
	return k
}
