package fdlimit

import (
	"errors"
	"net"
	"slices"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

const (
	testLimit  = 1024
	maxClients = testLimit - 2*maxReserve
)

// table is the descriptor table of a fake process, with its guard.
type table struct {
	*guard
	used [testLimit]bool
}

func inProcess(t *testing.T, test func(*testing.T, *table)) {
	synctest.Test(t, func(t *testing.T) {
		p := new(table)
		p.guard = newGuard(testLimit, func(fd int) bool { return p.used[fd] })
		test(t, p)
	})
}

func (tab *table) open() *fakeSocket {
	fd := slices.Index(tab.used[:], false)
	tab.used[fd] = true
	return &fakeSocket{table: tab, fd: fd}
}

func (tab *table) connect() (net.Conn, error) { return tab.open(), nil }

func (tab *table) free() int { return testLimit - tab.shortfall(testLimit) }

func (tab *table) admitClients(n int, state clientState) {
	for range n {
		tab.admit(&fakeClient{state}, tab.open())
	}
}

type fakeSocket struct {
	net.Conn
	table *table
	fd    int
}

func (s *fakeSocket) SyscallConn() (syscall.RawConn, error) { return rawConn{fd: s.fd}, nil }

func (s *fakeSocket) Close() error {
	s.table.used[s.fd] = false
	return nil
}

type rawConn struct {
	syscall.RawConn
	fd int
}

func (c rawConn) Control(f func(uintptr)) error {
	f(uintptr(c.fd))
	return nil
}

type clientState func() (since time.Time, evictable bool)

func idle() (time.Time, bool)            { return time.Time{}, true }
func betweenRequests() (time.Time, bool) { return time.Now(), true }
func inRequest() (time.Time, bool)       { return time.Time{}, false }

type fakeClient struct{ state clientState }

func (c *fakeClient) EvictableSince() (time.Time, bool) { return c.state() }
func (c *fakeClient) Evict() bool                       { return true }

func TestNewClientWaitsOnlyAtTheReserve(t *testing.T) {
	for _, tt := range []struct {
		name           string
		files, clients int
		state          clientState
		want           time.Duration
	}{
		{"held requests leave room", 0, maxClients - 1, inRequest, 0},
		{"idle clients", 0, maxClients, idle, evictionGrace},
		{"active clients", 0, maxClients, betweenRequests, maxAdmitWait},
		{"files count", maxClients - minClients, minClients, idle, evictionGrace},
		{"a few clients always fit", maxClients, minClients - 1, idle, 0},
	} {
		inProcess(t, func(t *testing.T, tab *table) {
			for range tt.files {
				tab.open()
			}
			start := time.Now()
			tab.admitClients(tt.clients+1, tt.state)
			if got := time.Since(start); got != tt.want {
				t.Errorf("%s: waited %v, want %v", tt.name, got, tt.want)
			}
		})
	}
}

func TestInMemoryClientDoesNotCount(t *testing.T) {
	inProcess(t, func(t *testing.T, tab *table) {
		conn, _ := net.Pipe()
		tab.admit(&fakeClient{idle}, conn)
		if got := tab.clientCount(); got != 0 {
			t.Errorf("the guard tracks %d clients, want 0", got)
		}
	})
}

// An eviction frees a low descriptor, so the number of the next one says nothing about how many are free.
func TestIdleClientsNeverTakeTheReserve(t *testing.T) {
	inProcess(t, func(t *testing.T, tab *table) {
		tab.admitClients(2*testLimit, idle)
		if got := tab.free(); got != tab.clientReserve {
			t.Errorf("%d descriptors are free, want %d", got, tab.clientReserve)
		}
	})
}

func TestDialLeavesDescriptorsForFiles(t *testing.T) {
	for _, tt := range []struct {
		name  string
		state clientState
		want  error
	}{
		{"idle clients", idle, nil},
		{"held requests", inRequest, syscall.EMFILE},
	} {
		inProcess(t, func(t *testing.T, tab *table) {
			tab.admitClients(maxClients, tt.state)
			for i := range maxReserve {
				if _, err := tab.dial(t.Context(), tab.connect); err != nil {
					t.Fatalf("%s: dial %d: %v, want room to forward", tt.name, i, err)
				}
			}
			if _, err := tab.dial(t.Context(), tab.connect); !errors.Is(err, tt.want) {
				t.Errorf("%s: one more dial returned %v, want %v", tt.name, err, tt.want)
			}
			if got := tab.free(); got != maxReserve {
				t.Errorf("%s: %d descriptors are free, want %d", tt.name, got, maxReserve)
			}
		})
	}
}

// backlog is a listener at which some connections wait.
type backlog struct {
	net.Listener
	table   *table
	waiting int
}

func (b *backlog) Accept() (net.Conn, error) {
	if b.waiting == 0 {
		return nil, net.ErrClosed
	}
	b.waiting--
	return b.table.connect()
}

func TestAcceptClosesReservedDescriptors(t *testing.T) {
	inProcess(t, func(t *testing.T, tab *table) {
		l := &backlog{table: tab, waiting: testLimit}
		for l.waiting > 0 {
			_, _ = tab.accept(l) // fails once the backlog is empty
		}
		if got := tab.free(); got != maxReserve {
			t.Errorf("%d descriptors are free, want %d", got, maxReserve)
		}
	})
}
