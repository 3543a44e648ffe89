package virtual

import (
	"context"
	"fmt"
	"log/slog"

	"github.com/meridian-kms/meridian/cluster/scenario/world"
	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/eventlog/memlog"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/keyring"
	"github.com/meridian-kms/meridian/keyengine/primitive/builtin"
	"github.com/meridian-kms/meridian/region"
	"github.com/meridian-kms/meridian/region/awsjson"
	"github.com/meridian-kms/meridian/region/sigv4"
	"github.com/meridian-kms/meridian/replication"
)

// site is a Region: nodes on a modelled log.
type site struct {
	world    *World
	name     string
	place    keyengine.Place
	ring     *keyring.Ring
	group    *memlog.Group
	verifier *sigv4.Verifier
	roots    map[string]*sigv4.Signer // by their accounts
	told     uint64                   // seq of the last record that Options.Logged was shown
	nodes    []*node
	carrier
}

// node is one node of a Region.
type node struct {
	site  *site
	place int
	name  string
	store *store
	still region.Manual
	api   *awsjson.Handler   // its port
	of    replication.Region // as a relay sees it
	dates replication.Calendar
	down  bool // its process does not run
	stuck bool // its process stands still
	cut   bool // the log has it cut off
}

func newSite(w *World, name string, ring *keyring.Ring) *site {
	s := &site{world: w, name: name, ring: ring, roots: map[string]*sigv4.Signer{}, place: keyengine.Place{Partition: arn.PartitionOf(name), Region: name}}
	s.verifier = &sigv4.Verifier{Credentials: sigv4.Development(s.place.Partition), Now: w.wall, Regions: func(region string) bool { return region == name }}
	var machines []eventlog.StateMachine
	for i := range w.options.Nodes {
		n := &node{site: s, place: i, name: fmt.Sprintf("%s/%d", name, i+1)}
		n.store = &store{domain: region.Domain{Place: s.place}, changed: func(keys [][]byte, seq uint64, record *eventlog.Record) {
			if n.still.Region != nil {
				n.still.Changed(keys, nil, record.At, false)
			}
			if logged := w.options.Logged; logged != nil && seq > s.told {
				s.told = seq
				logged(name, seq, record)
			}
		}}
		s.nodes = append(s.nodes, n)
		machines = append(machines, n.store)
	}
	s.group = memlog.New(machines...)
	for _, n := range s.nodes {
		n.boot()
	}
	return s
}

// boot gives a node a new process, with nothing left in memory.
func (n *node) boot() {
	s := n.site
	var others []string
	for _, other := range s.nodes {
		if other != n {
			others = append(others, fmt.Sprintf("n%d", other.place+1))
		}
	}
	record := n.recorder()
	n.still = region.NewStill(region.Config{
		Place: s.place, Regions: s.world.Regions(), Node: n.name, Nodes: len(s.nodes), OtherNodes: others,
		Store: n.store, Log: s.group.Node(n.place), Ring: s.ring, Peers: peers{n},
		Primitives: builtin.Set(), Generator: s.world.options.Generator, Random: s.world.ids, Wall: s.world.wall, Logger: slog.New(slog.DiscardHandler),
		Record: record, KeyManagers: s.world.keyManager, Replication: &s.world.dial, Able: func(context.Context) (uint32, error) { return keyengine.FeatureLevel, nil },
		NewRelay: func(of replication.Region) region.Relay {
			n.of = of
			return listener{n}
		},
	}, n.awaitLeader)
	n.api = awsjson.New(awsjson.Config{
		Dispatch: n.still.Dispatch, RequestID: s.world.requestID, Node: n.name, Verifier: s.verifier,
		Observe: func(o awsjson.Outcome) {
			if c, ok := o.Undecided(n.still.Now); ok && record != nil {
				record(c)
			}
		},
	})
}

// awaitLeader lets time pass for a call that waits for a leader.
func (n *node) awaitLeader() bool {
	n.site.elect()
	return n.site.leader() != nil && n.reaches(n.site.leader())
}

// reaches says whether a node's message gets to another one, and the answer back.
func (n *node) reaches(other *node) bool {
	return n == other || !n.away() && !other.away() && !n.site.world.cut(n.name, other.name) && !n.site.world.cut(other.name, n.name)
}

// away says whether a node's process does nothing.
func (n *node) away() bool { return n.down || n.stuck }

// leader is the node that leads, nil: none.
func (s *site) leader() *node {
	if i := s.group.Leader(); i >= 0 {
		return s.nodes[i]
	}
	return nil
}

// elect makes the first node leader that reaches a majority, if there is no leader.
func (s *site) elect() {
	if s.leader() != nil {
		return
	}
	for _, n := range s.nodes {
		if n.cut {
			continue
		}
		s.group.Elect(n.place)
		s.relay = nil
		s.follow()
		return
	}
}

// follow moves a new leader's time ahead, if the Region had no leader when the time moved.
func (s *site) follow() {
	if l := s.leader(); l != nil && s.world.offset > 0 {
		_ = l.still.AdvanceClock(context.Background(), s.world.offset) // the same offset again is no error; if the leader is lost, its successor learns the time
	}
}

// obey cuts off the nodes that do not reach a majority, and heals the others.
func (s *site) obey() {
	for _, n := range s.nodes {
		heard := 0
		for _, other := range s.nodes {
			if n.reaches(other) {
				heard++
			}
		}
		switch cut := n.away() || heard*2 <= len(s.nodes); {
		case cut && !n.cut:
			n.cut = true
			s.group.Cut(n.place)
		case !cut && n.cut:
			n.cut = false
			s.group.Heal(n.place)
		}
	}
	s.elect()
}

// due does the work that has fallen due.
func (s *site) due(ctx context.Context) {
	if l := s.leader(); l != nil {
		l.still.Due(ctx)
	}
}

// report brings the uses of keys to the leader.
func (s *site) report(ctx context.Context) {
	for _, n := range s.nodes {
		if !n.away() {
			n.still.Report(ctx)
		}
	}
}

// Act implements world.World.
func (w *World) Act(_ context.Context, act world.Act, targets ...string) error {
	var nodes []*node
	for _, target := range targets {
		found, err := w.nodesOf(target)
		if err != nil {
			return err
		}
		nodes = append(nodes, found...)
	}
	for _, n := range nodes {
		switch act {
		case world.Kill:
			n.down, n.stuck = true, false
		case world.Pause:
			n.stuck = !n.down
		case world.Resume:
			n.stuck = false
		case world.Start:
			if n.down {
				n.boot()
			}
			n.down, n.stuck = false, false
		}
	}
	w.obey()
	return nil
}

// nodesOf are the nodes that a target of an act means.
func (w *World) nodesOf(target string) ([]*node, error) {
	for _, s := range w.regions {
		if target != s.name+"/leader" {
			continue
		}
		if l := s.leader(); l != nil {
			return []*node{l}, nil
		}
		return nil, fmt.Errorf("%s has no leader now", s.name)
	}
	if nodes := w.covered(target); len(nodes) > 0 {
		return nodes, nil
	}
	return nil, fmt.Errorf("there is no Region or node %q", target)
}
