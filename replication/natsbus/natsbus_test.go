package natsbus_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"
	"go.uber.org/goleak"

	"github.com/meridian-kms/meridian/region/peer/network"
	"github.com/meridian-kms/meridian/region/peer/network/memnet"
	"github.com/meridian-kms/meridian/replication"
	"github.com/meridian-kms/meridian/replication/bustest"
	"github.com/meridian-kms/meridian/replication/natsbus"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const (
	east = "us-east-1"
	west = "eu-west-1"
)

// region is a test Region with one server and one bus per node.
type region struct {
	name    string
	key     nkeys.KeyPair
	nkey    string
	servers []*natsbus.Server
	buses   []*natsbus.Bus
}

func newRegion(t *testing.T, name string) *region {
	t.Helper()
	key, err := nkeys.CreateUser()
	if err != nil {
		t.Fatal(err)
	}
	public, err := key.PublicKey()
	if err != nil {
		t.Fatal(err)
	}
	return &region{name: name, key: key, nkey: public}
}

func (r *region) nodes() (nodes []natsbus.Node) {
	for i, s := range r.servers {
		nodes = append(nodes, natsbus.Node{Name: fmt.Sprintf("%s/%d", r.name, i+1), Addr: s.Addr()})
	}
	return nodes
}

// start starts count servers for each Region, and a bus for each server. The optional tune function
// edits each bus's configuration.
func start(t *testing.T, n network.Network, count int, tune func(*natsbus.Config), regions ...*region) {
	t.Helper()
	var users []natsbus.User
	for _, r := range regions {
		users = append(users, natsbus.User{Region: r.name, NKey: r.nkey})
	}
	for _, r := range regions {
		for i := range count {
			c := natsbus.ServerConfig{Node: fmt.Sprintf("%s/%d", r.name, i+1), Region: r.name, Addr: "127.0.0.1:0", Users: users}
			var err error
			if _, ok := n.(*network.TCP); !ok {
				c.Listener, err = n.Listen(c.Addr)
			}
			if err != nil {
				t.Fatal(err)
			}
			s, err := natsbus.StartServer(c)
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(s.Close)
			r.servers = append(r.servers, s)
		}
	}
	for _, r := range regions {
		peers := make(map[string][]natsbus.Node)
		for _, other := range regions {
			if other != r {
				peers[other.name] = other.nodes()
			}
		}
		for _, s := range r.servers {
			c := natsbus.Config{Region: r.name, NKey: r.nkey, Sign: r.key.Sign, Server: s, Peers: peers, Dial: n.DialContext}
			if tune != nil {
				tune(&c)
			}
			b := natsbus.New(c)
			t.Cleanup(b.Close)
			r.buses = append(r.buses, b)
		}
	}
}

// memory returns an in-memory network that works inside a synctest bubble.
func memory() network.Network { return memnet.New().Host() }

func pair(t *testing.T, n network.Network, count int, tune func(*natsbus.Config)) (a, b *region) {
	t.Helper()
	a, b = newRegion(t, east), newRegion(t, west)
	start(t, n, count, tune, a, b)
	return a, b
}

func TestConformance(t *testing.T) {
	bustest.Run(t, func(t *testing.T, a, b string) bustest.Fixture {
		var partitioned atomic.Bool
		ra, rb := newRegion(t, a), newRegion(t, b)
		start(t, memory(), 2, func(c *natsbus.Config) {
			if c.Region == a {
				c.Dial = partitionable(c.Dial, &partitioned)
			}
		}, ra, rb)
		// Use a different node as the leader in each Region.
		return bustest.Fixture{A: ra.buses[0], B: rb.buses[1], Partition: partitioned.Store}
	})
}

// partitionable wraps dial so that new dials and writes to existing connections fail while partitioned is true.
func partitionable(dial func(context.Context, string, string) (net.Conn, error), partitioned *atomic.Bool) func(context.Context, string, string) (net.Conn, error) {
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		if partitioned.Load() {
			return nil, errors.New("cut")
		}
		conn, err := dial(ctx, network, addr)
		return &partitionedConn{Conn: conn, partitioned: partitioned}, err
	}
}

