package forward

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/meridian-kms/meridian/internal/deadpeer"
	"github.com/meridian-kms/meridian/internal/fdlimit"
	"github.com/meridian-kms/meridian/region/api/httpserver"
	"github.com/meridian-kms/meridian/region/api/inject"
	"github.com/meridian-kms/meridian/region/peer/internal/mux"
)

// Connection pool limits.
const (
	dialTimeout = time.Second
	maxIdle     = 128              // idle connections per node
	idleTimeout = 30 * time.Second // shorter than the server's idle timeout
	// watchDelay is how long to wait for a response before also watching the caller's context.
	// Nearly all responses arrive sooner and avoid that cost.
	watchDelay = 100 * time.Millisecond
	// maxMuxBody is the largest request body, in bytes, sent over the multiplexed session.
	maxMuxBody = 8 << 10
)

// sessionTimeouts end a shared connection that a firewall has dropped. Its requests would otherwise wait until their
// last deadline, because the node still responds to probes on other connections.
//
// The connection survives an outage of six seconds: a retransmission or a keepalive probe follows within two more.
var sessionTimeouts = deadpeer.Timeouts{
	Ack:           8 * time.Second,
	KeepAlive:     net.KeepAliveConfig{Enable: true, Idle: time.Second, Interval: time.Second, Count: 7},
	MaxRetransmit: 1500 * time.Millisecond,
}

// readyPath is a node's readiness probe.
const readyPath = "/_meridian/ready"

// ConnPool is an HTTP client for one node, for requests whose response is read in full. Small API
// requests share one multiplexed connection. Other requests use a dedicated connection.
//
// The calling goroutine writes the request and reads the response itself, and package mux batches the writes of
// concurrent requests. With http.Transport instead, an Encrypt through the gateway costs a three-node cluster more
// CPU time (`meridian bench --gateway`, 64 clients, Go 1.26, two cores, median of five rounds):
//   - 1.55 times as much over HTTP/1.1. Each concurrent request also needs its own connection, so a burst of
//     requests is a burst of TLS handshakes, and connections to a silent node pile up.
//   - 1.77 times as much over HTTP/2. Package httpserver would also need limits per stream, because its limits
//     assume that a connection carries one request at a time.
//   - 1.27 times as much over the streams of package mux, which would then have to stay.
type ConnPool struct {
	// LocalServer, if set, returns the node's server if it runs in this process, and otherwise nil.
	LocalServer func() *httpserver.Server

	dial        func(ctx context.Context, multiplex bool) (net.Conn, error)
	dialTimeout time.Duration

	opening  singleflight.Group
	lifetime context.Context // canceled by Close
	cancel   context.CancelFunc

	mu      sync.Mutex
	session *mux.Session           // nil until first needed
	idle    map[bool][]*pooledConn // keyed by pooledConn.stream; most recently used last
	remote  string                 // the address that the latest dial reached
	closed  bool
}

// NewConnPool returns a pool that opens connections with dial. If multiplex is true, dial must
// return a connection for a mux session.
func NewConnPool(dial func(ctx context.Context, multiplex bool) (net.Conn, error)) *ConnPool {
	p := &ConnPool{dial: dial, dialTimeout: dialTimeout, idle: map[bool][]*pooledConn{}}
	p.lifetime, p.cancel = context.WithCancel(context.Background())
	return p
}

// pooledConn is a connection or mux stream that carries one request at a time.
type pooledConn struct {
	net.Conn
	pool   *ConnPool
	remote string
	stream bool
	in     *bufio.Reader
	out    []byte    // reusable buffer for the serialized request
	used   time.Time // when it last became idle; zero if new

	// State of the current request.
	ctx      context.Context
	deadline time.Time
	renewal  Renewal
	stop     func() bool // stops watching ctx; nil until watching starts
}

