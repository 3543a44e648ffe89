// Package nodetest runs real nodes in the process of a test.
//
// In a testing/synctest bubble they meet over a network in memory, and the time is virtual: it moves on when everybody waits, so hours of an
// outage take moments, and how busy the machine is changes nothing. Nodes can be killed there, at any write, and lose their power.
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
// A goroutine that waits for a mutex stops the time of a bubble, so none may sleep while it holds one that others want. Real sockets,
// pipes and processes stop the time, too: a test uses the cluster's Network and HTTP. A goroutine that a closed node leaves behind fails the test.
//
// Outside of a bubble the nodes have real sockets and real time.
package nodetest

import (
	"bytes"
	crand "crypto/rand"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"runtime"
	"runtime/debug"
	"slices"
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
	"github.com/meridian-kms/meridian/region/control"
	"github.com/meridian-kms/meridian/region/fault"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/network"
	"github.com/meridian-kms/meridian/region/network/memnet"
	"github.com/meridian-kms/meridian/region/node"
	"github.com/meridian-kms/meridian/region/trust"
	"github.com/meridian-kms/meridian/replication/relay"
)

// Cluster is a cluster under test.
type Cluster struct {
	T     testing.TB
	Dir   layout.Dir
	File  layout.Cluster
	Nodes map[string]*node.Node // the running ones, by name

	Network network.Network         // that callers and commands use
	HTTP    *http.Client            // over Network
	Caller  aws.CredentialsProvider // of Client; one who may do everything
	// Failed, if set, is told of a node that stopped because it cannot trust or write its files. Else the test panics.
	Failed func(name string, err error)

	*Machines // nil: this is outside of a bubble

	change func(*node.Config)
	keys   rsatest.Generator
	held   map[string][]net.Listener // ports of nodes that have not been started, by name; outside of a bubble
	ends   *sync.WaitGroup           // of nodes that were killed
}

// New makes a cluster and starts its nodes. They end with the test.
func New(t testing.TB, nodes int, regions ...string) *Cluster {
	t.Helper()
	return NewWith(t, func(*node.Config) {}, nodes, regions...)
}

// NewWith is New with nodes whose configuration is changed before each start.
func NewWith(t testing.TB, change func(*node.Config), nodes int, regions ...string) *Cluster {
	t.Helper()
	return newCluster(t, false, change, nodes, regions...)
}

// NewCrashable is NewWith in a bubble, with nodes that CutPower can end: their states are in memory.
func NewCrashable(t testing.TB, change func(*node.Config), nodes int, regions ...string) *Cluster {
	t.Helper()
	return newCluster(t, true, change, nodes, regions...)
}

// inBubble says whether this is a bubble, whose time begins in the year 2000.
func inBubble() bool { return time.Now().Year() < 2020 }

// hosts has the tests that Host has prepared.
var hosts sync.Map

// Host prepares a test in a bubble for clusters. Call it before a cluster starts.
func Host(t testing.TB) {
	if _, second := hosts.LoadOrStore(t, true); second {
		return
	}
	debug.SetGCPercent(400) // a cluster is small and makes much garbage
	t.Cleanup(func() {
		hosts.Delete(t)
		// A bubble waits for the rest of its clusters, and its time stands still after the test. Connections still wait for use or for
		// a machine without power, and Raft for its time-outs. Once is enough, when all have ended: minutes of a running one take seconds.
		time.Sleep(memnet.Unreachable + 30*time.Second)
	})
}

func newCluster(t testing.TB, crashable bool, change func(*node.Config), nodes int, regions ...string) *Cluster {
	t.Helper()
	c := &Cluster{
		T: t, Dir: layout.Dir(Folder(t)), Nodes: map[string]*node.Node{}, Network: new(network.TCP), HTTP: http.DefaultClient,
		Caller: credentials.NewStaticCredentialsProvider("test", "test", ""), change: change, held: map[string][]net.Listener{}, ends: new(sync.WaitGroup),
	}
	if inBubble() {
		Host(t)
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
			c.ends.Go(n.Close)
		}
		c.ends.Wait()
	})
	return c
}

