package virtual

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/meridian-kms/meridian/cluster/study/scenario/world"
	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/eventlog/memlog"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/identity"
	"github.com/meridian-kms/meridian/keyengine/keyring"
	"github.com/meridian-kms/meridian/keyengine/primitive/builtin"
	"github.com/meridian-kms/meridian/region"
	"github.com/meridian-kms/meridian/region/api/awsjson"
	"github.com/meridian-kms/meridian/region/api/sigv4"
	"github.com/meridian-kms/meridian/replication"
)

// simRegion is a simulated Region: a group of nodes that share an in-memory replicated log.
type simRegion struct {
	backend   *Backend
	name      string
	place     keyengine.Place
	ring      *keyring.Ring
	group     *memlog.Group
	verifier  *sigv4.Verifier
	signers   map[string]*sigv4.Signer // by access key ID
	loggedSeq uint64                   // sequence number of the last record passed to Options.OnLogRecord
	nodes     []*node
	relayDriver

	// When real nodes would have elected the current leader, at the latest and usually; see realClock.
	realElectedAt    time.Duration
	usuallyElectedAt time.Duration
}

// node is a simulated node of a Region.
type node struct {
	region    *simRegion
	index     int
	name      string
	store     *store
	core      region.Manual
	api       *awsjson.Handler   // KMS API handler
	repl      replication.Region // the node's interface for cross-Region replication
	dates     replication.LagSchedule
	down      bool // the process has been killed
	paused    bool // the process is suspended
	following bool // the node and its leader reach each other, as of the last call to applyFaults
	caughtUp  bool // it has followed a leader since it started

	lostAt time.Duration // virtual time at which it last stopped following

	// See realClock.
	realLostAt time.Duration
	rejoin     rejoin
	led        bool // it was the leader until lostAt
	triedLease bool // since lostAt, it has failed a read that a real node either serves at once or holds for seconds

	// See overlookedLeader.
	remainsLeader  bool // it led, and has been able to connect to a majority ever since
	missedHandover bool // see noteHandover
}

// newSimRegion creates a simulated Region and boots its nodes. Each node has its own store, to which
// it applies one shared in-memory log. The caller must call applyFaults, which elects a leader.
func newSimRegion(be *Backend, name string, ring *keyring.Ring) *simRegion {
	s := &simRegion{
		backend: be,
		name:    name,
		ring:    ring,
		signers: map[string]*sigv4.Signer{},
		place:   keyengine.Place{Partition: arn.PartitionOf(name), Region: name},
	}
	isOwn := func(region string) bool { return region == name }
	s.verifier = &sigv4.Verifier{Credentials: be.iam.credentials(s.place.Partition), Now: be.wall, Regions: isOwn}
	var machines []eventlog.StateMachine
	for i := range be.options.Nodes {
		n := &node{region: s, index: i, name: fmt.Sprintf("%s/%d", name, i+1)}
		onApply := func(changedRows [][]byte, seq uint64, record *eventlog.Record) {
			if n.core.Region != nil { // once booted, the node must update its caches and replicate the change
				var erasedWrappingKeys []uint64 // none: the simulation does not crypto-shred
				const wholeStateReplaced = false
				n.core.OnApply(changedRows, erasedWrappingKeys, record.At, wholeStateReplaced)
			}
			if logged := be.options.OnLogRecord; logged != nil && seq > s.loggedSeq { // once per Region, not per node
				s.loggedSeq = seq
				logged(name, seq, record)
			}
		}
		n.store = &store{domain: region.Domain{Place: s.place}, changed: onApply}
		s.nodes = append(s.nodes, n)
		machines = append(machines, n.store)
	}
	s.group = memlog.New(machines...)
	for _, n := range s.nodes {
		n.boot()
	}
	return s
}