type partitionedConn struct {
	net.Conn
	partitioned *atomic.Bool
}

func (c *partitionedConn) Write(p []byte) (int, error) {
	if c.partitioned.Load() {
		_ = c.Close()
		return 0, errors.New("cut")
	}
	return c.Conn.Write(p)
}

func respondWith(text string) replication.Handler {
	return func(context.Context, string, replication.Kind, []byte) []byte { return []byte(text) }
}

func request(t *testing.T, b *natsbus.Bus, dst string) (string, error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	got, err := b.Request(ctx, dst, replication.KindStatus, []byte("x"))
	return string(got), err
}

func TestFindsTheLeaderAmongNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := pair(t, memory(), 3, nil)
		for i, leader := range []int{2, 0, 1} {
			text := fmt.Sprintf("from node %d", leader+1)
			stop := bustest.Serve(t, b.buses[leader], respondWith(text))
			if got, err := request(t, a.buses[0], west); err != nil || got != text {
				t.Errorf("term %d: %q, %v", i, got, err)
			}
			stop()
		}
		if _, err := request(t, a.buses[0], west); !errors.Is(err, replication.ErrUnreachable) {
			t.Errorf("without a leader: %v", err)
		}
	})
}

func TestSkipsNodesThatAreDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := pair(t, memory(), 3, nil)
		bustest.Serve(t, b.buses[2], respondWith("here"))
		for down := range 2 {
			if got, err := request(t, a.buses[0], west); err != nil || got != "here" {
				t.Fatalf("with %d nodes down: %q, %v", down, got, err)
			}
			b.servers[down].Close()
		}
		if got, err := request(t, a.buses[0], west); err != nil || got != "here" {
			t.Fatalf("with two nodes down: %q, %v", got, err)
		}
	})
}

// TestIncomingRequestResetsBackoff checks that a Region that failed to reach a peer redials
// immediately after receiving a request from that peer.
func TestIncomingRequestResetsBackoff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var down atomic.Bool
		a, b := pair(t, memory(), 1, func(c *natsbus.Config) { c.Dial = partitionable(c.Dial, &down) })
		bustest.Serve(t, a.buses[0], respondWith("east"))
		bustest.Serve(t, b.buses[0], respondWith("west"))
		down.Store(true)
		if got, err := request(t, a.buses[0], west); !errors.Is(err, replication.ErrUnreachable) {
			t.Fatalf("while the peer is unreachable: %q, %v", got, err)
		}
		down.Store(false)
		if got, err := request(t, b.buses[0], east); err != nil || got != "east" {
			t.Fatalf("first request from the peer: %q, %v", got, err)
		}
		if got, err := request(t, a.buses[0], west); err != nil || got != "west" {
			t.Errorf("immediately after the peer's request: %q, %v", got, err)
		}
	})
}

// TestSetNodes checks that requests reach a leader on an added node and stop going to a removed
// one.
func TestPrecheckIgnoresBackoff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var down atomic.Bool
		a, b := pair(t, memory(), 1, func(c *natsbus.Config) { c.Dial = partitionable(c.Dial, &down) })
		request := func() ([]byte, error) {
			return a.buses[0].Request(t.Context(), west, replication.KindPrecheck, []byte("x"))
		}
		down.Store(true)
		if _, err := request(); !errors.Is(err, replication.ErrUnreachable) || errors.Is(err, replication.ErrNotReady) {
			t.Errorf("while the peer is down: %v", err)
		}
		down.Store(false)
		if _, err := request(); !errors.Is(err, replication.ErrUnreachable) || !errors.Is(err, replication.ErrNotReady) {
			t.Errorf("while the peer has no leader: %v", err)
		}
		bustest.Serve(t, b.buses[0], respondWith("west"))
		if got, err := request(); err != nil || string(got) != "west" {
			t.Errorf("once the peer has a leader: %q, %v", got, err)
		}
	})
}

func TestPrecheckPassesSilentNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const leader = west + "/3"
		a, b := pair(t, memory(), 3, func(c *natsbus.Config) {
			c.InjectFault = func(node string) (drop, duplicate bool) { return node != leader, false }
		})
		bustest.Serve(t, b.buses[2], respondWith("west"))
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if got, err := a.buses[0].Request(ctx, west, replication.KindPrecheck, []byte("x")); err != nil || string(got) != "west" {
			t.Errorf("precheck past the silent nodes = %q, %v; want %q", got, err, "west")
		}
	})
}

func TestSetNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := pair(t, memory(), 3, nil)
		all := b.nodes()
		sender := a.buses[0]
		sender.SetNodes(west, all[:1])
		bustest.Serve(t, b.buses[2], respondWith("from the third"))
		if got, err := request(t, sender, west); !errors.Is(err, replication.ErrUnreachable) {
			t.Errorf("before adding the third node: %q, %v", got, err)
		}
		sender.SetNodes(west, all)
		if got, err := request(t, sender, west); err != nil || got != "from the third" {
			t.Errorf("after adding the third node: %q, %v", got, err)
		}
		sender.SetNodes(west, all[:2])
		if got, err := request(t, sender, west); !errors.Is(err, replication.ErrUnreachable) {
			t.Errorf("after removing the third node: %q, %v", got, err)
		}
		sender.SetNodes("ap-southeast-2", all) // an unknown Region is ignored
		if _, err := request(t, sender, "ap-southeast-2"); !errors.Is(err, replication.ErrUnreachable) {
			t.Errorf("a Region that is not in the cluster: %v", err)
		}
	})
}

func TestSilentNodeDoesNotHideTheLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		// The first node accepts connections but never sends anything.
		n := memory()
		silent, err := n.Listen("127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		defer silent.Close()
		a, b := newRegion(t, east), newRegion(t, west)
		start(t, n, 1, func(c *natsbus.Config) {
			if c.Region == east {
				nodes := append([]natsbus.Node{{Name: "eu-west-1/9", Addr: silent.Addr().String()}}, b.nodes()...)
				c.Peers = map[string][]natsbus.Node{west: nodes}
			}
		}, a, b)
		bustest.Serve(t, b.buses[0], respondWith("here"))
		for range 2 {
			if got, err := request(t, a.buses[0], west); err != nil || got != "here" {
				t.Fatalf("response = %q, %v; want the leader's %q", got, err, "here")
			}
		}
	})
}

// TestSlowDialCompletesInBackground checks that a request does not wait for a slow dial, and that a
// later request uses the resulting connection.
func TestSlowDialCompletesInBackground(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var dials atomic.Int32
		a, b := pair(t, memory(), 1, func(c *natsbus.Config) {
			dial := c.Dial
			c.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
				dials.Add(1)
				conn, err := dial(ctx, network, addr)
				return &lateConn{Conn: conn}, err
			}
		})
		bustest.Serve(t, b.buses[0], respondWith("here"))
		got, err := request(t, a.buses[0], west)
		if !errors.Is(err, replication.ErrUnreachable) {
			t.Errorf("while the connection is made: %q, %v", got, err)
		}
		time.Sleep(slowRoundTrip)
		got, err = request(t, a.buses[0], west)
		if err != nil || got != "here" || dials.Load() != 1 {
			t.Errorf("at the end: %q, %v; %d connections were begun, not 1", got, err, dials.Load())
		}
	})
}

// slowRoundTrip is nearly the longest over which a connection can be opened.
const slowRoundTrip = 58 * time.Second

// lateConn delays its first write, the client's CONNECT. The server must neither give up nor send a ping meanwhile.
type lateConn struct {
	net.Conn
	once sync.Once
}