// Exchange sends r to the pool's node with the given body and extra headers, and reads the whole response
// into resp, within limit. After an error, resp may hold a partial response.
//
// If sent is false, the caller may safely try another node: this one has received none of the request, or
// only a GET, which has no effect. If it is true, the node may have executed the request.
//
// The calling request occupies one of its HTTP server's limited slots. If Exchange has to dial, or the response
// takes over 100 ms, it lets other requests run by calling httpserver.ReleaseSlot on ctx.
func (p *ConnPool) Exchange(
	ctx context.Context, limit time.Duration, r *http.Request, body []byte, extra http.Header, resp *Response,
) (sent bool, err error) {
	return p.ExchangeRenewing(ctx, limit, Renewal{}, r, body, extra, resp)
}

// A Renewal extends the wait for the response of a node that is busy rather than dead, and can shorten the
// wait for one that is silent.
type Renewal struct {
	Until time.Time   // the end of all extensions
	Alive func() bool // reports whether the node has recently shown other signs of life
	// Abandon, if set, is polled while the response is outstanding. If it returns true, the request times out
	// at once, even before its limit.
	Abandon func() bool
}

// abandonInterval is how often Renewal.Abandon is called.
const abandonInterval = 250 * time.Millisecond

// renewalStep is how long an extended wait lasts before Renewal.Alive is called again.
const renewalStep = time.Second

// ExchangeRenewing is like [ConnPool.Exchange], but waits beyond limit for as long as renewal allows. A node
// in this process always counts as alive.
func (p *ConnPool) ExchangeRenewing(
	ctx context.Context, limit time.Duration, renewal Renewal,
	r *http.Request, body []byte, extra http.Header, resp *Response,
) (sent bool, err error) {
	deadline := time.Now().Add(limit)
	if renewal.Until.Before(deadline) {
		renewal.Until = deadline
	}
	if ctxDeadline, ok := ctx.Deadline(); ok {
		deadline = earlier(deadline, ctxDeadline)
		renewal.Until = earlier(renewal.Until, ctxDeadline)
	}
	// Small KMS requests and their dry runs share one multiplexed connection, or skip the network if the node runs in
	// this process.
	isAPIPath := r.URL.Path == "/" || r.URL.Path == inject.DryRunPath
	isSmallAPIRequest := r.Method == http.MethodPost && isAPIPath && len(body) <= maxMuxBody
	isReadyCheck := r.Method == http.MethodGet && r.URL.Path == readyPath
	if s := p.localServer(); s != nil && (isSmallAPIRequest || isReadyCheck) {
		return exchangeInProcess(ctx, s, renewal.Until, r, body, extra, resp)
	}
	for {
		c, err := p.get(ctx, deadline, isSmallAPIRequest)
		if err != nil {
			return false, err
		}
		c.renewal = renewal
		reused := !c.used.IsZero()
		err = p.roundTrip(c, r, body, extra, resp)
		if err == nil {
			return true, nil
		}
		// An idle connection may have been stale because the node restarted. A GET is safe to retry.
		mayRetry := reused && r.Method == http.MethodGet && time.Now().Before(deadline) && ctx.Err() == nil
		if !mayRetry {
			return true, err
		}
	}
}

func earlier(a, b time.Time) time.Time {
	if b.Before(a) {
		return b
	}
	return a
}

func (p *ConnPool) localServer() *httpserver.Server {
	if p.LocalServer == nil {
		return nil
	}
	return p.LocalServer()
}

// roundTrip sends a request on c, reads the response, and then returns c to the pool or closes it.
func (p *ConnPool) roundTrip(c *pooledConn, r *http.Request, body []byte, extra http.Header, resp *Response) error {
	c.out = appendRequest(c.out[:0], r, body, extra)
	reusable := false
	_, err := c.Write(c.out)
	if err == nil {
		reusable, err = c.readResponse(r, resp)
	}
	if c.stop != nil {
		stopped := c.stop() // false if the request's context has already interrupted the connection
		reusable = reusable && stopped
	}
	if err != nil || !reusable || cap(c.out) > 64<<10 {
		c.Close()
		return err
	}
	p.put(c)
	return nil
}

