package forward

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/region/api/inject"
	"github.com/meridian-kms/meridian/region/peer/network"
	"github.com/meridian-kms/meridian/region/peer/network/memnet"
	"github.com/meridian-kms/meridian/region/peer/trust"
)

func listen(t *testing.T, self Hello) *Port {
	t.Helper()
	return listenOn(t, new(network.TCP), self)
}

func listenOn(t *testing.T, n network.Network, self Hello) *Port {
	t.Helper()
	l, err := n.Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	identity := nodeIdentity(t, self)
	gate := identity.Gate(func(trust.Name) error { return nil })
	dial := identity.Dialer(n.DialContext, func(string) string { return "n1" })
	p := Listen(l, self, gate, dial, slog.New(slog.DiscardHandler))
	t.Cleanup(func() { p.Close() })
	return p
}

// authorities maps each running test to the CA of its ports.
var authorities sync.Map

// nodeIdentity returns credentials for a node of the Region in self. All nodes have the ID n1.
func nodeIdentity(t *testing.T, self Hello) *trust.Identity {
	t.Helper()
	type authority struct {
		key  string
		root []byte
	}
	stored, ok := authorities.Load(t)
	if !ok {
		key := filepath.Join(t.TempDir(), "authority.key")
		root, err := trust.Create(key)
		if err != nil {
			t.Fatal(err)
		}
		stored = authority{key, root}
		authorities.Store(t, stored)
		t.Cleanup(func() { authorities.Delete(t) })
	}
	ca := stored.(authority)
	identity, err := trust.Open(ca.key, ca.root, trust.Name{Role: trust.Node, Node: self.Region + "/1", ID: "n1"})
	if err != nil {
		t.Fatal(err)
	}
	return identity
}

// TestCertificateAuthorization tries every connection kind with every certificate role.
func TestCertificateAuthorization(t *testing.T) {
	key := filepath.Join(t.TempDir(), "authority.key")
	root, err := trust.Create(key)
	if err != nil {
		t.Fatal(err)
	}
	identity := func(n trust.Name) *trust.Identity {
		i, err := trust.Open(key, root, n)
		if err != nil {
			t.Fatal(err)
		}
		return i
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	self := trust.Name{Role: trust.Node, Node: testHello.Node, ID: "n1"}
	port := Listen(l, testHello, identity(self).Gate(func(trust.Name) error { return nil }), nil, slog.New(slog.DiscardHandler))
	defer port.Close()
	kinds := map[byte]net.Listener{kindRaft: port.Raft(), kindRPC: port.RPCs(), kindLease: port.Leases(), kindGateway: port.Gateway(), kindAdmin: port.Admin()}
	for _, kind := range kinds {
		go func() {
			for {
				conn, err := kind.Accept()
				if err != nil {
					return
				}
				conn.Write([]byte("in"))
				conn.Close()
			}
		}()
	}
	for _, c := range []struct {
		who trust.Name
		may string
	}{
		{trust.Name{Role: trust.Node, Node: "us-east-1/2", ID: "n2"}, "RFL"},
		{trust.Name{Role: trust.Node, Node: "eu-west-1/1", ID: "n3"}, ""},
		{trust.Name{Role: trust.Gateway}, "D"},
		{trust.Name{Role: trust.Operator}, "A"},
	} {
		dial := identity(c.who).Dialer(new(net.Dialer).DialContext, func(string) string { return "n1" })
		for kind := range kinds {
			conn, err := open(t.Context(), dial, kind, Hello{Version: Version, Cluster: testHello.Cluster, Region: testHello.Region}, l.Addr().String())
			if err != nil {
				t.Fatal(err)
			}
			output, _ := io.ReadAll(conn)
			conn.Close()
			may := strings.Contains(c.may, string(kind))
			if may != (string(output) == "in") {
				t.Errorf("%v with kind %c: got %q, may: %v", c.who, kind, output, may)
			}
			conn, err = open(t.Context(), dial, kind|muxFlag, Hello{Version: Version, Cluster: testHello.Cluster, Region: testHello.Region}, l.Addr().String())
			if may != (err == nil) {
				t.Errorf("%v with a session of kind %c: %v, may: %v", c.who, kind, err, may)
			}
			if err == nil {
				conn.Close()
			}
		}
	}
}

type peer struct {
	leads bool
	uses  chan keyengine.Use
}

func (p peer) Position(context.Context) (Position, error) {
	if !p.leads {
		return Position{}, errors.New("not the leader")
	}
	return Position{Term: 3, Seq: 42}, nil
}
func (p peer) WallClock() int64           { return 1234 }
func (p peer) MemberStatus() MemberStatus { return MemberStatus{ID: "n1", Last: 99, Joining: true} }

func (p peer) RecordUses(_ context.Context, uses []keyengine.Use) error {
	if !p.leads {
		return errors.New("not the leader")
	}
	for _, u := range uses {
		p.uses <- u
	}
	return nil
}

func serve(t *testing.T, p *Port, h http.Handler) {
	t.Helper()
	s := &http.Server{Handler: h}
	go s.Serve(p.RPCs())
	t.Cleanup(func() { s.Close() })
}

var testHello = Hello{Cluster: "c1", Region: "us-east-1", Node: "us-east-1/1"}

func TestForwardAndRPCs(t *testing.T) {
	a, b := listen(t, testHello), listen(t, testHello)
	serve(t, b, Handler(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		w.Header().Set("x-seen", r.Host+"|"+r.Header.Get("Authorization")+"|"+r.Header.Get(RequestIDHeader))
		w.WriteHeader(http.StatusTeapot)
		w.Write(append([]byte("echo "), body...))
	}), peer{leads: true}))

	client := NewClient(a)
	defer client.Close()
	ctx := t.Context()
	got, err := client.Forward(ctx, b.Addr().String(), Call{
		Host: "kms.us-east-1.amazonaws.com", Header: http.Header{"Authorization": {"sig"}}, Body: []byte("{}"), RequestID: "r-1",
	})
	if err != nil {
		t.Fatal(err)
	}
	if got.Status != http.StatusTeapot || string(got.Body) != "echo {}" || got.Header.Get("x-seen") != "kms.us-east-1.amazonaws.com|sig|r-1" {
		t.Errorf("forwarded call: %d %q %v", got.Status, got.Body, got.Header)
	}
	if pos, err := client.Position(ctx, b.Addr().String()); err != nil || pos != (Position{Term: 3, Seq: 42}) {
		t.Errorf("position: %v, %v", pos, err)
	}
	if s, err := client.MemberStatus(ctx, b.Addr().String()); err != nil || s != (MemberStatus{ID: "n1", Last: 99, Joining: true}) {
		t.Errorf("standing: %v, %v", s, err)
	}
	if ms, err := client.Clock(ctx, b.Addr().String()); err != nil || ms != 1234 {
		t.Errorf("clock: %v, %v", ms, err)
	}
}