func (c *lateConn) Write(p []byte) (int, error) {
	c.once.Do(func() { time.Sleep(slowRoundTrip) })
	return c.Conn.Write(p)
}

// TestLeaderSearchResumes checks that a request skips the followers that an earlier, cancelled
// request already tried.
func TestLeaderSearchResumes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		var requested []string
		a, b := pair(t, memory(), 3, func(c *natsbus.Config) {
			c.InjectFault = func(node string) (bool, bool) {
				requested = append(requested, node)
				if len(requested) == 2 {
					cancel()
				}
				return false, false
			}
		})
		bustest.Serve(t, b.buses[2], respondWith("here"))
		if got, err := a.buses[0].Request(ctx, west, replication.KindStatus, nil); !errors.Is(err, replication.ErrNoResponse) {
			t.Errorf("given up at the second node: %q, %v", got, err)
		}
		if got, err := request(t, a.buses[0], west); err != nil || got != "here" {
			t.Errorf("response to the next request = %q, %v; want the leader's %q", got, err, "here")
		}
		if want := []string{"eu-west-1/1", "eu-west-1/2", "eu-west-1/2", "eu-west-1/3"}; !slices.Equal(requested, want) {
			t.Errorf("asked %v, not %v", requested, want)
		}
	})
}

func TestFateDropsAndDuplicates(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var drop, duplicate atomic.Bool
		var nodes sync.Map
		a, b := pair(t, memory(), 1, func(c *natsbus.Config) {
			c.InjectFault = func(node string) (bool, bool) {
				nodes.Store(node, true)
				return drop.Load(), duplicate.Load()
			}
		})
		arrived := make(chan struct{}, 10)
		bustest.Serve(t, b.buses[0], func(context.Context, string, replication.Kind, []byte) []byte {
			arrived <- struct{}{}
			return []byte("ok")
		})

		duplicate.Store(true)
		if got, err := request(t, a.buses[0], west); err != nil || got != "ok" {
			t.Fatalf("duplicated: %q, %v", got, err)
		}
		<-arrived
		<-arrived
		duplicate.Store(false)
		drop.Store(true)
		ctx, cancel := context.WithTimeout(context.Background(), 50*time.Millisecond)
		defer cancel()
		if _, err := a.buses[0].Request(ctx, west, replication.KindStatus, []byte("x")); !errors.Is(err, replication.ErrNoResponse) {
			t.Errorf("dropped: %v", err)
		}
		if len(arrived) != 0 {
			t.Error("a dropped message arrived")
		}
		if _, ok := nodes.Load("eu-west-1/1"); !ok {
			t.Error("Fate was not called with the node's name")
		}
	})
}

func TestUnknownKeysAreRejected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := memory()
		a, b := pair(t, n, 1, nil)
		impostor := newRegion(t, east) // a valid Region name with an unknown key
		own := natsbus.New(natsbus.Config{Region: east, NKey: impostor.nkey, Sign: impostor.key.Sign, Peers: map[string][]natsbus.Node{west: b.nodes()}, Dial: n.DialContext})
		defer own.Close()
		bustest.Serve(t, b.buses[0], respondWith("secret"))
		if got, err := request(t, own, west); !errors.Is(err, replication.ErrUnreachable) {
			t.Errorf("another key: %q, %v", got, err)
		}
		forger := natsbus.New(natsbus.Config{Region: east, NKey: a.nkey, Sign: impostor.key.Sign, Peers: map[string][]natsbus.Node{west: b.nodes()}, Dial: n.DialContext})
		defer forger.Close()
		if got, err := request(t, forger, west); !errors.Is(err, replication.ErrUnreachable) {
			t.Errorf("a signature by another key: %q, %v", got, err)
		}
	})
}

