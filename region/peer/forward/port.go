package forward

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/meridian-kms/meridian/internal/fdlimit"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/peer/internal/mux"
	"github.com/meridian-kms/meridian/region/peer/trust"
)

const (
	// helloTimeout bounds the TLS and Hello handshake of an incoming connection. That takes up to two round trips, and
	// Raft keeps a leader whose round trips take an election timeout.
	helloTimeout = 2 * layout.MaxElectionTimeout
	// peerDialTimeout allows for three slow round trips. Unlike the gateway, a node cannot try another peer if its
	// leader is far away.
	peerDialTimeout = 5 * time.Second
)

// DialFunc opens an authenticated connection. In a node it passes through fault injection.
type DialFunc func(ctx context.Context, network, addr string) (net.Conn, error)

// Port is a node's internal port. It demultiplexes incoming connections by their kind byte.
type Port struct {
	self      Hello
	dial      DialFunc
	tls       *tls.Config
	listener  net.Listener
	log       *slog.Logger
	listeners map[byte]*kindListener // by kind; immutable

	mu      sync.Mutex
	closed  bool
	tracked map[net.Conn]struct{} // connections in handshake, and mux sessions
	wg      sync.WaitGroup
}

// Listen serves the internal port on listener. gate authenticates clients. dial opens all
// of this node's outgoing connections.
func Listen(listener net.Listener, self Hello, gate *trust.Gate, dial DialFunc, log *slog.Logger) *Port {
	self.Version = Version
	p := &Port{
		self: self, dial: dial, tls: gate.Config(), listener: listener, log: log,
		listeners: map[byte]*kindListener{}, tracked: map[net.Conn]struct{}{},
	}
	for _, kind := range []byte{kindRaft, kindRPC, kindLease, kindGateway, kindAdmin} {
		p.listeners[kind] = newKindListener(listener.Addr())
	}
	p.wg.Go(p.accept)
	return p
}

// Addr returns the port's listen address.
func (p *Port) Addr() net.Addr { return p.listener.Addr() }

// Raft returns the listener of incoming Raft connections.
func (p *Port) Raft() net.Listener { return p.listeners[kindRaft] }

// DialRaft opens a Raft connection to the internal port at addr.
func (p *Port) DialRaft(ctx context.Context, addr string) (net.Conn, error) {
	return open(ctx, p.dial, kindRaft, p.self, addr)
}

// RPCs returns the listener for HTTP connections from other nodes of the Region.
func (p *Port) RPCs() net.Listener { return p.listeners[kindRPC] }

// PoolTo returns a connection pool for HTTP requests to the internal port at addr.
func (p *Port) PoolTo(addr string) *ConnPool {
	pool := NewConnPool(func(ctx context.Context, multiplex bool) (net.Conn, error) {
		return open(ctx, p.dial, kindByte(kindRPC, multiplex), p.self, addr)
	})
	pool.dialTimeout = peerDialTimeout
	return pool
}

// Leases returns the listener for incoming read lease connections.
func (p *Port) Leases() net.Listener { return p.listeners[kindLease] }

// DialLease opens a read lease connection to the internal port at addr.
func (p *Port) DialLease(ctx context.Context, addr string) (net.Conn, error) {
	return open(ctx, p.dial, kindLease, p.self, addr)
}

// Gateway returns the listener for HTTP connections from the gateway, which routes
// client requests.
func (p *Port) Gateway() net.Listener { return p.listeners[kindGateway] }

// Admin returns the listener for HTTP connections from operators.
func (p *Port) Admin() net.Listener { return p.listeners[kindAdmin] }

// DialGateway opens a connection from the gateway to node n, for a multiplexed session
// if multiplex is true. dial is responsible for authenticating the node.
func DialGateway(
	ctx context.Context, dial DialFunc, cluster string, n layout.Node, multiplex bool,
) (net.Conn, error) {
	return open(ctx, dial, kindByte(kindGateway, multiplex), helloTo(cluster, n), n.Internal)
}

// DialAdmin opens an operator connection to node n. dial is responsible for authenticating the
// node.
func DialAdmin(ctx context.Context, dial DialFunc, cluster string, n layout.Node) (net.Conn, error) {
	return open(ctx, dial, kindAdmin, helloTo(cluster, n), n.Internal)
}

func helloTo(cluster string, n layout.Node) Hello {
	return Hello{Version: Version, Cluster: cluster, Region: layout.RegionOf(n.Name)}
}

