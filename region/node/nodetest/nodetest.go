// Package nodetest runs real nodes inside a test process.
//
// In a testing/synctest bubble, nodes use an in-memory network and virtual time, which advances
// when all goroutines are blocked. An outage of hours therefore takes moments, and results do not
// depend on machine load. A test can kill a node or cut its power at any write.
//
//	synctest.Test(t, func(t *testing.T) {
//		c := nodetest.New(t, 3, "us-east-1")
//		c.Ready()
//		c.Kill("us-east-1/2")
//		time.Sleep(time.Hour)
//		c.Start("us-east-1/2")
//		c.Ready()
//	})
//
// Virtual time does not advance while a goroutine waits for a mutex, so no goroutine may sleep
// while holding a contended one. Real sockets, pipes and processes also stall virtual time; use the
// Cluster's Network and HTTP fields instead. A goroutine leaked by a closed node fails the test.
//
// Outside a bubble, nodes use real sockets and real time.
package nodetest

import (
	"bytes"
	crand "crypto/rand"
	"flag"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/google/uuid"

	"github.com/meridian-kms/meridian/eventlog/raftlog"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/keyring"
	"github.com/meridian-kms/meridian/keyengine/primitive/rsa/rsatest"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/internal/argon2cost"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/node"
	"github.com/meridian-kms/meridian/region/peer/fault"
	"github.com/meridian-kms/meridian/region/peer/network"
	"github.com/meridian-kms/meridian/region/peer/network/memnet"
	"github.com/meridian-kms/meridian/region/peer/trust"
	"github.com/meridian-kms/meridian/replication/relay"
)

// Cluster is a cluster under test.
type Cluster struct {
	T     testing.TB
	Dir   layout.Dir
	File  layout.Cluster
	Nodes map[string]node.Running // running nodes, by name

	Network network.Network         // for KMS and admin clients
	HTTP    *http.Client            // uses Network
	Caller  aws.CredentialsProvider // credentials for Client; full access by default
	// Failed, if set, is called when a node stops on a fatal error. If it is nil, such an error
	// panics.
	Failed func(name string, err error)

	*Machines // nil outside a synctest bubble

	configure func(*node.Config)
	keys      rsatest.Generator
	reserved  map[string][]net.Listener // reserved real ports of nodes not yet started, by node name
	closing   *sync.WaitGroup           // waits for killed nodes to close
}

// New starts a cluster with the given number of nodes per Region. The nodes stop when the test
// ends.
func New(t testing.TB, nodes int, regions ...string) *Cluster {
	t.Helper()
	return NewWith(t, func(*node.Config) {}, nodes, regions...)
}

// NewWith is like [New], but calls configure on a node's Config before each start.
func NewWith(t testing.TB, configure func(*node.Config), nodes int, regions ...string) *Cluster {
	t.Helper()
	return newCluster(t, false, configure, nodes, regions...)
}

// NewCrashable is like [NewWith], but keeps the state stores in memory so that CutPower works. It
// requires a synctest bubble.
func NewCrashable(t testing.TB, configure func(*node.Config), nodes int, regions ...string) *Cluster {
	t.Helper()
	return newCluster(t, true, configure, nodes, regions...)
}

// inBubble reports whether the caller is in a synctest bubble, whose clock starts in the year 2000.
func inBubble() bool { return time.Now().Year() < 2020 }

// prepared is the set of tests for which PrepareBubble has run.
var prepared sync.Map

// PrepareBubble prepares a synctest bubble for running clusters. Call it before starting one; later
// calls do nothing.
func PrepareBubble(t testing.TB) {
	if _, second := prepared.LoadOrStore(t, true); second {
		return
	}
	debug.SetGCPercent(400) // test clusters have small heaps and allocate heavily
	t.Cleanup(func() {
		prepared.Delete(t)
		// Virtual time stops when the test ends, and the bubble then waits for all goroutines.
		// Sleep so that idle connections, dials to powered-off machines and Raft timers expire
		// first. Do this once, after all clusters have stopped, because simulating minutes of a
		// running cluster takes seconds.
		time.Sleep(memnet.ConnectTimeout + 30*time.Second)
	})
}