// Folder is one for the test, in memory where there is such a place: nodes wait for their disks all the time.
func Folder(t testing.TB) string {
	dir, err := os.MkdirTemp("/dev/shm", "nodetest-")
	if err != nil {
		return t.TempDir()
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	return dir
}

// region makes the folders of a Region's nodes.
func (c *Cluster) region(name string, i, nodes int) layout.Region {
	ring, err := keyring.New(c.File.ID, name, crand.Reader)
	c.must(err)
	public := ring.Public()
	r := layout.Region{Name: name, Port: layout.RegionPort(c.File.Port, i), SigningKey: public.Signing, NKey: public.NKey}
	for n := 1; n <= nodes; n++ {
		node := layout.Node{Name: layout.NodeName(name, n), ID: uuid.NewString()}
		for j, addr := range []*string{&node.KMS, &node.Internal, &node.NATS} {
			if c.Machines != nil {
				*addr = fmt.Sprintf("127.0.0.1:%d", 10_000+i*100+n*10+j)
				continue
			}
			l := hold(c.T)
			*addr, c.held[node.Name] = l.Addr().String(), append(c.held[node.Name], l)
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

// Start starts the node called name.
func (c *Cluster) Start(name string) {
	c.T.Helper()
	for _, l := range c.held[name] {
		l.Close()
	}
	delete(c.held, name)
	on := new(Machine)
	if c.Machines != nil {
		var err error
		on, err = c.Machines.Start(name)
		c.must(err)
	}
	config, err := node.Load(c.Dir, name, on.Machine, Log(c.T).With("node", name))
	c.must(err)
	if c.Machines == nil { // there is no time to lose
		config.Timeouts = raftlog.Timeouts{Heartbeat: 200 * time.Millisecond, Election: 200 * time.Millisecond, Lease: 100 * time.Millisecond}
	} else {
		config.Generator = &c.keys
	}
	config.HashEvery = 8 // often enough for short tests
	config.Fatal = func(err error) {
		switch {
		case c.Machines != nil && on.Ended():
		case c.Failed == nil:
			panic(fmt.Sprintf("node %s: %v", name, err))
		default:
			on.Crash()
			c.Failed(name, err)
			runtime.Goexit() // its process would do nothing more, either
		}
	}
	c.change(&config)
	n, err := node.Start(config)
	c.must(err)
	c.Nodes[name] = n
}

// Stop stops the node called name in order.
func (c *Cluster) Stop(name string) {
	c.Nodes[name].Close()
	delete(c.Nodes, name)
}

// Kill ends a node as SIGKILL does. Start brings it back with all that it had written.
func (c *Cluster) Kill(name string) {
	c.T.Helper()
	c.must(c.Machines.Kill(name))
	c.killed(name)
}

// CutPower ends a node as a power loss does, after which so many percent of what it had not synced is there.
func (c *Cluster) CutPower(name string, kept int, r *rand.Rand) {
	c.T.Helper()
	c.must(c.Machines.CutPower(name, kept, r))
	c.killed(name)
}

func (c *Cluster) killed(name string) {
	c.ends.Go(c.Nodes[name].Close)
	delete(c.Nodes, name)
}

// Ready waits until every running node answers for its Region.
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

// Config is the SDK's, for a caller of one node.
func (c *Cluster) Config(name string, caller aws.CredentialsProvider) aws.Config {
	n, ok := c.File.Node(name)
	if !ok {
		c.T.Fatalf("no node %s", name)
	}
	return aws.Config{HTTPClient: c.HTTP, Region: layout.RegionOf(name), BaseEndpoint: aws.String("http://" + n.KMS), Credentials: caller}
}

// Client returns an SDK client of one node.
func (c *Cluster) Client(name string) *kms.Client {
	return kms.NewFromConfig(c.Config(name, c.Caller))
}

// Connect returns an operator's client of one node.
func (c *Cluster) Connect(name string) (*control.Client, error) {
	return control.Connect(c.Network, c.Dir, name)
}

// Faults puts faults between nodes in force, in place of those before.
func (c *Cluster) Faults(rules ...fault.Rule) {
	c.T.Helper()
	for name := range c.Nodes {
		admin, err := c.Connect(name)
		c.must(err)
		_, err = admin.SetFaults(c.T.Context(), fault.Table{Format: fault.Format, Version: uint64(time.Now().UnixNano()), Rules: rules})
		c.must(err)
	}
}

// Leader returns the name of the node that leads a Region; empty: none does.
func (c *Cluster) Leader(region string) string {
	for name, n := range c.Nodes {
		if s := n.Status(); s.Region == region && s.Role == control.Leader {
			return name
		}
	}
	return ""
}

// Leveled waits until every Region has the newest feature level, as it has soon after its nodes run the same program, and
// knows that the others do, and they answer it.
func (c *Cluster) Leveled() {
	c.T.Helper()
	c.Eventually("every Region has the newest feature level and reaches the others", func() bool {
		for name, n := range c.Nodes {
			if n.Status().FeatureLevel < keyengine.FeatureLevel || slices.ContainsFunc(c.lags(name), func(l relay.Lag) bool { return !l.LinkUp || l.FeatureLevel < keyengine.FeatureLevel }) {
				return false
			}
		}
		return true
	})
}

// lags is what a node says of the other Regions if it leads.
func (c *Cluster) lags(name string) []relay.Lag {
	admin, err := c.Connect(name)
	if err != nil {
		return nil
	}
	lags, _ := admin.Lag(c.T.Context())
	return lags
}

// Settled waits until the other Regions have told the Region of a node, its leader, that they know all it has to say: a
// replica that is Enabled is known as such then.
func (c *Cluster) Settled(name string) {
	c.T.Helper()
	c.Eventually("the other Regions know all that "+name+" says", func() bool {
		lags := c.lags(name)
		return len(lags) > 0 && !slices.ContainsFunc(lags, func(l relay.Lag) bool { return l.PendingKeys > 0 })
	})
}

// Eventually waits for a condition, for half a minute. Outside of a bubble it has more patience, for the machine may be busy.
func (c *Cluster) Eventually(what string, ok func() bool) {
	c.T.Helper()
	patience := 30 * time.Second
	if c.Machines == nil {
		patience = 8 * time.Minute
	}
	deadline := time.NewTimer(patience)
	defer deadline.Stop()
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for !ok() {
		select {
		case <-tick.C:
		case <-deadline.C:
			c.T.Fatalf("waited in vain until %s", what)
		}
	}
}

func (c *Cluster) must(err error) {
	c.T.Helper()
	if err != nil {
		c.T.Fatal(err)
	}
}

// hold takes a free port, and keeps it from others until the node is started. Outgoing
// connections never get one of these: they come from ports beyond.
func hold(t testing.TB) net.Listener {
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

// Log returns a log that is part of what the test says.
func Log(t testing.TB) *slog.Logger {
	level := slog.LevelWarn
	if testing.Verbose() {
		level = slog.LevelInfo
	}
	return slog.New(slog.NewTextHandler(writer{t}, &slog.HandlerOptions{Level: level}))
}

// writer sends log lines to the test.
type writer struct{ t testing.TB }

func (w writer) Write(b []byte) (int, error) {
	w.t.Log(string(bytes.TrimSuffix(b, []byte("\n"))))
	return len(b), nil
}
