package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"runtime"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/meridian-kms/meridian/eventlog/raftlog"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/primitive/builtin"
	"github.com/meridian-kms/meridian/region"
	"github.com/meridian-kms/meridian/region/audit"
	"github.com/meridian-kms/meridian/region/forward"
	"github.com/meridian-kms/meridian/region/httpserver"
	"github.com/meridian-kms/meridian/region/keystore"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/node/metrics"
	"github.com/meridian-kms/meridian/region/sessions"
	"github.com/meridian-kms/meridian/region/throttle"
	"github.com/meridian-kms/meridian/region/trust"
	"github.com/meridian-kms/meridian/replication"
	"github.com/meridian-kms/meridian/replication/natsbus"
)

// closeTimeout bounds the orderly part of Close: moving leadership, ending running requests.
const closeTimeout = 2 * time.Second

// Node is a running node.
type Node struct {
	config  Config
	started time.Time

	store  *keystore.Store
	port   *forward.Port
	peers  *forward.Client
	log    *raftlog.Log
	bus    *natsbus.Bus // between Regions
	region *region.Region
	keys   *sessions.Keeper
	audit  *audit.Log
	// telling is a record after which none tells audit anything, as far as this node has applied them.
	telling atomic.Uint64
	relay   *replication.Relay
	// visitors is the server by which other Regions come in.
	visitors *natsbus.Server
	// metrics say how all of these fare.
	metrics *metrics.Node
	// limiter enforces request quotas; nil: there are none.
	limiter *throttle.Limiter
	turns   *httpserver.FairQueue         // of callers' requests, however they come
	behind  atomic.Pointer[region.Region] // the same, for the store's callback, which is older

	layout    atomic.Pointer[layout.Cluster] // as this node uses it
	rereading chan struct{}                  // holds one; no mutex, which would stop virtual time while the bus waits
	members   *members
	histories *histories
	joining   atomic.Bool   // this node's folder does not say yet that it is a member
	gates     []*trust.Gate // by which other processes come in

	servers []*httpserver.Server
	undo    []func() // what Close does, last first
}

// Start starts a node. Whatever it started before an error is stopped again; the listeners of c are
// closed in any case.
func Start(c Config) (*Node, error) {
	n := &Node{config: c, rereading: make(chan struct{}, 1), started: c.Wall(), turns: httpserver.NewFairQueue(max(2, runtime.GOMAXPROCS(0)))}
	n.layout.Store(&n.config.Cluster)
	n.metrics = metrics.New(metrics.Identity{Region: c.Region.Name, Node: c.Node.Name, Version: c.Version})
	if c.Throttle != nil {
		n.limiter = throttle.New(c.Throttle, len(c.Region.Nodes), time.Now)
	}
	for _, l := range []net.Listener{c.KMS, c.Internal, c.Admin} {
		if l != nil {
			n.later(func() { l.Close() })
		}
	}
	for _, step := range []func() error{n.openStore, n.openPort, n.openLog, c.Safe.Sweep, n.sweep, n.openMembers, n.openBus, n.openIdentity, n.openAudit, n.openRegion, n.openHistory, n.openLayout, n.followLogs, n.serve} {
		if err := step(); err != nil {
			n.unwind()
			return nil, fmt.Errorf("start node %s: %w", c.Node.Name, err)
		}
	}
	return n, nil
}

func (n *Node) later(f func()) { n.undo = append(n.undo, f) }

func (n *Node) unwind() {
	for i := len(n.undo) - 1; i >= 0; i-- {
		n.undo[i]()
	}
	n.undo = nil
}

// Close ends the node: leadership moves away, requests that run are given time, files are closed.
func (n *Node) Close() {
	ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
	defer cancel()
	n.store.Hurry()
	if led := n.log.Leadership(); led.Leader {
		if err := n.log.Transfer(ctx); err == nil {
			n.region.AwaitLease(ctx, led.Term)
		} else {
			n.config.Logger.Info("leadership could not be moved away", "err", err)
		}
	}
	for _, s := range n.servers {
		if s.Shutdown(ctx) != nil {
			s.Close()
		}
	}
	n.unwind()
}