// TestRequestsAreMultiplexed checks that concurrent API requests share one connection.
func TestRequestsAreMultiplexed(t *testing.T) {
	node := listen(t, testHello)
	var arrived sync.WaitGroup
	arrived.Add(8)
	api := http.HandlerFunc(func(http.ResponseWriter, *http.Request) { arrived.Done(); arrived.Wait() })
	routes := http.NewServeMux()
	routes.Handle("/", Handler(api, peer{leads: true}))
	routes.Handle(inject.DryRunPath, api)
	serve(t, node, routes)
	var dialed atomic.Int32
	w := NewConnPool(func(ctx context.Context, multiplex bool) (net.Conn, error) {
		dialed.Add(1)
		return open(ctx, node.dial, kindByte(kindRPC, multiplex), node.self, node.Addr().String())
	})
	var calls sync.WaitGroup
	for _, path := range slices.Repeat([]string{"/", inject.DryRunPath}, 4) {
		calls.Go(func() {
			r, _ := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://node"+path, nil)
			a := &Response{Header: http.Header{}}
			if _, err := w.Exchange(t.Context(), time.Minute, r, nil, nil, a); err != nil || a.Status != http.StatusOK {
				t.Errorf("%v %v", a, err)
			}
		})
	}
	calls.Wait()
	if dialed.Load() != 1 {
		t.Errorf("%d connections, want 1", dialed.Load())
	}
	r, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://node"+pathClock, nil)
	a := &Response{Header: http.Header{}}
	if _, err := w.Exchange(t.Context(), time.Minute, r, nil, nil, a); err != nil || string(a.Body) != "1234\n" {
		t.Errorf("clock RPC: %v %v", a, err)
	}
	w.Close()
}

func TestLargeRequestsAreNotMultiplexed(t *testing.T) {
	for size, want := range map[int]bool{maxMuxBody: true, maxMuxBody + 1: false} {
		var dials []bool
		pool := NewConnPool(func(_ context.Context, multiplex bool) (net.Conn, error) {
			dials = append(dials, multiplex)
			return nil, net.ErrClosed
		})
		r, _ := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://node/", nil)
		_, _ = pool.Exchange(t.Context(), time.Minute, r, make([]byte, size), nil, &Response{})
		pool.Close()
		if !slices.Equal(dials, []bool{want}) {
			t.Errorf("a body of %d bytes dialed with multiplex = %v, want once with %t", size, dials, want)
		}
	}
}

func TestFollowerRejectsReadIndex(t *testing.T) {
	a := listen(t, testHello)
	serve(t, a, Handler(http.NotFoundHandler(), peer{}))
	client := NewClient(a)
	defer client.Close()
	_, err := client.Position(t.Context(), a.Addr().String())
	if err == nil || !strings.Contains(err.Error(), "not the leader") {
		t.Errorf("position of a follower: %v", err)
	}
}

