package httpserver

import (
	"net"
	"sync"
	"syscall"
	"time"

	"github.com/meridian-kms/meridian/internal/fdlimit"
)

const (
	reservedFiles = 128 // descriptors that the process needs without any client
	minSockets    = 16

	// evictionGrace is the time that a client has to send its next request before it counts as idle.
	evictionGrace = 100 * time.Millisecond
	// maxSocketWait is how long a new connection waits for an idle one, before it displaces one between requests.
	maxSocketWait      = time.Second
	socketPollInterval = 5 * time.Millisecond
)

// processSockets is shared by all servers, as the descriptors are. A request may need a second descriptor to be
// forwarded, so clients get half of those that are not reserved.
var processSockets = newSocketBudget(max(minSockets, (fdlimit.Max()-reservedFiles)/2))

// A socketBudget limits the file descriptors that accepted connections hold. Without it, clients could take them
// all, and a node exits if its store cannot open a file.
type socketBudget struct {
	limit int

	mu   sync.Mutex
	open map[*trackedConn]net.Conn // the socket under each connection
}

func newSocketBudget(limit int) *socketBudget {
	return &socketBudget{limit: limit, open: map[*trackedConn]net.Conn{}}
}

// acquire blocks until tc fits in the budget, which takes at most maxBusy. Later clients wait in the kernel's
// backlog, where they hold no descriptor.
func (b *socketBudget) acquire(tc *trackedConn) {
	socket := socketOf(tc.Conn)
	if socket == nil {
		return
	}
	start := time.Now()
	grace := evictionGrace
	for {
		if acquired := b.tryAcquire(tc, socket, grace); acquired {
			return
		}
		time.Sleep(socketPollInterval)
		if time.Since(start) >= maxSocketWait {
			grace = 0
		}
	}
}

// tryAcquire adds tc if there is room, or if it can evict a connection whose latest request is as old as grace.
func (b *socketBudget) tryAcquire(tc *trackedConn, socket net.Conn, grace time.Duration) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	now := time.Now().UnixNano()
	if len(b.open) >= b.limit {
		victim := oldestEvictable(b.open)
		if victim == nil || time.Duration(now-victim.since.Load()).Abs() < grace {
			return false
		}
		if evicted := victim.evict(); !evicted {
			return false
		}
		b.open[victim].Close() // evict closes in the background, which a burst of connections would outrun
		delete(b.open, victim)
	}
	tc.since.Store(now) // its wait was not idleness
	b.open[tc] = socket
	return true
}

func (b *socketBudget) release(tc *trackedConn) {
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.open, tc)
}

// socketOf returns the socket under c's TLS wrappers, or nil for a multiplexed stream or an in-memory connection.
func socketOf(c net.Conn) net.Conn {
	switch inner := c.(type) {
	case syscall.Conn:
		return c
	case interface{ NetConn() net.Conn }:
		return socketOf(inner.NetConn())
	}
	return nil
}