// get returns a live idle connection or a new one, prepared for a request with the given deadline. If
// stream is true, the connection is a stream of the shared multiplexed session.
func (p *ConnPool) get(ctx context.Context, deadline time.Time, stream bool) (*pooledConn, error) {
	for {
		p.mu.Lock()
		idle := p.idle[stream]
		n := len(idle)
		if n == 0 {
			p.mu.Unlock()
			break
		}
		c := idle[n-1]
		p.idle[stream] = idle[:n-1]
		p.mu.Unlock()
		c.begin(ctx, deadline)
		if time.Since(c.used) < idleTimeout && isReusable(c.Conn) {
			return c, nil
		}
		c.Close()
	}
	conn, err := p.open(ctx, stream)
	if err != nil {
		return nil, err
	}
	c := p.newConn(conn, stream)
	c.begin(ctx, deadline)
	return c, nil
}

func (p *ConnPool) newConn(conn net.Conn, stream bool) *pooledConn {
	c := &pooledConn{Conn: conn, pool: p, remote: conn.RemoteAddr().String(), stream: stream}
	c.in = bufio.NewReader(c)
	return c
}

// open dials a dedicated connection or, if stream is true, opens a stream on the mux session. It
// replaces a missing or broken session. Before any dial, it releases the request's server slot, so that
// other requests can run meanwhile.
func (p *ConnPool) open(ctx context.Context, stream bool) (net.Conn, error) {
	if !stream {
		httpserver.ReleaseSlot(ctx)
		return p.openDedicated(ctx)
	}
	p.mu.Lock()
	session := p.session
	p.mu.Unlock()
	if session != nil {
		if conn, err := session.Open(); err == nil {
			return conn, nil
		}
	}
	httpserver.ReleaseSlot(ctx)
	// Concurrent requests share one dial of the new session. p.opening is a singleflight group with one key.
	opened := p.opening.DoChan("", func() (any, error) { return p.replaceSession(ctx, session) })
	select {
	case o := <-opened:
		if o.Err != nil {
			return nil, o.Err
		}
		return o.Val.(*mux.Session).Open()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// openDedicated dials a connection for one request. If ctx ends first, the dial continues until the pool closes, and
// leaves its connection for the next request. On a slow link, a request whose limit allows for one round trip could
// otherwise never succeed.
func (p *ConnPool) openDedicated(ctx context.Context) (net.Conn, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	type result struct {
		conn net.Conn
		err  error
	}
	const multiplex = false
	dialed := make(chan result)
	abandoned := ctx.Done()
	dialing, cancel := context.WithTimeout(context.Background(), p.dialTimeout)
	go func() {
		defer cancel()
		conn, err := p.connect(dialing, multiplex)
		select {
		case dialed <- result{conn, err}:
		case <-abandoned:
			if err == nil {
				p.put(p.newConn(conn, multiplex))
			}
		}
	}()

	select {
	case r := <-dialed:
		return r.conn, r.err
	case <-abandoned:
		unregister := context.AfterFunc(p.lifetime, cancel)
		context.AfterFunc(dialing, func() { unregister() })
		return nil, ctx.Err()
	}
}

// replaceSession dials a mux session to replace old, which is nil, stalled or broken. The dial outlives the
// cancellation of ctx, because other requests may be waiting for it.
func (p *ConnPool) replaceSession(ctx context.Context, old *mux.Session) (*mux.Session, error) {
	p.mu.Lock()
	next := p.session
	p.mu.Unlock()
	if next != old && next != nil { // another request just opened one; dialing again would leak it
		return next, nil
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), p.dialTimeout)
	defer cancel()
	conn, err := p.connect(ctx, true)
	if err != nil {
		return nil, err
	}
	_ = sessionTimeouts.Set(conn) // without them, the requests still time out

	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		conn.Close()
		return nil, net.ErrClosed
	}
	p.closeIdleLocked(true) // they would keep the old session open
	p.session = mux.Dial(conn)
	return p.session, nil
}