// CheapPassphrases makes the root key passphrases that this process sets up during the test cheap to
// derive, and so to guess. Otherwise each node spends a large part of a second on Argon2 when it starts.
func CheapPassphrases(t testing.TB) { argon2cost.Lower(t) }

// newCluster starts a cluster with the given number of nodes in each Region, and stops it when the
// test ends. configure adjusts each node's Config. In a synctest bubble the nodes run on simulated
// machines, which support power loss if crashable is set; otherwise they use real TCP ports.
func newCluster(t testing.TB, crashable bool, configure func(*node.Config), nodes int, regions ...string) *Cluster {
	t.Helper()
	c := &Cluster{
		T:         t,
		Dir:       layout.Dir(TempDir(t)),
		Nodes:     map[string]node.Running{},
		Network:   new(network.TCP),
		HTTP:      http.DefaultClient,
		Caller:    credentials.NewStaticCredentialsProvider("test", "test", ""),
		configure: configure,
		reserved:  map[string][]net.Listener{},
		closing:   new(sync.WaitGroup),
	}
	if inBubble() {
		PrepareBubble(t)
		c.Machines = NewMachines(c.Dir, crashable)
		c.Network = c.Net.Host()
		c.HTTP = &http.Client{Transport: network.HTTP(c.Network)}
		t.Cleanup(c.HTTP.CloseIdleConnections)
	}

	c.File = layout.Cluster{Format: layout.Format, ID: uuid.NewString(), Host: "127.0.0.1", Port: 4566}
	var err error
	c.File.Authority, err = trust.Create(c.Dir.AuthorityKey())
	c.must(err)
	for i, name := range regions {
		c.File.Regions = append(c.File.Regions, c.region(name, i+1, nodes))
	}
	c.must(layout.WriteCluster(c.Dir, &c.File))

	for _, r := range c.File.Regions {
		for _, n := range r.Nodes {
			c.Start(n.Name)
		}
	}
	t.Cleanup(func() {
		for _, n := range c.Nodes {
			c.closing.Go(n.Close)
		}
		c.closing.Wait()
	})
	return c
}

