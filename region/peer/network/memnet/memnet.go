// Package memnet is an in-memory network that simulates process crashes, power loss and slow links.
//
//	n := memnet.New()
//	server, client := n.Host(), n.Host()
//	l, err := server.Listen("127.0.0.1:4566")
//	conn, err := client.DialContext(ctx, "tcp", "127.0.0.1:4566")
//	server.Kill()
//
// All blocking is visible to testing/synctest, so a whole cluster can run in virtual time. Write
// never blocks, because callers often hold a mutex, and a goroutine waiting for a mutex stops a
// synctest clock. The package starts no goroutines.
package memnet

import (
	"context"
	"errors"
	"net"
	"os"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/meridian-kms/meridian/region/peer/network"
)

// Net is an in-memory network. A Net and its hosts are safe for concurrent use.
type Net struct {
	mu         sync.Mutex
	ports      map[string]*listener
	poweredOff map[string]*Host // by listen address, until another host listens on it
	lastPort   int              // counter for ephemeral ports
}

// New returns a network without hosts.
func New() *Net { return &Net{ports: map[string]*listener{}, poweredOff: map[string]*Host{}} }

// Host is a simulated machine that runs until Kill or PowerOff. A restart creates a new Host.
type Host struct {
	net  *Net
	ip   string // IP that 127.0.0.1 maps to; empty for the shared loopback
	rate rate   // inbound bandwidth limit

	// Guarded by net.mu.
	ended    atomic.Bool // set under net.mu
	ports    []*listener
	conns    map[*conn]struct{}
	halfOpen []*conn // peers of connections left half-open by PowerOff
}

var _ network.Network = (*Host)(nil)

// Host returns a new host.
func (n *Net) Host() *Host { return &Host{net: n, conns: map[*conn]struct{}{}} }

// HostAt returns a new host with its own IP address. On that host, 127.0.0.1 is an alias for addr.
func (n *Net) HostAt(addr string) *Host {
	h := n.Host()
	h.ip = addr
	return h
}

// Restart returns a new host with the same network and address as h.
func (h *Host) Restart() *Host { return h.net.HostAt(h.ip) }

// resolve maps a loopback address to the host's own IP address, if it has one.
func (h *Host) resolve(addr string) string {
	if host, port, _ := net.SplitHostPort(addr); h.ip != "" && host == "127.0.0.1" {
		return net.JoinHostPort(h.ip, port)
	}
	return addr
}

// Ended reports whether the host was killed or powered off.
func (h *Host) Ended() bool { return h.ended.Load() }

// SetBandwidth limits the inbound rate of each of the host's connections. Zero means unlimited.
func (h *Host) SetBandwidth(bytesPerSecond int64) { h.rate.Store(bytesPerSecond) }

// Listen implements network.Network. Listening on an address of a host that lost power counts as that
// host's reboot: dials to its addresses stop hanging, and its half-open connections are reset.
func (h *Host) Listen(addr string) (net.Listener, error) {
	n, addr := h.net, h.resolve(addr)
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, err
	}
	n.mu.Lock()
	if port == "0" {
		addr = net.JoinHostPort(host, strconv.Itoa(n.ephemeralPort()))
	}
	if h.ended.Load() || n.ports[addr] != nil { // h was killed or powered off, or the address is taken
		n.mu.Unlock()
		return nil, opError("listen", addr, syscall.EADDRINUSE)
	}
	l := &listener{host: h, addr: addr, pending: make(chan *conn, backlog), closed: make(chan struct{})}
	n.ports[addr] = l
	// h.ports keeps closed listeners too, so replace any earlier one on this address.
	h.ports = slices.DeleteFunc(h.ports, func(closed *listener) bool { return closed.addr == addr })
	h.ports = append(h.ports, l)
	halfOpen := n.markRebooted(addr)
	n.mu.Unlock()
	for _, c := range halfOpen {
		c.reset()
	}
	return l, nil
}

// markRebooted ends the outage of the host, if any, that lost power while it listened on addr. It returns the
// remote ends of that host's connections, which the caller must reset. The caller holds n.mu.
func (n *Net) markRebooted(addr string) (halfOpen []*conn) {
	previous := n.poweredOff[addr]
	if previous == nil {
		return nil
	}
	for _, l := range previous.ports {
		delete(n.poweredOff, l.addr)
	}
	halfOpen, previous.halfOpen = previous.halfOpen, nil
	return halfOpen
}

// ephemeralPort returns the next port in a cyclic range. The caller must hold n.mu.
func (n *Net) ephemeralPort() int {
	const first, count = 20_000, 40_000
	n.lastPort = (n.lastPort + 1) % count
	return first + n.lastPort
}

// ConnectTimeout is how long dialing a powered-off host takes to fail with ETIMEDOUT.
const ConnectTimeout = 2 * time.Minute

