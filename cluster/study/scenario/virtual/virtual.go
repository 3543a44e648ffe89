package virtual

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	mathrand "math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/faults/faultspec"
	"github.com/meridian-kms/meridian/cluster/internal/faults/noderole"
	"github.com/meridian-kms/meridian/cluster/internal/view/timeline"
	"github.com/meridian-kms/meridian/cluster/study/scenario/world"
	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/keyengine/identity"
	"github.com/meridian-kms/meridian/keyengine/keyring"
	"github.com/meridian-kms/meridian/region"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/customstore/xksproxy"
	"github.com/meridian-kms/meridian/replication"
)

// The simulation's time step, the intervals of its periodic work, and its fixed cluster ID.
const (
	tick        = 50 * time.Millisecond
	dueEvery    = 500 * time.Millisecond
	reportEvery = 2 * time.Second
	clusterID   = "00000000-0000-4000-8000-000000000000"
)

// epoch returns the wall-clock time at which every simulation starts.
func epoch() time.Time { return time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC) }

// Options configures a simulation.
type Options struct {
	Seed    uint64 // seeds message loss, retry jitter and key IDs
	Regions []string
	Nodes   int           // nodes per Region; 0 means 1
	Latency time.Duration // one-way delay between Regions; 0 means 40 ms
	// OnLogRecord, if not nil, is called once per log record, when the first node of its Region applies
	// it.
	OnLogRecord func(region string, seq uint64, record *eventlog.Record)
	// BufferEvents buffers all events for [Backend.Events]. It overrides OnLogRecord.
	BufferEvents bool
	// OnAuditLines, if not nil, receives each request's audit log lines in the format that real nodes
	// write.
	OnAuditLines func(line []byte)
	// Generator supplies key material. If it is nil, each node generates material on demand.
	Generator region.Generator
}

// Backend implements world.Backend as a deterministic simulation in virtual time.
type Backend struct {
	options    Options
	regions    []*simRegion
	now        atomic.Int64  // virtual time in nanoseconds since epoch()
	start      time.Duration // virtual time at which New returned
	offset     int64         // total clock advance in milliseconds
	random     *mathrand.Rand
	ids        *mathrand.ChaCha8 // seeded source of key IDs, on which lag profile delays depend
	faults     []activeFault
	inFlight   []packet
	sent       uint64 // number of packets sent
	received   uint64 // number of updates that Regions have accepted from each other
	requests   uint64 // number of request IDs issued
	settings   replication.LiveSettings
	callbacks  []*func(context.Context)
	inCallback bool
	proxies    *xksproxy.Memory
	iam        iamRoles
	events     *timeline.Merger // nil unless Options.BufferEvents is set
	history    faultHistory

	real        realClock
	connections map[regionPair]connection
}

var _ world.Backend = (*Backend)(nil)

// New creates a simulation and runs it until every Region has a leader and is connected to its
// peers.
func New(o Options) (*Backend, error) {
	if o.Nodes == 0 {
		o.Nodes = 1
	}
	if o.Latency == 0 {
		o.Latency = 40 * time.Millisecond
	}
	var seed [32]byte
	binary.BigEndian.PutUint64(seed[:], o.Seed)
	w := &Backend{
		options:     o,
		random:      mathrand.New(mathrand.NewPCG(o.Seed, 1)),
		ids:         mathrand.NewChaCha8(seed),
		proxies:     xksproxy.NewMemory(),
		connections: map[regionPair]connection{},
		iam:         iamRoles{callers: map[string]*identity.Caller{}},
	}
	if o.BufferEvents {
		w.events = timeline.New(o.Regions...)
		w.history.lastSeq = map[string]uint64{}
		w.options.OnLogRecord = func(region string, seq uint64, record *eventlog.Record) {
			w.history.lastSeq[region] = seq
			for _, e := range adminapi.EventsOf(region, seq, record) {
				w.events.Push(e)
			}
		}
	}
	for _, name := range o.Regions {
		ring, err := keyring.New(clusterID, name, rand.Reader)
		if err != nil {
			return nil, fmt.Errorf("create Region %s: %w", name, err)
		}
		s := newSimRegion(w, name, ring)
		w.regions = append(w.regions, s)
		s.applyFaults()
	}
	for range 10 + 4*o.Latency/tick { // two round trips, and some slack
		w.tick(context.Background())
	}
	w.start = w.Now()
	w.waitUntil(electionTime) // a scenario begins after the first elections
	return w, nil
}

