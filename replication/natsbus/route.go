package natsbus

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/meridian-kms/meridian/replication"
	"github.com/meridian-kms/meridian/replication/trace"
)

// How a node is dialed. A link may be slow, and is found out to be so only by waiting.
const (
	slowestTrip = 2 * time.Minute // there and back, at most
	// dialPatience is how long a request waits for a connection before it asks the next node. The dial goes on, so that
	// a slow link has its connection later, and a node that is cut off hides no other.
	dialPatience = time.Second
	redialFirst  = 100 * time.Millisecond
	redialAtMost = time.Second
)

// silence is how long a node may be silent before the next one is asked as well, and more where answers took long lately.
const silence = 4 * time.Second

// route is the way to another Region: its nodes, and the one that answered last.
type route struct {
	bus *Bus

	mu    sync.Mutex
	nodes []*node       // replaced, never changed
	first int           // index of the node to ask first
	trip  time.Duration // that an answer took lately
}

func newRoute(b *Bus, nodes []Node) *route {
	r := &route{bus: b}
	r.set(nodes)
	return r
}

// set replaces the nodes. Connections to those that stay are kept, those to others are closed.
func (r *route) set(nodes []Node) {
	r.mu.Lock()
	var next, gone []*node
	for _, n := range nodes {
		i := slices.IndexFunc(r.nodes, func(old *node) bool { return old.Node == n })
		if i < 0 {
			next = append(next, newNode(r.bus, n))
		} else {
			next = append(next, r.nodes[i])
		}
	}
	for _, old := range r.nodes {
		if !slices.Contains(next, old) {
			gone = append(gone, old)
		}
	}
	r.nodes = next
	r.mu.Unlock()
	for _, n := range gone {
		n.close()
	}
}

// outcome is what came of asking a node.
type outcome struct {
	at     int // index of the node
	answer []byte
	err    error
}

// request asks the nodes in turn until one answers. One that fails is followed by the next at once. One that is silent may
// be slow: it is still listened to when the next is asked. The whole is bounded by ctx.
func (r *route) request(ctx context.Context, subject string, data []byte) ([]byte, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	nodes, first, patience := r.start()
	outcomes := make(chan outcome, len(nodes))
	next := time.NewTimer(0)
	defer next.Stop()
	var failures error
	for asked, failed, begun := 0, 0, time.Now(); failed < len(nodes); {
		select {
		case <-ctx.Done():
			return nil, fmt.Errorf("%w: %w", replication.ErrNoAnswer, errors.Join(ctx.Err(), failures))
		case <-next.C:
			if asked == len(nodes) {
				continue
			}
			at := (first + asked) % len(nodes)
			asked++
			go func() {
				answer, err := nodes[at].request(ctx, subject, data)
				outcomes <- outcome{at, answer, err}
			}()
			next.Reset(patience)
		case o := <-outcomes:
			if o.err == nil {
				r.answered(o.at, time.Since(begun))
				return o.answer, nil
			}
			failed++
			failures = errors.Join(failures, fmt.Errorf("%s: %w", nodes[o.at].Name, o.err))
			r.passOver(o.at, len(nodes))
			next.Reset(0)
		}
	}
	return nil, fmt.Errorf("%w: %w", replication.ErrUnreachable, failures)
}

func (r *route) start() (nodes []*node, first int, patience time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.nodes, r.first, min(max(silence, 3*r.trip), slowestTrip)
}

// answered makes a node the first to ask.
func (r *route) answered(at int, trip time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.first, r.trip = at, max(trip, r.trip/2)
}

// passOver makes another node the first to ask, if it was the one that failed.
func (r *route) passOver(at, nodes int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.first == at {
		r.first = (at + 1) % nodes
	}
}

// heard has nodes dialed again at once that could not be reached: their Region has spoken, so it may be back.
func (r *route) heard() {
	nodes, _, _ := r.start()
	for _, n := range nodes {
		n.mu.Lock()
		n.retryAt = time.Time{}
		n.mu.Unlock()
	}
}

func (r *route) close() { r.set(nil) }

// errDialing is why a node is passed over whose connection takes long.
var errDialing = errors.New("still connecting")

// errGone is why a node is not asked that was removed from its Region.
var errGone = errors.New("it was removed from its Region")

// node is one node of another Region and the connection to it.
type node struct {
	Node
	bus    *Bus
	ctx    context.Context // ends with the node: nothing is dialed any more
	cancel context.CancelFunc

	mu      sync.Mutex
	raw     net.Conn // newest that was dialed
	conn    *nats.Conn
	closed  <-chan struct{} // of conn
	dialing chan struct{}   // closed when the dial that runs has ended
	begun   time.Time       // when it began
	delay   time.Duration   // after a dial that failed
	retryAt time.Time
	err     error
}

func newNode(b *Bus, of Node) *node {
	n := &node{bus: b, Node: of}
	n.ctx, n.cancel = context.WithCancel(b.ctx)
	return n
}