// TempDir returns a temporary directory for the test, on tmpfs if available, because nodes fsync
// constantly.
func TempDir(t testing.TB) string {
	root := "/dev/shm"
	if strings.HasPrefix(os.TempDir(), root+"/") { // a seeded run needs its own, because its names repeat
		root = os.TempDir()
	}
	dir, err := os.MkdirTemp(root, "nodetest-")
	if err != nil {
		return t.TempDir()
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	return dir
}

// region creates the directories and key rings for a Region's nodes and returns its cluster.json
// entry. regionNumber counts from 1.
func (c *Cluster) region(name string, regionNumber, nodes int) layout.Region {
	ring, err := keyring.New(c.File.ID, name, crand.Reader)
	c.must(err)
	public := ring.Public()
	port := layout.RegionPort(c.File.Port, regionNumber)
	r := layout.Region{Name: name, Port: port, SigningKey: public.Signing, NKey: public.NKey}
	for n := 1; n <= nodes; n++ {
		node := layout.Node{Name: layout.NodeName(name, n), ID: uuid.NewString()}
		for j, addr := range []*string{&node.KMS, &node.Internal, &node.NATS} {
			if c.Machines != nil { // on a simulated network, any unique port will do
				*addr = fmt.Sprintf("127.0.0.1:%d", 10_000+regionNumber*100+n*10+j)
				continue
			}
			l := reservePort(c.T) // held until the node starts
			*addr = l.Addr().String()
			c.reserved[node.Name] = append(c.reserved[node.Name], l)
		}
		dir := c.Dir.Node(node.Name)
		c.must(os.MkdirAll(string(dir), 0o700))
		c.must(dir.Ring().Create(ring, crand.Reader))
		c.must(layout.WriteNode(dir, layout.NodeFile{
			Format: layout.Format, ClusterID: c.File.ID, Region: name, Name: node.Name, ID: node.ID,
		}))
		r.Nodes = append(r.Nodes, node)
	}
	return r
}

// Start starts or restarts the named node. A fatal error in the node crashes its machine and is
// reported to c.Failed, or panics if that is nil.
func (c *Cluster) Start(name string) {
	c.T.Helper()
	for _, l := range c.reserved[name] { // free the ports for the node to bind
		l.Close()
	}
	delete(c.reserved, name)
	machine := new(Machine) // the zero value uses the real network and disk
	if c.Machines != nil {  // the nodes run on simulated machines
		var err error
		machine, err = c.Machines.Start(name)
		c.must(err)
	}
	config, err := node.Load(c.Dir, name, machine.Machine, Log(c.T).With("node", name))
	c.must(err)
	if c.Machines == nil { // real time: shorten elections
		const election = 200 * time.Millisecond
		config.Timeouts = raftlog.Timeouts{Heartbeat: election, Election: election, Lease: election / 2}
	} else {
		config.Generator = &c.keys // uses pregenerated RSA keys, because generating them is slow
	}
	config.HashEvery = 8 // log records between checks of the state digest; few, so that short tests have some
	config.Fatal = func(err error) {
		switch {
		case c.Machines != nil && machine.Ended(): // ignore errors from a killed node's remaining goroutines
		case c.Failed == nil:
			panic(fmt.Sprintf("node %s: %v", name, err))
		default:
			machine.Crash()
			c.Failed(name, err)
			runtime.Goexit() // stands in for os.Exit
		}
	}
	c.configure(&config)
	n, err := node.Start(config)
	c.must(err)
	c.Nodes[name] = n
}

// Stop shuts the named node down gracefully.
func (c *Cluster) Stop(name string) {
	c.Nodes[name].Close()
	delete(c.Nodes, name)
}

// Kill simulates SIGKILL on a node. All of its writes survive for the next Start.
func (c *Cluster) Kill(name string) {
	c.T.Helper()
	c.must(c.Machines.Kill(name))
	c.killed(name)
}

// CutPower simulates a power loss on a node. kept is the percentage of its state store's unsynced
// blocks that survive.
func (c *Cluster) CutPower(name string, kept int, r *rand.Rand) {
	c.T.Helper()
	c.must(c.Machines.CutPower(name, kept, r))
	c.killed(name)
}

func (c *Cluster) killed(name string) {
	c.closing.Go(c.Nodes[name].Close)
	delete(c.Nodes, name)
}

// Ready waits until every running node reports that it is ready.
func (c *Cluster) Ready() {
	c.T.Helper()
	c.Eventually("every node is ready", func() bool {
		for _, n := range c.Nodes {
			if !n.Status().Ready {
				return false
			}
		}
		return true
	})
}

// Config returns an AWS SDK configuration for the named node with the given credentials.
func (c *Cluster) Config(name string, caller aws.CredentialsProvider) aws.Config {
	n, ok := c.File.Node(name)
	if !ok {
		c.T.Fatalf("no node %s", name)
	}
	endpoint := "http://" + n.KMS
	return aws.Config{HTTPClient: c.HTTP, Region: layout.RegionOf(name), BaseEndpoint: &endpoint, Credentials: caller}
}

// Client returns a KMS client for the named node.
func (c *Cluster) Client(name string) *kms.Client {
	return kms.NewFromConfig(c.Config(name, c.Caller))
}

// Connect returns an admin API client for the named node.
func (c *Cluster) Connect(name string) (*adminapi.Client, error) {
	return adminapi.Connect(c.Network, c.Dir, name)
}

// Faults replaces the injected network faults on all running nodes. With no rules, it heals all
// faults.
func (c *Cluster) Faults(rules ...fault.Rule) {
	c.T.Helper()
	for name := range c.Nodes {
		admin, err := c.Connect(name)
		c.must(err)
		table := fault.Table{Format: fault.Format, Version: uint64(time.Now().UnixNano()), Rules: rules}
		_, err = admin.SetFaults(c.T.Context(), table)
		c.must(err)
	}
}

// Leader returns the name of a Region's Raft leader, or "" if there is none.
func (c *Cluster) Leader(region string) string {
	for name, n := range c.Nodes {
		if s := n.Status(); s.Region == region && s.Role == adminapi.Leader {
			return name
		}
	}
	return ""
}

// AwaitFeatureLevel waits until every Region has reached the newest feature level, is connected to
// the other Regions, and knows that they have reached it too.
func (c *Cluster) AwaitFeatureLevel() {
	c.T.Helper()
	c.Eventually("every Region has the newest feature level and is connected to its peers", func() bool {
		unready := func(l relay.Lag) bool { return !l.LinkUp || l.FeatureLevel < keyengine.FeatureLevel }
		for name, n := range c.Nodes {
			if n.Status().FeatureLevel < keyengine.FeatureLevel || slices.ContainsFunc(c.lags(name), unready) {
				return false
			}
		}
		return true
	})
}

// lags returns a node's replication status for each peer Region. It is empty unless the node is the
// leader.
func (c *Cluster) lags(name string) []relay.Lag {
	admin, err := c.Connect(name)
	if err != nil {
		return nil
	}
	lags, _ := admin.Lag(c.T.Context())
	return lags
}

// AwaitReplication waits until the named node, which must be its Region's leader, has no pending
// replication to any other Region.
func (c *Cluster) AwaitReplication(name string) {
	c.T.Helper()
	c.Eventually("replication from "+name+" is complete", func() bool {
		lags := c.lags(name)
		return len(lags) > 0 && !slices.ContainsFunc(lags, func(l relay.Lag) bool { return l.PendingKeys > 0 })
	})
}

// Eventually polls ok until it returns true. It fails the test after 30 seconds of virtual time, or
// after 8 minutes of real time to allow for a busy machine.
func (c *Cluster) Eventually(what string, ok func() bool) {
	c.T.Helper()
	timeout := 30 * time.Second
	if c.Machines == nil {
		timeout = 8 * time.Minute
	}
	deadline := time.NewTimer(timeout)
	defer deadline.Stop()
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for !ok() {
		select {
		case <-tick.C:
		case <-deadline.C:
			c.T.Fatalf("timed out waiting until %s", what)
		}
	}
}

func (c *Cluster) must(err error) {
	c.T.Helper()
	if err != nil {
		c.T.Fatal(err)
	}
}

// reservePort listens on a free port to reserve it until the node starts. The port is below the
// ephemeral range, so outgoing connections never take it.
func reservePort(t testing.TB) net.Listener {
	const first, beyond, tries = 10_240, 20_000, 100
	var err error
	for range tries {
		var l net.Listener
		if l, err = net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", first+rand.IntN(beyond-first))); err == nil {
			t.Cleanup(func() { l.Close() })
			return l
		}
	}
	t.Fatalf("no free port: %v", err)
	return nil
}

// Log returns a logger that writes warnings and errors to t.Log, and also info messages with -v.
// The flag -json alone adds no messages.
func Log(t testing.TB) *slog.Logger {
	level := slog.LevelWarn
	if verbose := flag.Lookup("test.v"); verbose != nil && verbose.Value.String() == "true" {
		level = slog.LevelInfo
	}
	w := &writer{t: t}
	t.Cleanup(w.close)
	return slog.New(slog.NewTextHandler(w, &slog.HandlerOptions{Level: level}))
}

// writer is an io.Writer that writes to t.Log until it is closed. Raft's transport does not wait
// for its connection handlers, so they can log after the test has ended, when t.Log would panic.
type writer struct {
	t testing.TB

	mu     sync.Mutex
	closed bool
}

func (w *writer) Write(b []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.closed {
		w.t.Log(string(bytes.TrimSuffix(b, []byte("\n"))))
	}
	return len(b), nil
}

func (w *writer) close() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.closed = true
}