// Events calls visit for each event logged since the previous call. It does nothing unless
// Options.BufferEvents is set.
func (be *Backend) Events(_ context.Context, visit func(*timeline.Entry) error) error {
	for be.events != nil {
		e, ok := be.events.Next(timeline.WaitNone)
		if !ok {
			break
		}
		if err := visit(&e); err != nil {
			return err
		}
	}
	return nil
}

// Name returns the backend's name for the --world flag. It implements world.Backend.
func (be *Backend) Name() string { return "sim" }

// Regions returns the Region names in configuration order. It implements world.Backend.
func (be *Backend) Regions() []string { return slices.Clone(be.options.Regions) }

// Nodes returns the names of a Region's nodes. It implements world.Backend.
func (be *Backend) Nodes(region string) (names []string) {
	if s := be.region(region); s != nil {
		for _, n := range s.nodes {
			names = append(names, n.name)
		}
	}
	return names
}

// Supports implements world.Backend. The simulation supports every feature but Raft logs.
func (*Backend) Supports(f world.Feature) error {
	if f == world.RaftLogs {
		return fmt.Errorf("%w %s, which only real nodes have: use `meridian up`", world.ErrUnsupported, f)
	}
	if f == world.NodeMessages { // its nodes share a log, and call each other directly
		return fmt.Errorf("%w %s, which only real nodes exchange: use --world inprocess", world.ErrUnsupported, f)
	}
	return nil
}

// Close implements world.Backend. It stops the external key store proxies, the simulation's only
// background work.
func (be *Backend) Close() error { return be.proxies.Close() }

// Now returns the time elapsed since the backend started. It implements world.Backend.
func (be *Backend) Now() time.Duration { return be.time() - be.start }

// time returns the virtual time since the simulation was created.
func (be *Backend) time() time.Duration { return time.Duration(be.now.Load()) }

// wall returns the virtual wall-clock time, which all nodes share.
func (be *Backend) wall() time.Time { return epoch().Add(be.time()) }

// RegionTime returns the clock used for key dates, in Unix milliseconds: the wall-clock time plus
// all calls to Advance.
func (be *Backend) RegionTime() int64 { return be.wall().UnixMilli() + be.offset }

// RunInterval implements world.Backend by running one simulation tick.
func (be *Backend) RunInterval(ctx context.Context) error {
	be.tick(ctx)
	return ctx.Err()
}

// tick advances virtual time by one step. It runs periodic work, delivers due
// packets, drives each Region's replication, and calls the Meanwhile callbacks.
func (be *Backend) tick(ctx context.Context) {
	prev := be.time()
	now := prev + tick
	be.now.Store(int64(now))
	be.removeFaults(func(f activeFault) bool { return f.For > 0 && now >= f.since+f.For })
	for _, s := range be.regions {
		if now/dueEvery != prev/dueEvery {
			s.runDue(ctx)
		}
		if now/reportEvery != prev/reportEvery {
			s.flushUsage(ctx)
		}
	}
	be.deliver(ctx)
	for _, s := range be.regions {
		s.driveRelay(ctx)
	}
	be.runCallbacks(ctx)
}

// runCallbacks calls each function registered with Meanwhile once.
func (be *Backend) runCallbacks(ctx context.Context) {
	if be.inCallback { // prevent recursion when a callback itself calls RunInterval
		return
	}
	be.inCallback = true
	defer func() { be.inCallback = false }()
	for _, f := range slices.Clone(be.callbacks) {
		(*f)(ctx)
	}
}

