package fdlimit

import (
	"context"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

const (
	// maxReserve is how many descriptors stay free for files, and how many more for forwarding. A low limit
	// reduces both.
	maxReserve = 64
	// minClients are admitted in any case, so that a process that is short of descriptors still responds.
	minClients = 16

	// evictionGrace is the time that a client has to send its next request before it counts as idle.
	evictionGrace = 100 * time.Millisecond
	// maxAdmitWait is how long a new client waits for an idle one, before it displaces one between requests.
	maxAdmitWait = time.Second
	maxDialWait  = 30 * time.Second
	pollInterval = 5 * time.Millisecond
)

// A guard decides, by the descriptors in use, whether a connection may have one.
type guard struct {
	limit         int
	fileReserve   int // descriptors that every connection leaves free
	clientReserve int // descriptors that clients leave free
	isOpen        func(fd int) bool

	// counting is set once a quarter of the descriptors have been in use. Counting takes a system call for each
	// descriptor, which most processes thus never pay.
	counting  atomic.Bool
	dialQueue chan struct{} // held by the one waiting dial that polls
	dialing   atomic.Int64  // permitted dials, whose descriptors may not be open yet

	mu      sync.Mutex
	clients map[Client]admission
}

type admission struct {
	socket socket
	at     time.Time
}

func newGuard(limit int, isOpen func(fd int) bool) *guard {
	fileReserve := min(maxReserve, limit/4)
	return &guard{
		limit:         limit,
		fileReserve:   fileReserve,
		clientReserve: fileReserve + min(maxReserve, limit/8),
		isOpen:        isOpen,
		dialQueue:     make(chan struct{}, 1),
		clients:       map[Client]admission{},
	}
}

// observe notes a new socket. The kernel assigns the lowest free descriptor, so all those below it are in use.
func (g *guard) observe(s socket) {
	if descriptor(s) >= g.limit/4 {
		g.counting.Store(true)
	}
}

func (g *guard) admit(c Client, conn net.Conn) {
	s := socketOf(conn)
	if s == nil {
		return
	}
	g.observe(s)

	start := time.Now()
	grace := evictionGrace
	for g.clientCount() >= minClients {
		if hasRoom := g.makeRoom(g.clientReserve, grace); hasRoom {
			break
		}
		time.Sleep(pollInterval)
		if time.Since(start) >= maxAdmitWait {
			grace = 0
		}
	}

	g.mu.Lock()
	defer g.mu.Unlock()
	g.clients[c] = admission{socket: s, at: time.Now()}
}

func (g *guard) clientCount() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return len(g.clients)
}

func (g *guard) release(c Client) {
	g.mu.Lock()
	defer g.mu.Unlock()
	delete(g.clients, c)
}

func (g *guard) accept(l net.Listener) (net.Conn, error) {
	for {
		conn, err := l.Accept()
		if err != nil {
			return nil, err
		}
		s := socketOf(conn)
		if s == nil {
			return conn, nil
		}
		g.observe(s)
		if hasRoom := g.makeRoom(g.fileReserve, evictionGrace); hasRoom {
			return conn, nil
		}
		conn.Close()
	}
}

func (g *guard) dial(ctx context.Context, dial func() (net.Conn, error)) (net.Conn, error) {
	if !g.counting.Load() {
		return dial()
	}
	if err := g.permitDial(ctx); err != nil {
		return nil, fmt.Errorf("%w (see `ulimit -n`): %w", syscall.EMFILE, err)
	}
	defer g.dialing.Add(-1)
	return dial()
}

// permitDial waits until one more descriptor can be spared, and counts it in g.dialing.
func (g *guard) permitDial(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, maxDialWait)
	defer cancel()
	select {
	case g.dialQueue <- struct{}{}:
		defer func() { <-g.dialQueue }()
	case <-ctx.Done():
		return ctx.Err()
	}

	for ctx.Err() == nil {
		if hasRoom := g.makeRoom(g.fileReserve+1, evictionGrace); hasRoom {
			g.dialing.Add(1)
			return nil
		}
		time.Sleep(pollInterval)
	}
	return ctx.Err()
}

// makeRoom evicts clients whose latest request is as old as grace, until want descriptors are free. It reports
// whether they are.
func (g *guard) makeRoom(want int, grace time.Duration) bool {
	if !g.counting.Load() {
		return true
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	for range g.shortfall(want + int(g.dialing.Load())) {
		victim := g.longestIdle(grace)
		if victim == nil {
			return false
		}
		if evicted := victim.Evict(); !evicted {
			return false
		}
		g.clients[victim].socket.Close() // Evict may close in the background, which a burst would outrun
		delete(g.clients, victim)
	}
	return true
}

// shortfall returns how many descriptors must be closed for want to be free.
func (g *guard) shortfall(want int) int {
	for fd := g.limit - 1; fd >= 0 && want > 0; fd-- { // the highest are the likeliest to be free
		if !g.isOpen(fd) {
			want--
		}
	}
	return want
}

// longestIdle returns the evictable client with the oldest request, or nil if none is as old as grace. The caller
// must hold g.mu.
func (g *guard) longestIdle(grace time.Duration) (victim Client) {
	now := time.Now()
	longest := grace
	for c, admitted := range g.clients {
		since, evictable := c.EvictableSince()
		// The wait for admission was not idleness. Abs allows for a clock that was set back.
		idle := min(now.Sub(since).Abs(), now.Sub(admitted.at))
		if evictable && idle >= longest {
			victim, longest = c, idle
		}
	}
	return victim
}