// TestPermissions connects as a peer Region and checks that it cannot use other Regions' subjects.
func TestPermissions(t *testing.T) {
	a, b := pair(t, new(network.TCP), 1, nil)
	violations := make(chan error, 10)
	closed := make(chan struct{})
	conn, err := nats.Connect("nats://"+b.servers[0].Addr(), nats.Nkey(a.nkey, a.key.Sign), nats.NoReconnect(),
		nats.ErrorHandler(func(_ *nats.Conn, _ *nats.Subscription, err error) { violations <- err }),
		nats.ClosedHandler(func(*nats.Conn) { close(closed) }))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { conn.Close(); <-closed }()
	for _, subject := range []string{">", "mr.v1.>", "mr.v1.eu-west-1.rec.*", "_INBOX.eu-west-1.>", "_INBOX.>"} {
		if _, err := conn.SubscribeSync(subject); err != nil {
			t.Fatal(err)
		}
		if err := <-violations; !strings.Contains(strings.ToLower(err.Error()), "permissions violation for subscription") {
			t.Errorf("subscribe %s: %v", subject, err)
		}
	}
	for _, subject := range []string{"mr.v1.eu-west-1.rec.eu-west-1", "mr.v1.eu-west-1.rec.ap-southeast-2", "_INBOX.eu-west-1.1", "anything"} {
		if err := conn.Publish(subject, nil); err != nil {
			t.Fatal(err)
		}
		if err := <-violations; !strings.Contains(strings.ToLower(err.Error()), "permissions violation for publish") {
			t.Errorf("publish %s: %v", subject, err)
		}
	}
}

func TestLocalUserIsInProcessOnly(t *testing.T) {
	a, _ := pair(t, new(network.TCP), 1, nil)
	for _, password := range []string{"", "leader", "x"} {
		if conn, err := nats.Connect("nats://"+a.servers[0].Addr(), nats.UserInfo("leader", password)); err == nil {
			conn.Close()
			t.Errorf("password %q logs in over the network", password)
		}
	}
	if conn, err := nats.Connect("nats://" + a.servers[0].Addr()); err == nil {
		conn.Close()
		t.Error("a client logged in over the network")
	}
}

func TestPortTaken(t *testing.T) {
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	r := newRegion(t, east)
	_, err = natsbus.StartServer(natsbus.ServerConfig{
		Node: "us-east-1/1", Region: east, Addr: taken.Addr().String(), Users: []natsbus.User{{Region: east, NKey: r.nkey}},
	})
	if err == nil || !strings.Contains(err.Error(), taken.Addr().String()) || !strings.Contains(err.Error(), "in use") {
		t.Errorf("error %v does not say which port is taken", err)
	}
}

func TestServerSurvivesGarbage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := memory()
		a, b := pair(t, n, 1, nil)
		bustest.Serve(t, b.buses[0], respondWith("here"))
		for _, garbage := range []string{"", "GET / HTTP/1.1\r\n\r\n", strings.Repeat("A", 1<<16), "CONNECT {\r\n", "PUB mr.v1.eu-west-1.rec.us-east-1 3\r\nabc\r\n"} {
			conn, err := n.DialContext(t.Context(), "tcp", b.servers[0].Addr())
			if err != nil {
				t.Fatal(err)
			}
			_, _ = conn.Write([]byte(garbage))
			_ = conn.Close()
		}
		if got, err := request(t, a.buses[0], west); err != nil || got != "here" {
			t.Errorf("response after the garbage = %q, %v; want %q", got, err, "here")
		}
	})
}

// TestSetUsersDuringStartup reloads the configuration while the node's in-process connection may
// still be authenticating. A reload closes such connections, and serving must still work.
func TestSetUsersDuringStartup(t *testing.T) {
	for yields := range 200 {
		synctest.Test(t, func(t *testing.T) {
			a := newRegion(t, east)
			start(t, memory(), 1, nil, a)
			for range yields % 20 {
				runtime.Gosched()
			}
			if err := a.servers[0].SetUsers(nil); err != nil {
				t.Fatal(err)
			}
			bustest.Serve(t, a.buses[0], respondWith("here"))
		})
	}
}
