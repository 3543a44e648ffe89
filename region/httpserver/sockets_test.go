package httpserver

import (
	"net"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// fakeSocket is a connection that seems to have a descriptor.
type fakeSocket struct {
	net.Conn
	closed atomic.Bool
}

func (*fakeSocket) SyscallConn() (syscall.RawConn, error) { return nil, syscall.EINVAL }

func (s *fakeSocket) Close() error {
	s.closed.Store(true)
	return nil
}

func TestSocketBudget(t *testing.T) {
	for _, tt := range []struct {
		name        string
		client      func(*socketBudget, *trackedConn) // holds the only socket
		wantWait    time.Duration
		wantEvicted bool
	}{
		{"gone", (*socketBudget).release, 0, false},
		{"idle", func(*socketBudget, *trackedConn) {}, evictionGrace, true},
		{"in a request", func(_ *socketBudget, tc *trackedConn) { tc.busy.Store(true) }, maxBusy + socketPollInterval, true},
		{"always between requests", func(_ *socketBudget, tc *trackedConn) {
			for !tc.busy.Load() {
				tc.since.Store(time.Now().UnixNano())
				time.Sleep(evictionGrace / 2)
			}
		}, maxSocketWait, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			budget := newSocketBudget(1)
			socket := new(fakeSocket)
			first := newTrackedConn(socket, nil)
			budget.acquire(first)
			go tt.client(budget, first)
			synctest.Wait()

			start := time.Now()
			inMemory, _ := net.Pipe()
			budget.acquire(newTrackedConn(inMemory, nil)) // does not count
			budget.acquire(newTrackedConn(new(fakeSocket), nil))
			waited, evicted := time.Since(start), socket.closed.Load()
			if waited != tt.wantWait || evicted != tt.wantEvicted || len(budget.open) != 1 {
				t.Errorf("%s: waited %v, evicted: %v, %d open; want %v, %v, 1",
					tt.name, waited, evicted, len(budget.open), tt.wantWait, tt.wantEvicted)
			}
			time.Sleep(evictionGrace) // lets the client end
		})
	}
}