// connect dials the node. If its name now leads to another address, the pool stops using its earlier connections:
// a machine that vanished has not closed them, so each would fail only after a timeout.
func (p *ConnPool) connect(ctx context.Context, multiplex bool) (net.Conn, error) {
	conn, err := fdlimit.Dial(ctx, func() (net.Conn, error) { return p.dial(ctx, multiplex) })
	if err != nil {
		return nil, err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if remote := conn.RemoteAddr().String(); remote != p.remote {
		p.remote = remote
		p.retireLocked()
		p.session = nil
	}
	return conn, nil
}

// nodeMoved reports whether a later dial has reached the node at another address.
func (c *pooledConn) nodeMoved() bool {
	c.pool.mu.Lock()
	defer c.pool.mu.Unlock()
	return c.remote != c.pool.remote
}

// begin sets the context and deadlines for a new request. The first read deadline is at most
// watchDelay away; Read extends it.
func (c *pooledConn) begin(ctx context.Context, deadline time.Time) {
	c.ctx = ctx
	c.deadline = deadline
	c.stop = nil
	_ = c.SetWriteDeadline(deadline)
	_ = c.SetReadDeadline(earlier(deadline, time.Now().Add(watchDelay)))
}

// put returns c to the idle pool, evicting the oldest connection if the pool is full.
func (p *ConnPool) put(c *pooledConn) {
	c.ctx, c.used = nil, time.Now()
	c.renewal = Renewal{}
	p.mu.Lock()
	defer p.mu.Unlock()
	stalled := c.stream && !isReusable(c.Conn) // an idle stream would keep that session open
	if p.closed || stalled || c.remote != p.remote {
		c.Close()
		return
	}
	idle := p.idle[c.stream]
	if len(idle) == maxIdle {
		idle[0].Close()
		idle = slices.Delete(idle, 0, 1)
	}
	p.idle[c.stream] = append(idle, c)
}

// Close closes idle connections. Connections in use close when their request finishes.
func (p *ConnPool) Close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.closed = true
	p.cancel()
	p.retireLocked()
}

// retireLocked closes the idle connections, and the mux session once its requests have finished.
func (p *ConnPool) retireLocked() {
	for stream := range p.idle {
		p.closeIdleLocked(stream)
	}
	if p.session != nil {
		p.session.Retire()
	}
}

// closeIdleLocked closes either the idle streams or the idle dedicated connections.
func (p *ConnPool) closeIdleLocked(stream bool) {
	for _, c := range p.idle[stream] {
		c.Close()
	}
	delete(p.idle, stream)
}

// Read implements io.Reader. After watchDelay, canceling the request's context interrupts it.
func (c *pooledConn) Read(p []byte) (int, error) {
	for {
		n, err := c.Conn.Read(p)
		if n > 0 || !errors.Is(err, os.ErrDeadlineExceeded) {
			return n, err
		}
		if extended := c.extendRead(); !extended {
			return n, err
		}
	}
}

// extendRead sets the next read deadline after one has passed. It returns false if the request has timed
// out, or was abandoned or canceled.
func (c *pooledConn) extendRead() bool {
	now := time.Now()
	if !now.Before(c.deadline) {
		if !now.Before(c.renewal.Until) || !c.renewal.Alive() || c.nodeMoved() {
			return false
		}
		c.deadline = earlier(now.Add(renewalStep), c.renewal.Until)
	}
	next := c.deadline
	if c.renewal.Abandon != nil {
		if c.renewal.Abandon() {
			return false
		}
		next = earlier(next, now.Add(abandonInterval))
	}

	_ = c.SetReadDeadline(next)
	if c.stop == nil {
		httpserver.ReleaseSlot(c.ctx)
		c.stop = context.AfterFunc(c.ctx, func() { _ = c.SetReadDeadline(time.Unix(1, 0)) })
	}
	return c.ctx.Err() == nil // checked last, because the new deadline may have undone an interruption
}