func (n *Node) place() keyengine.Place {
	name := n.config.Region.Name
	return keyengine.Place{Partition: arn.PartitionOf(name), Region: name}
}

// openStore opens the applied state.
func (n *Node) openStore() (err error) {
	c := &n.config
	disk, dir := c.Machine.state(c.Dir)
	n.store, err = keystore.Open(keystore.Config{
		FS: disk, Dir: dir, ClusterID: c.Cluster.ID, Region: c.Region.Name,
		Domain: telling{region.Domain{Place: n.place()}, &n.telling}, Fatal: c.Fatal, Logger: c.Logger,
		OnApply: func(change keystore.Change) {
			if change.All {
				n.telling.Store(change.Seq)
			}
			if r := n.behind.Load(); r != nil {
				r.Changed(change.Keys, change.Erased, change.At, change.All)
			}
		},
	})
	if err != nil {
		return c.unusable(fmt.Errorf("%s: %w", c.Dir.State(), err))
	}
	n.telling.Store(n.store.Applied().Seq) // events of earlier records are recorded already
	n.later(func() {
		if err := n.store.Close(); err != nil {
			c.Logger.Warn("store not closed in order", "err", err)
		}
	})
	return nil
}

// openPort opens the internal port.
func (n *Node) openPort() error {
	c := &n.config
	self := forward.Hello{Cluster: c.Cluster.ID, Region: c.Region.Name, Node: c.Node.Name}
	n.port = forward.Listen(c.Internal, self, n.gate(trust.Node, trust.Front, trust.Operator), n.dialer(c.Faults.CallDialer(c.Machine.Network.DialContext)), c.Logger)
	n.peers = forward.NewClient(n.port)
	n.later(func() { n.peers.Close(); n.port.Close() })
	return nil
}

// raftStream carries Raft over the internal port.
type raftStream struct {
	net.Listener
	port *forward.Port
	addr internalAddr
}

// Addr is what the leader tells its followers of itself: where they reach it, not what it listens on.
func (s raftStream) Addr() net.Addr { return s.addr }

// internalAddr is the internal address of a node, which may be a name.
type internalAddr string

// Network implements net.Addr.
func (internalAddr) Network() string { return "tcp" }

// String implements net.Addr.
func (a internalAddr) String() string { return string(a) }

// Dial implements raft.StreamLayer.
func (s raftStream) Dial(addr raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	return s.port.DialRaft(ctx, string(addr))
}

// where says where a node of the Region is, by its id: `up --port` moves them.
func (n *Node) where(id string) string {
	region, _ := n.layout.Load().Region(n.config.Region.Name)
	for _, other := range region.Nodes {
		if other.ID == id {
			return other.Internal
		}
	}
	return ""
}

// openLog joins the Region's Raft group.
func (n *Node) openLog() (err error) {
	c := &n.config
	transport := raftlog.NewTransport(raftStream{n.port.Raft(), n.port, internalAddr(c.Node.Internal)}, n.where, c.Logger)
	var bootstrap []raftlog.Member
	if !c.Region.Bootstrapped {
		for _, other := range c.Region.Nodes {
			bootstrap = append(bootstrap, raftlog.Member{ID: other.ID, Addr: other.Internal, Voter: !other.ReadReplica})
		}
	}
	n.log, err = raftlog.Open(raftlog.Config{
		Dir: c.Dir.Raft(), ID: c.Node.ID, Addr: c.Node.Internal, Transport: transport, StateMachine: n.store, Where: n.where,
		Bootstrap: bootstrap, Join: c.Joining, Logger: c.Logger, Fatal: c.Fatal,
		NoSync: c.Cluster.Ephemeral, Timeouts: c.Timeouts, Snapshots: c.Snapshots, Wrote: n.metrics.Wrote, OnWrite: c.Machine.OnWrite,
	})
	if err != nil {
		transport.Close()
	}
	switch {
	case errors.Is(err, raftlog.ErrLostDisk):
		return c.unusable(fmt.Errorf("%s: %w: this node lost its disk and must not come back under its old id, for it forgot its votes", c.Dir.Raft(), err))
	case err != nil:
		return c.unusable(fmt.Errorf("%s: %w: do not repair it", c.Dir.Raft(), err))
	}
	n.later(func() {
		if err := n.log.Close(); err != nil {
			c.Logger.Warn("log not closed in order", "err", err)
		}
		transport.CloseStreams() // it keeps those that wait for use, and a node that elected itself has one to itself, which holds all of it
	})
	return nil
}