// Close stops the port and its mux sessions. Other connections that were already accepted stay
// open.
func (p *Port) Close() error {
	p.mu.Lock()
	p.closed = true
	for c := range p.tracked {
		c.Close()
	}
	p.mu.Unlock()
	err := p.listener.Close()
	for _, l := range p.listeners {
		l.Close()
	}
	p.wg.Wait()
	return err
}

func (p *Port) accept() {
	for {
		conn, err := fdlimit.Accept(p.listener)
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil { // back off, for example when out of file descriptors
			p.log.Warn("failed to accept a connection on the internal port", "err", err)
			time.Sleep(50 * time.Millisecond)
			continue
		}
		if !p.track(conn) {
			conn.Close()
			return
		}
		p.wg.Go(func() { p.handshake(conn) })
	}
}

// track registers conn so that Close can interrupt it. It returns false if the port is closed.
func (p *Port) track(conn net.Conn) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return false
	}
	p.tracked[conn] = struct{}{}
	return true
}

// handshake authenticates a connection, reads its Hello and passes it to the listener for its kind.
// For a mux session, it passes on each stream until the session ends.
func (p *Port) handshake(accepted net.Conn) {
	defer p.untrack(accepted)
	conn := tls.Server(accepted, p.tls)
	conn.SetDeadline(time.Now().Add(helloTimeout))
	kind, multiplex, err := p.admit(conn)
	if err != nil {
		p.log.Debug("rejected a connection to the internal port", "from", conn.RemoteAddr().String(), "err", err)
		conn.Close()
		return
	}
	conn.SetDeadline(time.Time{})
	if multiplex {
		err := mux.Serve(conn, p.listeners[kind].put)
		p.log.Debug("multiplexed session ended", "from", conn.RemoteAddr().String(), "err", err)
		return
	}
	p.listeners[kind].put(conn)
}

// admit reads the Hello from conn, checks that the peer may open that kind of connection, and
// acknowledges a request for a mux session.
func (p *Port) admit(conn net.Conn) (kind byte, multiplex bool, err error) {
	kind, hello, err := readHello(conn)
	if err != nil {
		return 0, false, err
	}
	multiplex = kind&muxFlag != 0
	kind &^= muxFlag
	if err := p.self.check(hello); err != nil {
		return 0, false, err
	}
	if err := p.authorize(kind, trust.Peer(conn)); err != nil {
		return 0, false, err
	}
	if multiplex {
		_, err = conn.Write([]byte{muxAck})
	}
	return kind, multiplex, err
}

func (p *Port) untrack(conn net.Conn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.tracked, conn)
}

// authorize returns an error unless the peer's certificate permits this kind of connection.
func (p *Port) authorize(kind byte, peer trust.Name) error {
	if p.listeners[kind] == nil {
		return fmt.Errorf("unknown connection kind %q on the node's internal port", kind)
	}
	allowed := peer.Role == trust.Node && layout.RegionOf(peer.Node) == p.self.Region
	switch kind {
	case kindGateway:
		allowed = peer.Role == trust.Gateway
	case kindAdmin:
		allowed = peer.Role == trust.Operator
	}
	if !allowed {
		return fmt.Errorf("%v may not open a connection of kind %c to a node of %s", peer, kind, p.self.Region)
	}
	return nil
}

func open(ctx context.Context, dial DialFunc, kind byte, self Hello, addr string) (net.Conn, error) {
	conn, err := dial(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	if deadline, ok := ctx.Deadline(); ok {
		conn.SetDeadline(deadline)
	}
	err = writeHello(conn, kind, self)
	if err == nil && kind&muxFlag != 0 {
		_, err = conn.Read(make([]byte, 1)) // the node's muxAck
	}
	if err != nil {
		conn.Close()
		return nil, err
	}
	conn.SetDeadline(time.Time{})
	return conn, nil
}

// kindListener is a net.Listener for the connections of one kind.
type kindListener struct {
	addr  net.Addr
	conns chan net.Conn
	done  chan struct{}
	once  sync.Once
}

func newKindListener(addr net.Addr) *kindListener {
	return &kindListener{addr: addr, conns: make(chan net.Conn), done: make(chan struct{})}
}

func (l *kindListener) put(conn net.Conn) {
	select {
	case l.conns <- conn:
	case <-l.done:
		conn.Close()
	}
}

// Accept implements net.Listener.
func (l *kindListener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.conns:
		return conn, nil
	case <-l.done:
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener.
func (l *kindListener) Close() error {
	l.once.Do(func() { close(l.done) })
	return nil
}

// Addr implements net.Listener.
func (l *kindListener) Addr() net.Addr { return l.addr }