// DialContext implements network.Network. The connection is refused if nothing listens on addr or if h
// itself has ended. A dial to a host that lost power is retransmitted with exponential backoff, as Linux does
// with a SYN, until the host is back, ctx is done or ConnectTimeout passes.
func (h *Host) DialContext(ctx context.Context, _, addr string) (net.Conn, error) {
	addr = h.resolve(addr)
	remaining := ConnectTimeout
	for backoff := time.Second; remaining > 0; backoff *= 2 {
		conn, err := h.connect(ctx, addr)
		if !errors.Is(err, errPoweredOff) {
			return conn, err
		}
		select {
		case <-ctx.Done():
			return nil, opError("dial", addr, ctx.Err())
		case <-time.After(min(backoff, remaining)):
		}
		remaining -= backoff
	}
	return nil, opError("dial", addr, syscall.ETIMEDOUT)
}

var errPoweredOff = errors.New("the host has no power")

// connect makes one attempt to connect simulated host h to the resolved address addr. The connection is
// refused if nothing listens there, or if h itself has ended (was killed or powered off). If the host at addr
// has lost power, a real attempt would get no response, and connect returns errPoweredOff.
func (h *Host) connect(ctx context.Context, addr string) (net.Conn, error) {
	n := h.net
	n.mu.Lock()
	l, poweredOff := n.ports[addr], n.poweredOff[addr] != nil
	if h.ended.Load() || l == nil {
		refused := h.ended.Load() || !poweredOff
		n.mu.Unlock()
		if refused {
			return nil, opError("dial", addr, syscall.ECONNREFUSED)
		}
		return nil, errPoweredOff
	}
	from := tcpAddr(net.JoinHostPort("127.0.0.1", strconv.Itoa(n.ephemeralPort())))
	outbound, inbound := newStream(&l.host.rate), newStream(&h.rate) // each has its receiver's bandwidth limit
	client := &conn{host: h, in: inbound, out: outbound, local: from, remote: tcpAddr(addr)}
	server := &conn{host: l.host, in: outbound, out: inbound, local: client.remote, remote: from}
	client.peer, server.peer = server, client
	h.conns[client], l.host.conns[server] = struct{}{}, struct{}{}
	n.mu.Unlock()
	select {
	case l.pending <- server: // the listener's accept queue
		return client, nil
	case <-l.closed:
		client.abort()
		return nil, opError("dial", addr, syscall.ECONNREFUSED)
	case <-ctx.Done():
		client.abort()
		return nil, opError("dial", addr, ctx.Err())
	}
}

// Kill simulates SIGKILL: the host's listeners and connections are closed.
func (h *Host) Kill() {
	for _, c := range h.stop(false) {
		c.abort()
	}
}

// PowerOff simulates a power loss. Peers are not notified, and their connections hang until a new
// host listens on one of this host's addresses.
func (h *Host) PowerOff() {
	for _, c := range h.stop(true) {
		c.vanish()
	}
}

// stop closes the host's listeners and returns its open connections.
func (h *Host) stop(poweredOff bool) (conns []*conn) {
	n := h.net
	n.mu.Lock()
	h.ended.Store(true)
	for c := range h.conns {
		conns = append(conns, c)
		if poweredOff {
			h.halfOpen = append(h.halfOpen, c.peer)
		}
	}
	clear(h.conns)
	ports := h.ports
	for _, l := range ports {
		if poweredOff {
			n.poweredOff[l.addr] = h
		}
	}
	n.mu.Unlock()
	for _, l := range ports {
		l.Close()
	}
	return conns
}

// backlog is the capacity of a listener's accept queue.
const backlog = 128

type listener struct {
	host    *Host
	addr    string
	pending chan *conn
	once    sync.Once
	closed  chan struct{}
}

// Accept implements net.Listener.
func (l *listener) Accept() (net.Conn, error) {
	select {
	case c := <-l.pending:
		return c, nil
	case <-l.closed:
		return nil, opError("accept", l.addr, net.ErrClosed)
	}
}

// Close implements net.Listener.
func (l *listener) Close() error {
	l.once.Do(func() {
		close(l.closed)
		l.host.net.mu.Lock()
		delete(l.host.net.ports, l.addr)
		l.host.net.mu.Unlock()
		for {
			select {
			case c := <-l.pending:
				c.abort()
			default:
				return
			}
		}
	})
	return nil
}

// Addr implements net.Listener.
func (l *listener) Addr() net.Addr { return tcpAddr(l.addr) }

func tcpAddr(addr string) net.Addr {
	if a, err := net.ResolveTCPAddr("tcp", addr); err == nil {
		return a
	}
	return &net.TCPAddr{}
}

func opError(op, addr string, err error) error {
	if errno, ok := errors.AsType[syscall.Errno](err); ok {
		err = os.NewSyscallError(op, errno)
	}
	return &net.OpError{Op: op, Net: "tcp", Addr: tcpAddr(addr), Err: err}
}
