package nodenet

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/peer/network"
	"github.com/meridian-kms/meridian/region/peer/network/memnet"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// greet sends greeting on every connection of l, and then echoes its input.
func greet(t *testing.T, l net.Listener, greeting string) {
	t.Cleanup(func() { l.Close() })
	go func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			go func() {
				defer conn.Close()
				io.WriteString(conn, greeting)
				io.Copy(conn, conn)
			}()
		}
	}()
}

// Greetings that show which way a connection took. They have the same length.
const (
	viaTCP    = "tcp"
	viaMemory = "mem"
)

// tcpPort returns the address of a new TCP server. Tests give such addresses to nodes, so that a
// connection that wrongly leaves memory is noticed.
func tcpPort(t *testing.T) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	greet(t, l, viaTCP)
	return l.Addr().String()
}

// startNode listens on addr as a node does.
func startNode(t *testing.T, s *Server, addr string) net.Listener {
	t.Helper()
	l, err := s.Listen(addr)
	must(t, err)
	greet(t, l, viaMemory)
	return l
}

// connect dials addr, and checks the greeting and that data flows in both directions.
func connect(t *testing.T, n network.Network, addr, want string) net.Conn {
	t.Helper()
	conn, err := n.DialContext(t.Context(), "tcp", addr)
	must(t, err)
	t.Cleanup(func() { conn.Close() })
	_, err = io.WriteString(conn, " echo")
	must(t, err)
	got := make([]byte, len(want+" echo"))
	_, err = io.ReadFull(conn, got)
	must(t, err)
	if string(got) != want+" echo" {
		t.Fatalf("%s sent %q, want %q", addr, got, want+" echo")
	}
	return conn
}

// regionAt returns a Region with one node, whose three ports cycle through addrs.
func regionAt(name string, addrs ...string) layout.Region {
	addrs = slices.Repeat(addrs, 3)
	node := layout.Node{Name: name + "/1", ID: name, KMS: addrs[0], Internal: addrs[1], NATS: addrs[2]}
	return layout.Region{Name: name, Nodes: []layout.Node{node}}
}

func writeCluster(t *testing.T, dir layout.Dir, regions ...layout.Region) {
	t.Helper()
	file := &layout.Cluster{Format: layout.Format, ID: "test", Host: "127.0.0.1", Port: 4566, Regions: regions}
	must(t, layout.WriteCluster(dir, file))
}

func TestNodesThatOtherMachinesNeedAreNotInMemory(t *testing.T) {
	local, remote := layout.Node{Name: "us-east-1/1"}, layout.Node{Name: "us-east-1/2", Remote: true}
	for _, tc := range []struct {
		name        string
		listenPeers string
		nodes       []layout.Node
		want        bool
	}{
		{"one machine", "", []layout.Node{local}, true},
		{"a node on another machine", "", []layout.Node{local, remote}, false},
		{"other machines may join", "10.0.0.1", []layout.Node{local}, false},
	} {
		file := &layout.Cluster{ListenPeers: tc.listenPeers, Regions: []layout.Region{{Nodes: tc.nodes}}}
		if got := Supports(file); got != tc.want {
			t.Errorf("%s: Supports = %t, want %t", tc.name, got, tc.want)
		}
	}
}

func TestInMemory(t *testing.T) {
	for n, want := range map[network.Network]bool{
		NewServer(""): true, NewClient("", net.Dialer{}): true, new(network.TCP): false, nil: false,
	} {
		if got := InMemory(n); got != want {
			t.Errorf("InMemory(%T) = %t, want %t", n, got, want)
		}
	}
}

func TestServerKeepsOnlyNodesInMemory(t *testing.T) {
	dir := layout.Dir(t.TempDir())
	s := NewServer(dir)
	other := tcpPort(t)
	connect(t, s, other, viaTCP) // before cluster.json exists

	ports := []string{tcpPort(t), tcpPort(t), tcpPort(t)}
	east := regionAt("us-east-1", ports...)
	writeCluster(t, dir, east)
	for _, addr := range ports {
		startNode(t, s, addr)
		connect(t, s, addr, viaMemory)
	}
	connect(t, s, other, viaTCP)

	gateway, err := s.Listen("127.0.0.1:0")
	must(t, err)
	if _, ok := gateway.(*net.TCPListener); !ok {
		t.Fatalf("an address that belongs to no node got a %T", gateway)
	}
	gateway.Close()

	// A node with a host name binds all interfaces, but its peers dial the name.
	named := strings.Replace(tcpPort(t), "127.0.0.1", "LocalHost", 1)
	writeCluster(t, dir, east, regionAt("eu-west-1", named))
	startNode(t, s, layout.Bind(named))
	connect(t, s, named, viaMemory)

	// Nodes must still reach each other to shut down after their directory was deleted.
	must(t, os.Remove(dir.ClusterFile()))
	connect(t, s, ports[0], viaMemory)
}

