package natsbus_test

import (
	"context"
	"errors"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/replication"
	"github.com/meridian-kms/meridian/replication/bustest"
	"github.com/meridian-kms/meridian/replication/natsbus"
)

func TestLeaderResubscribesAfterDisconnect(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := pair(t, memory(), 1, nil)
		stop := bustest.Serve(t, b.buses[0], respondWith("here"))
		for i := range 2 {
			if err := b.servers[0].DisconnectLeader(); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Second)
			if got, err := request(t, a.buses[0], west); err != nil || got != "here" {
				t.Fatalf("after disconnect %d: %q, %v", i+1, got, err)
			}
		}
		stop()
		if _, err := request(t, a.buses[0], west); !errors.Is(err, replication.ErrNotReady) {
			t.Errorf("after the term has ended: %v", err)
		}
	})
}

// timedOutConn is a connection whose writes all fail once timedOut is set, as those of TLS do after one timeout.
type timedOutConn struct {
	net.Conn
	timedOut *atomic.Bool
}

func (c timedOutConn) Write(p []byte) (int, error) {
	if c.timedOut.Load() {
		return 0, os.ErrDeadlineExceeded
	}
	return c.Conn.Write(p)
}

func TestWriteTimeoutEndsConnection(t *testing.T) {
	// nats.go writes a small message in the background, and a large one in the caller's goroutine.
	for name, size := range map[string]int{"small": 1, "large": 100_000} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var latest atomic.Pointer[atomic.Bool]
				a, b := pair(t, memory(), 1, func(c *natsbus.Config) {
					dial := c.Dial
					c.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
						conn, err := dial(ctx, network, addr)
						latest.Store(new(atomic.Bool))
						return timedOutConn{conn, latest.Load()}, err
					}
				})
				bustest.Serve(t, b.buses[0], respondWith("here"))
				if _, err := request(t, a.buses[0], west); err != nil {
					t.Fatal(err)
				}

				latest.Load().Store(true)
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				defer cancel()
				if _, err := a.buses[0].Request(ctx, west, replication.KindStatus, make([]byte, size)); err == nil {
					t.Fatal("a request succeeded although its write timed out")
				}
				synctest.Wait()
				if _, err := request(t, a.buses[0], west); err != nil {
					t.Errorf("the next request failed: %v", err)
				}
			})
		})
	}
}

// fullConn is a connection whose writes block until Close once full is set, as they do in a partition.
type fullConn struct {
	net.Conn
	full    *atomic.Bool
	blocked func() // called when a write blocks
	closed  context.Context
	close   context.CancelFunc
}

func (c *fullConn) Write(p []byte) (int, error) {
	if c.full.Load() {
		c.blocked()
		<-c.closed.Done()
	}
	return c.Conn.Write(p)
}

func (c *fullConn) Close() error {
	c.close()
	return c.Conn.Close()
}

// TestBlockedWriteStallsNothingElse runs in real time, because nats.go's callers wait for a mutex, which stops
// virtual time. Only the test's last step ends the blocked write, so a step that waits for it hangs.
func TestBlockedWriteStallsNothingElse(t *testing.T) {
	var full atomic.Bool
	blocked, sending := make(chan struct{}), make(chan struct{}, 2)
	closed, closeConn := context.WithCancel(t.Context())
	defer closeConn()
	a, b := pair(t, memory(), 1, func(c *natsbus.Config) {
		if c.Region != east {
			return
		}
		dial := c.Dial
		c.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
			conn, err := dial(ctx, network, addr)
			return &fullConn{conn, &full, sync.OnceFunc(func() { close(blocked) }), closed, closeConn}, err
		}
		c.InjectFault = func(string) (drop, duplicate bool) { // called between getting the connection and using it
			if full.Load() {
				sending <- struct{}{}
			}
			return false, false
		}
	})
	bustest.Serve(t, a.buses[0], respondWith("east"))
	bustest.Serve(t, b.buses[0], respondWith("west"))
	step := func(name string, run func()) {
		t.Helper()
		done := make(chan struct{})
		go func() {
			defer close(done)
			run()
		}()
		select {
		case <-done:
		case <-time.After(time.Minute):
			t.Fatalf("%s hangs", name)
		}
	}
	roundTrip := func(from *region, to string) {
		for {
			_, err := from.buses[0].Request(closed, to, replication.KindStatus, nil)
			if !errors.Is(err, replication.ErrNotReady) { // a busy machine may still be dialing
				if err != nil {
					t.Errorf("request to %s: %v", to, err)
				}
				return
			}
		}
	}
	step("the first request", func() { roundTrip(a, west) })

	full.Store(true)
	go a.buses[0].Request(closed, west, replication.KindStatus, nil)
	step("filling the connection", func() {
		<-sending
		<-blocked
	})
	step("a precheck", func() {
		ctx, cancel := context.WithCancel(closed)
		go func() {
			<-sending
			cancel()
		}()
		if _, err := a.buses[0].Request(ctx, west, replication.KindPrecheck, nil); !errors.Is(err, replication.ErrNoResponse) {
			t.Errorf("the precheck returned %v", err)
		}
	})
	step("a request in the other direction", func() { roundTrip(b, east) })
	step("Close", a.buses[0].Close)
}