// openRegion starts this node's part of the Region.
func (n *Node) openRegion() error {
	c := &n.config
	var regions []string
	around := neighbours(&c.Region, c.Node.Name)
	var peers []replication.Peer
	for _, r := range c.Cluster.Regions {
		regions = append(regions, r.Name)
		peers = append(peers, replication.Peer{Region: r.Name, SigningKey: r.SigningKey})
	}
	primitives := builtin.Set()
	if c.Generator == nil {
		keys := newGenerator(primitives, c.Random)
		n.later(keys.Close)
		c.Generator = keys
	}
	n.histories = &histories{node: n, asked: map[string]audit.Head{}, savedAt: map[string]time.Time{}}
	n.region = region.New(region.Config{
		Place: n.place(), Regions: regions, Node: c.Node.Name, Nodes: around.Voters, OtherNodes: around.Others,
		LeastLife: c.Region.Life, Store: keystore.Reads{Store: n.store}, Log: n.log, Ring: c.Ring, SaveRing: func() error { return c.Safe.Save(c.Ring, c.Random) }, Peers: n.peers, Leases: n.leases(),
		Primitives: primitives, Generator: c.Generator, Random: c.Random, Wall: c.Wall, RegionTime: c.RegionTime, DrawID: c.DrawID, Consistency: c.Consistency, HashEvery: c.HashEvery,
		Attestation: c.Attestation, KeyManagers: c.KeyManagers, Directory: n.keys.Directory, Replication: c.Replication, Able: n.members.able, Opening: n.members.opening,
		Soft: c.Cluster.Authorization == "soft", Explain: c.Cluster.Explain, Choosable: c.Cluster.DropIn, GrantDelay: c.Cluster.GrantDelay(),
		NewRelay: func(of replication.Region) region.Relay {
			return n.newRelay(replication.Config{
				Place: n.place(), ClusterID: c.Cluster.ID, Peers: peers, Keys: n.signingKeys, Region: of, Ring: c.Ring, Bus: n.bus, Settings: c.Replication, Head: n.histories.own, Heard: n.histories.heard, Tracer: c.Tracer, Logger: c.Logger,
			})
		},
		Record: func(call audit.Call) { n.audit.Note(call) }, Observe: n.metrics.Decided, Logger: c.Logger,
	})
	n.members.leases = n.region
	n.behind.Store(n.region)
	n.region.Changed(nil, nil, 0, true) // what it has read by now may have changed unnoticed
	n.later(n.region.Close)
	return nil
}

// openIdentity reads the identity file, and follows its changes.
func (n *Node) openIdentity() (err error) {
	c := &n.config
	n.keys, err = sessions.Open(sessions.Config{
		File: c.Identity, Partition: n.place().Partition, Seal: c.Sessions, Random: c.Random,
		Cluster: &c.Cluster, Logger: c.Logger,
	})
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(context.Background())
	watched := make(chan struct{})
	go func() {
		defer close(watched)
		n.keys.Watch(ctx)
	}()
	n.later(func() { cancel(); <-watched })
	return nil
}

// ready reports whether this node answers for its Region: it has caught up once, knows a leader and has
// heard it lately.
func (n *Node) ready() bool { return n.unready() == "" }

// unready says why this node does not answer for its Region; empty: it does.
func (n *Node) unready() string {
	l := n.log.Leadership()
	switch {
	case n.joining.Load():
		return "does not know yet that it is a member of its Region"
	case !n.region.Ready():
		return "has not caught up with its Region's leader yet"
	case !n.region.Fresh():
		return "has not heard its Region's leader lately: cut off, or its Region has no majority"
	case !l.Leader && l.Addr == "":
		return "knows no leader of its Region"
	}
	return ""
}

// logServer answers for an HTTP server that ended on its own.
func logServer(log *slog.Logger, what string, err error) {
	if !errors.Is(err, http.ErrServerClosed) {
		log.Error(what+" ended", "err", err)
	}
}