// request sends data and waits for the answer.
func (n *node) request(ctx context.Context, subject string, data []byte) ([]byte, error) {
	conn, err := n.connect(ctx)
	if err != nil {
		return nil, err
	}
	drop, duplicate := n.bus.config.Fate(n.Name)
	if drop {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	if duplicate {
		_ = conn.PublishRequest(subject, inbox(n.bus.config.Region)+".duplicate", data)
	}
	m, err := conn.RequestMsgWithContext(ctx, message(ctx, subject, data))
	if err != nil {
		return nil, err
	}
	if len(m.Data) > replication.MaxEnvelope {
		return nil, fmt.Errorf("answer of %d bytes: too large", len(m.Data))
	}
	return m.Data, nil
}

// message is a request, with the trace that it belongs to beside the envelope.
func message(ctx context.Context, subject string, data []byte) *nats.Msg {
	m := &nats.Msg{Subject: subject, Data: data}
	if parent := trace.Parent(ctx); parent != "" {
		m.Header = nats.Header{trace.Header: {parent}}
	}
	return m
}

// connect returns the connection, dialing if there is none. One dial runs at a time, in a goroutine
// of its own, so that a caller that gives up does not end it for the others.
func (n *node) connect(ctx context.Context) (*nats.Conn, error) {
	n.mu.Lock()
	if n.conn != nil && !n.conn.IsClosed() {
		defer n.mu.Unlock()
		return n.conn, nil
	}
	if n.dialing == nil {
		if n.err != nil && time.Now().Before(n.retryAt) {
			defer n.mu.Unlock()
			return nil, n.err
		}
		if err := n.bus.ctx.Err(); err != nil {
			defer n.mu.Unlock()
			return nil, err
		}
		if n.ctx.Err() != nil {
			defer n.mu.Unlock()
			return nil, errGone
		}
		n.dialing, n.begun = make(chan struct{}), time.Now()
		go n.dial(n.dialing)
	}
	dialing, patience := n.dialing, time.NewTimer(time.Until(n.begun.Add(dialPatience)))
	n.mu.Unlock()

	defer patience.Stop()
	select {
	case <-dialing:
	case <-patience.C:
		return nil, errDialing
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.conn == nil {
		return nil, n.err
	}
	return n.conn, nil
}

// dial makes a connection and publishes the outcome by closing done.
func (n *node) dial(done chan struct{}) {
	c := n.bus.config
	closed := make(chan struct{})
	conn, err := nats.Connect("nats://"+n.Addr,
		nats.Name(c.Region), nats.Nkey(c.NKey, c.Sign), nats.SetCustomDialer(dialer{n}),
		nats.SkipHostLookup(), nats.CustomInboxPrefix(inbox(c.Region)), nats.NoReconnect(), nats.NoEcho(),
		nats.IgnoreDiscoveredServers(), nats.Timeout(slowestTrip),
		nats.PingInterval(pingInterval), nats.MaxPingsOutstanding(maxPings),
		nats.ClosedHandler(func(*nats.Conn) { close(closed) }), nats.ErrorHandler(n.bus.logError))

	if err == nil && (conn.MaxPayload() < maxPayload || !conn.HeadersSupported()) { // which an old one says before anything is secured
		conn.Close()
		<-closed
		err = errors.New("what the server said about itself was changed on the way")
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	defer close(done)
	n.dialing, n.conn = nil, nil
	if err != nil {
		n.delay = min(max(2*n.delay, redialFirst), redialAtMost)
		n.retryAt, n.err = time.Now().Add(n.delay), fmt.Errorf("connect: %w", err)
		return
	}
	n.conn, n.closed, n.delay, n.err = conn, closed, 0, nil
}

// close ends the connection, also one that is being made, and waits until it has.
func (n *node) close() {
	n.cancel()
	n.mu.Lock()
	if n.raw != nil {
		n.raw.Close()
	}
	dialing := n.dialing
	n.mu.Unlock()
	if dialing != nil {
		<-dialing
	}
	n.mu.Lock()
	conn, closed := n.conn, n.closed
	n.mu.Unlock()
	if conn != nil {
		conn.Close()
		<-closed
	}
}

// dialer gives nats.go the bus's dialer, bounded in time and by the node's life.
type dialer struct{ node *node }

// Dial implements nats.CustomDialer. While nats.go waits for the first word of a server, it cannot be told to give up,
// even if the machine has lost its power.
func (d dialer) Dial(network, addr string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(d.node.ctx, slowestTrip)
	defer cancel()
	conn, err := d.node.bus.config.Dial(ctx, network, addr)
	if err != nil {
		return nil, err
	}
	d.node.mu.Lock()
	if d.node.raw = conn; d.node.ctx.Err() != nil {
		conn.Close()
	}
	d.node.mu.Unlock()
	if settings := d.node.bus.config.TLS; settings != nil {
		return secure(ctx, conn, settings(addr))
	}
	return conn, nil
}

// SkipTLSHandshake tells nats.go that Dial has done it.
func (d dialer) SkipTLSHandshake() bool { return true }