// Meanwhile implements world.Backend. It calls f synchronously: immediately, on every tick, and once
// more in stop.
func (be *Backend) Meanwhile(ctx context.Context, f func(context.Context)) (stop func()) {
	p := &f
	be.callbacks = append(be.callbacks, p)
	be.runCallbacks(ctx)
	return func() {
		be.runCallbacks(ctx)
		be.callbacks = slices.DeleteFunc(be.callbacks, func(other *func(context.Context)) bool { return other == p })
	}
}

// requestID returns the next deterministic request ID.
func (be *Backend) requestID() string {
	be.requests++
	return fmt.Sprintf("request-%d", be.requests)
}

func (be *Backend) region(region string) *simRegion {
	for _, s := range be.regions {
		if s.name == region {
			return s
		}
	}
	return nil
}

// An activeFault is a network fault whose ends are Regions or numbered nodes.
type activeFault struct {
	world.Fault
	since     time.Duration // virtual time
	realSince time.Duration // see realClock

	named [2]string           // the faultspec.Key of the ends as given, which may be roles and lists
	roles map[string][]string // the nodes that those roles meant
}

// Fault injects a network fault. A Region elects a leader only once all links of a list have changed. It implements
// world.Backend.
func (be *Backend) Fault(ctx context.Context, f world.Fault) error {
	ends, err := faultspec.Expand(ctx, f.From, f.To, be.Resolve)
	if err != nil {
		return err
	}
	named := faultspec.Key(f.From, f.To)
	for _, l := range ends.Links {
		f.From, f.To = l[0], l[1]
		be.faults = slices.DeleteFunc(be.faults, func(old activeFault) bool {
			sameDirection := old.OneWay == f.OneWay && (!f.OneWay || old.From == f.From)
			return old.Kind == f.Kind && l.Joins(old.From, old.To) && sameDirection
		})
		be.faults = append(be.faults, activeFault{
			Fault:     f,
			since:     be.time(),
			realSince: be.realTime(),
			named:     named,
			roles:     ends.Roles,
		})
	}
	be.limitDelays()
	be.applyFaults()
	return nil
}

// Heal removes the network faults between a and b, or all of them if both are empty. It implements
// world.Backend.
func (be *Backend) Heal(ctx context.Context, a, b string) error {
	// A role may have meant another node when the fault was injected.
	hasSameNames := func(f activeFault) bool { return f.named == faultspec.Key(a, b) }
	for _, f := range be.faults {
		if hasSameNames(f) {
			noderole.RecordAll(ctx, f.roles)
		}
	}
	isNamed := slices.ContainsFunc(be.faults, hasSameNames)
	be.removeFaults(hasSameNames)

	ends, err := faultspec.Expand(ctx, a, b, be.Resolve) // no links if a role has no node
	if _, invalid := errors.AsType[faultspec.EndsError](err); invalid && !isNamed && faultspec.HasList(a, b) {
		return err
	}
	be.removeFaults(func(f activeFault) bool { return (a == "" && b == "") || ends.Joins(f.From, f.To) })
	return nil
}

func (be *Backend) removeFaults(match func(activeFault) bool) {
	if slices.ContainsFunc(be.faults, match) {
		be.faults = slices.DeleteFunc(be.faults, match)
		be.limitDelays()
		be.applyFaults()
	}
}

// WipeBroker drops all messages in flight between Regions. It implements world.Backend.
func (be *Backend) WipeBroker(context.Context) error {
	be.inFlight = nil
	return nil
}

// applyFaults updates every Region's replicated log after a change to network faults or node
// processes.
func (be *Backend) applyFaults() {
	be.recordFaults()
	for _, s := range be.regions {
		s.applyFaults()
	}
}

// nodesIn returns all nodes of the named Region, or the single named node.
func (be *Backend) nodesIn(place string) (nodes []*node) {
	for _, s := range be.regions {
		for _, n := range s.nodes {
			if place == s.name || place == n.name {
				nodes = append(nodes, n)
			}
		}
	}
	return nodes
}

// partitioned reports whether a partition blocks traffic from src to dst.
func (be *Backend) partitioned(src, dst string) bool { return be.link(src, dst).partitioned }