// boot simulates a process start. It keeps the node's store and log, and discards its volatile state
// by rebuilding the Region logic (core) and the KMS API handler on top of it.
func (n *node) boot() {
	s := n.region
	n.caughtUp = false
	var others []string // the simulated addresses of the Region's other nodes: n1, n2, ...
	for _, other := range s.nodes {
		if other != n {
			others = append(others, fmt.Sprintf("n%d", other.index+1))
		}
	}
	audit := n.auditRecorder() // nil if auditing is off
	// A manual Region runs no background loops; the simulation drives it.
	n.core = region.NewManual(region.Config{
		Place:       s.place,
		Regions:     s.backend.Regions(),
		Node:        n.name,
		Nodes:       len(s.nodes),
		OtherNodes:  others,
		Store:       n.store,
		Log:         s.group.Node(n.index),
		Ring:        s.ring,
		Directory:   func() *identity.Directory { return s.backend.iam.directory },
		Peers:       peers{n},
		Primitives:  builtin.Set(),
		Generator:   s.backend.options.Generator,
		Random:      s.backend.ids,
		GenerateID:  s.backend.generateID,
		Wall:        s.backend.wall,
		Logger:      slog.New(slog.DiscardHandler),
		Audit:       audit,
		KeyManagers: s.backend.keyManager,
		Replication: &s.backend.settings,
		SupportedLevel: func(context.Context) (uint32, error) { // the highest feature level that all nodes support
			return keyengine.FeatureLevel, nil
		},
		NewRelay: func(source replication.Region) region.Relay {
			// The simulation runs cross-Region replication itself, on source, and needs only notice of changes.
			n.repl = source
			return relayNotifier{n}
		},
	}, func() bool { return n.following })
	n.api = awsjson.New(awsjson.Config{
		Dispatch:  n.dispatch,
		RequestID: s.backend.requestID,
		Node:      n.name,
		Verifier:  s.verifier,
		Observe: func(o awsjson.Outcome) { // audits the requests that are rejected before they reach core
			if c, ok := o.AuditRejection(n.core.Now); ok && audit != nil {
				audit(c)
			}
		},
	})
}

// inactive reports whether the node has been killed or paused.
func (n *node) inactive() bool { return n.down || n.paused }

// leader returns the Region's leader, or nil if it has none.
func (s *simRegion) leader() *node {
	if i := s.group.Leader(); i >= 0 {
		return s.nodes[i]
	}
	return nil
}

// syncClock applies the simulation's clock offset to a new leader, in case the clock advanced while
// the Region had none.
func (s *simRegion) syncClock() {
	if l := s.leader(); l != nil && s.backend.offset > 0 {
		// Idempotent; if this leader fails, the next one retries.
		_ = l.core.AdvanceClock(context.Background(), s.backend.offset)
	}
}

// runDue runs the leader's scheduled work, such as key rotations and deletions.
func (s *simRegion) runDue(ctx context.Context) {
	if l := s.leader(); l != nil {
		l.core.RunDue(ctx)
	}
}

// flushUsage sends each running node's key usage records to the leader.
func (s *simRegion) flushUsage(ctx context.Context) {
	for _, n := range s.nodes {
		if !n.inactive() {
			n.core.FlushUsage(ctx)
		}
	}
}

// Act kills, stops, starts, restarts, pauses or resumes the target nodes. It implements world.Backend.
func (be *Backend) Act(ctx context.Context, act world.Act, targets ...string) error {
	var nodes []*node
	for _, target := range targets {
		names, err := be.Resolve(ctx, target)
		if err != nil {
			return err
		}
		for _, name := range names {
			nodes = append(nodes, be.nodesIn(name)...)
		}
	}
	for _, n := range nodes {
		switch act {
		case world.Kill, world.Stop:
			n.down, n.paused = true, false
		case world.Pause:
			n.paused = !n.down // a killed node cannot be paused
		case world.Resume:
			n.paused = false
		case world.Restart:
			n.down, n.paused = true, false
			be.applyFaults()
			n.boot()
			n.down = false
			be.applyFaults()
		case world.Start:
			if n.down {
				n.boot()
			}
			n.down, n.paused = false, false
		}
	}
	be.applyFaults()

	if act == world.Start || act == world.Restart { // on real nodes, these return once the nodes are ready
		for _, n := range nodes {
			n.region.awaitElection(failoverTime)
		}
	}
	return nil
}

// generateID keeps the checksum out of key IDs. Lag delays depend on the ID, so a seed's results would change with it.
func (be *Backend) generateID(_ string, b []byte) {
	_, _ = be.ids.Read(b) // ChaCha8.Read never fails
}