func TestRaftConnectionsAreSeparate(t *testing.T) {
	a, b := listen(t, testHello), listen(t, testHello)
	accepted := make(chan net.Conn)
	go func() {
		c, err := b.Raft().Accept()
		if err == nil {
			accepted <- c
		}
	}()
	out, err := a.DialRaft(t.Context(), "")
	if err == nil {
		out.Close()
		t.Fatal("dialed an empty address")
	}
	addr := b.Raft().Addr().String()
	conn, err := a.DialRaft(t.Context(), addr)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	in := <-accepted
	defer in.Close()
	conn.Write([]byte("x"))
	var got [1]byte
	if _, err := io.ReadFull(in, got[:]); err != nil || got[0] != 'x' {
		t.Errorf("raft bytes: %q, %v", got, err)
	}
}

// TestInvalidHandshakeIsRejected checks that a bad Hello closes the connection immediately, that an
// incomplete one times out, and that Close does not wait for a pending handshake.
func TestInvalidHandshakeIsRejected(t *testing.T) {
	sendHello := func(kind byte, h Hello) func(net.Conn) error {
		return func(c net.Conn) error { return writeHello(c, kind, h) }
	}
	text := func(s string) func(net.Conn) error {
		return func(c net.Conn) error { _, err := io.WriteString(c, s); return err }
	}
	synctest.Test(t, func(t *testing.T) {
		n := memnet.New().Host()
		b := listenOn(t, n, testHello)
		dial := func() net.Conn {
			conn, err := b.dial(t.Context(), "tcp", b.Addr().String())
			if err != nil {
				t.Fatal(err)
			}
			return conn
		}
		for name, c := range map[string]struct {
			hello func(net.Conn) error
			after time.Duration
		}{
			"another cluster": {sendHello(kindRaft, Hello{Version: Version, Cluster: "c2", Region: testHello.Region}), 0},
			"another Region":  {sendHello(kindRaft, Hello{Version: Version, Cluster: testHello.Cluster, Region: "eu-west-1"}), 0},
			"a newer version": {sendHello(kindRPC, Hello{Version: Version + 1, Cluster: testHello.Cluster, Region: testHello.Region}), 0},
			"an unknown kind": {sendHello('X', Hello{Version: Version, Cluster: testHello.Cluster, Region: testHello.Region}), 0},
			"not a hello":     {text("GET / HTTP/1.1\r\n\r\n"), 0},
			"a huge hello":    {text(string([]byte{kindRaft, 0xff, 0xff})), 0},
			"half a hello":    {text(string([]byte{kindRaft, 0, 9, 1})), helloTimeout},
		} {
			conn, start := dial(), time.Now()
			if err := c.hello(conn); err != nil {
				t.Errorf("%s: %v", name, err)
			}
			if _, err := conn.Read(make([]byte, 1)); err == nil || time.Since(start) != c.after {
				t.Errorf("%s: the port ends the connection after %v with %v, want %v", name, time.Since(start), err, c.after)
			}
			conn.Close()
		}
		defer dial().Close()
		start := time.Now()
		if b.Close(); time.Since(start) > 0 {
			t.Errorf("Close waited %v for a connection that never sent a hello", time.Since(start))
		}
	})
}

func FuzzReadHello(f *testing.F) {
	f.Add([]byte{kindRaft, 0, 0})
	f.Add([]byte("F\x00\x05\xa0abcd"))
	f.Fuzz(func(t *testing.T, b []byte) {
		if _, h, err := readHello(strings.NewReader(string(b))); err == nil {
			_ = testHello.check(h)
		}
	})
}

// BenchmarkForward measures forwarding over an established connection, with and without TLS.
func BenchmarkForward(b *testing.B) {
	key := filepath.Join(b.TempDir(), "authority.key")
	root, err := trust.Create(key)
	if err != nil {
		b.Fatal(err)
	}
	secure, err := trust.Open(key, root, trust.Name{Role: trust.Node, Node: testHello.Node, ID: "n1"})
	if err != nil {
		b.Fatal(err)
	}
	for name, self := range map[string]*trust.Identity{"plain": nil, "secured": secure} {
		b.Run(name, func(b *testing.B) {
			l, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				b.Fatal(err)
			}
			dial := self.Dialer(new(net.Dialer).DialContext, func(string) string { return "n1" })
			p := Listen(l, testHello, self.Gate(func(trust.Name) error { return nil }), dial, slog.New(slog.DiscardHandler))
			defer p.Close()
			s := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				_, _ = io.Copy(w, r.Body)
			})}
			go s.Serve(p.RPCs())
			defer s.Close()
			client := NewClient(p)
			defer client.Close()
			call := Call{Host: "localhost", Header: http.Header{"Authorization": {strings.Repeat("s", 250)}}, Body: make([]byte, 300)}
			for b.Loop() {
				if _, err := client.Forward(b.Context(), l.Addr().String(), call); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