// readResponse reads the response to r into dst. The connection is not reusable if the node is closing it or
// sent trailing data.
func (c *pooledConn) readResponse(r *http.Request, dst *Response) (reusable bool, err error) {
	for range 5 { // skip a bounded number of 1xx responses
		resp, err := http.ReadResponse(c.in, r)
		if err != nil {
			return false, err
		}
		if resp.StatusCode < http.StatusOK {
			continue
		}
		body, err := readBody(resp)
		if err != nil {
			return false, err
		}
		for name := range hopHeaders(resp.Header) {
			resp.Header.Del(name)
		}
		maps.Copy(dst.Header, resp.Header)
		dst.Status, dst.Body = resp.StatusCode, body
		return !resp.Close && c.in.Buffered() == 0, nil
	}
	return false, errors.New("too many 1xx responses")
}

// readBody reads a response body of at most MaxResponse bytes.
func readBody(resp *http.Response) ([]byte, error) {
	if resp.ContentLength >= 0 && resp.ContentLength <= MaxResponse {
		body := make([]byte, resp.ContentLength)
		_, err := io.ReadFull(resp.Body, body)
		return body, err
	}
	body, err := io.ReadAll(io.LimitReader(resp.Body, MaxResponse+1))
	if err == nil && len(body) > MaxResponse {
		err = fmt.Errorf("response body exceeds %d bytes", MaxResponse)
	}
	return body, err
}

// appendRequest serializes r for forwarding. It drops hop-by-hop headers and adds SourceHeader and
// the extra headers.
func appendRequest(b []byte, r *http.Request, body []byte, extra http.Header) []byte {
	add := func(parts ...string) {
		for _, part := range parts {
			b = append(b, part...)
		}
	}
	add(r.Method, " ", r.URL.RequestURI(), " HTTP/1.1\r\n")
	add("Host: ", r.Host, "\r\n")
	if len(body) > 0 || r.Method == http.MethodPost || r.Header["Content-Length"] != nil {
		add("Content-Length: ")
		b = strconv.AppendInt(b, int64(len(body)), 10)
		add("\r\n")
	}
	hopByHop := hopHeaders(r.Header)
	write := func(name string, values []string) {
		for _, value := range values {
			add(name, ": ", value, "\r\n")
		}
	}
	for name, values := range r.Header {
		if name != "Content-Length" && name != SourceHeader && extra[name] == nil && !hopByHop[name] {
			write(name, values)
		}
	}
	if r.RemoteAddr != "" {
		write(SourceHeader, []string{r.RemoteAddr})
	}
	for name, values := range extra {
		write(name, values)
	}
	add("\r\n")
	return append(b, body...)
}

// standardHopHeaders are the headers that are always hop-by-hop. It is read-only.
var standardHopHeaders = map[string]bool{
	"Connection": true, "Keep-Alive": true, "Proxy-Authenticate": true, "Proxy-Authorization": true,
	"Proxy-Connection": true, "Te": true, "Trailer": true, "Transfer-Encoding": true, "Upgrade": true,
}

// hopHeaders returns the set of hop-by-hop headers, which a proxy must not forward: the standard
// ones and those listed in Connection. The caller must not modify it.
func hopHeaders(h http.Header) map[string]bool {
	lists := h["Connection"]
	if len(lists) == 0 || (len(lists) == 1 && strings.EqualFold(lists[0], "keep-alive")) {
		return standardHopHeaders
	}
	names := maps.Clone(standardHopHeaders)
	for _, list := range lists {
		for name := range strings.SplitSeq(list, ",") {
			names[http.CanonicalHeaderKey(strings.TrimSpace(name))] = true
		}
	}
	return names
}

// isReusable reports whether an idle connection is still open and has no unexpected data to read.
func isReusable(c net.Conn) bool {
	if stream, ok := c.(interface{ Silent() bool }); ok {
		return stream.Silent()
	}
	if secure, ok := c.(*tls.Conn); ok {
		c = secure.NetConn()
	}
	s, ok := c.(syscall.Conn)
	if !ok {
		return true
	}
	raw, err := s.SyscallConn()
	if err != nil {
		return false
	}
	quiet := false
	err = raw.Read(func(fd uintptr) bool {
		_, err := syscall.Read(int(fd), make([]byte, 1))
		quiet = err == syscall.EAGAIN
		return true
	})
	return err == nil && quiet
}