func TestOpenPorts(t *testing.T) {
	const anyPort = "127.0.0.1:0"
	dir, taken := layout.Dir(t.TempDir()), tcpPort(t)
	onDemand := regionAt("eu-west-1", tcpPort(t))
	onDemand.OnDemand = true
	writeCluster(t, dir, regionAt("us-east-1", taken, anyPort), onDemand)
	s := NewServer(dir)
	var busy []string
	s.OpenPorts(func(addr string, err error) {
		if !errors.Is(err, syscall.EADDRINUSE) {
			t.Errorf("%s is reported as busy with %v", addr, err)
		}
		busy = append(busy, addr)
	})
	for _, addr := range []string{taken, onDemand.Nodes[0].KMS} {
		startNode(t, s, addr)
		connect(t, s, addr, viaMemory)
	}
	if l, ok := startNode(t, s, anyPort).(*mergedListener); !ok {
		t.Errorf("a node with a free port listens only in memory: %v", l)
	}
	if _, err := s.Listen(taken); !errors.Is(err, syscall.EADDRINUSE) {
		t.Errorf("a second listener on a node's address: got %v, want EADDRINUSE", err)
	}
	if !slices.Equal(busy, []string{taken}) {
		t.Errorf("busy ports: got %q, want only %s", busy, taken)
	}
}

func TestMergedListenerAcceptsFromBoth(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		host := memnet.New().Host()
		addrs := []string{"127.0.0.1:1", "127.0.0.1:2"}
		first, err := host.Listen(addrs[0])
		must(t, err)
		second, err := host.Listen(addrs[1])
		must(t, err)
		merged := merge(first, second)
		for _, addr := range addrs {
			client, err := host.DialContext(t.Context(), "tcp", addr)
			must(t, err)
			conn, err := merged.Accept()
			must(t, err)
			if got, want := conn.RemoteAddr().String(), client.LocalAddr().String(); got != want {
				t.Errorf("the node sees a client of %s as %s, want %s", addr, got, want)
			}
		}

		waiting, err := host.DialContext(t.Context(), "tcp", addrs[1])
		must(t, err)
		synctest.Wait()
		must(t, merged.Close())
		if !closedByPeer(waiting) {
			t.Error("a connection that was never accepted is still open")
		}
		if _, err := merged.Accept(); !errors.Is(err, net.ErrClosed) {
			t.Errorf("Accept after Close = %v", err)
		}
		for _, addr := range addrs {
			if _, err := host.DialContext(t.Context(), "tcp", addr); !errors.Is(err, syscall.ECONNREFUSED) {
				t.Errorf("dialing %s after Close = %v", addr, err)
			}
		}
	})
}

func closedByPeer(conn net.Conn) bool {
	_, err := conn.Read(make([]byte, 1))
	return err != nil
}

func TestClientReachesNodesThroughSocket(t *testing.T) {
	for name, subdir := range map[string]string{"short path": "d", "path too long for a socket": strings.Repeat("d", 120)} {
		t.Run(name, func(t *testing.T) {
			dir := layout.Dir(filepath.Join(t.TempDir(), subdir))
			must(t, os.Mkdir(string(dir), 0o700))
			node, stopped, other := tcpPort(t), tcpPort(t), tcpPort(t)
			writeCluster(t, dir, regionAt("us-east-1", node, stopped))
			must(t, os.WriteFile(socketPath(dir), nil, 0o600)) // left by a server that was killed
			if Attach(dir) != nil {
				t.Error("Attach found a server before one was running")
			}

			s := NewServer(dir)
			startNode(t, s, node)
			stop, err := s.Expose()
			must(t, err)
			socket, err := filepath.EvalSymlinks(socketPath(dir))
			must(t, err)
			client := Attach(dir)
			if client == nil {
				t.Fatal("Attach found no server")
			}
			open := connect(t, client, node, viaMemory)
			connect(t, client, other, viaTCP)
			if _, err := client.DialContext(t.Context(), "tcp", stopped); !errors.Is(err, syscall.ECONNREFUSED) {
				t.Errorf("dialing a stopped node = %v, want ECONNREFUSED", err)
			}

			must(t, stop())
			if !closedByPeer(open) {
				t.Error("a connection outlived the server")
			}
			for _, path := range []string{socketPath(dir), socket} {
				if _, err := os.Lstat(path); err == nil {
					t.Errorf("%s was left behind", path)
				}
			}
			connect(t, client, node, viaTCP) // as when `meridian up` takes over the directory
		})
	}
}

func TestExposeReportsSocketThatItCannotReplace(t *testing.T) {
	dir := layout.Dir(t.TempDir())
	must(t, os.MkdirAll(filepath.Join(socketPath(dir), "file"), 0o700))
	if _, err := NewServer(dir).Expose(); !errors.Is(err, syscall.ENOTEMPTY) {
		t.Errorf("Expose = %v, want ENOTEMPTY", err)
	}
}

func TestDialToPausedServerCanBeCanceled(t *testing.T) {
	dir, node := layout.Dir(t.TempDir()), tcpPort(t)
	writeCluster(t, dir, regionAt("us-east-1", node))
	l, remove, err := listenSocket(socketPath(dir))
	must(t, err)
	defer remove()
	defer l.Close()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	go func() {
		conn, err := l.Accept()
		if err != nil {
			return
		}
		defer conn.Close()
		conn.Read(make([]byte, 1))
		cancel() // instead of a response
		io.Copy(io.Discard, conn)
	}()
	if _, err := NewClient(dir, net.Dialer{}).DialContext(ctx, "tcp", node); !errors.Is(err, context.Canceled) {
		t.Errorf("DialContext = %v, want context.Canceled", err)
	}
}
