package forward

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/region/api/httpserver"
	"github.com/meridian-kms/meridian/region/peer/internal/mux"
	"github.com/meridian-kms/meridian/region/peer/network/memnet"
)

// Canceling the context must interrupt a request to a slow node and close its connection.
func TestCancelInterruptsExchange(t *testing.T) {
	hopByHop, arrived := make(chan struct{}), make(chan struct{})
	node := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { close(arrived); <-hopByHop }))
	defer node.Close()
	defer close(hopByHop)
	w := NewConnPool(func(ctx context.Context, _ bool) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", node.Listener.Addr().String())
	})
	ctx, leave := context.WithCancel(t.Context())
	go func() { <-arrived; leave() }()
	r, _ := http.NewRequestWithContext(ctx, http.MethodPost, node.URL+"/dedicated", nil)
	if sent, err := w.Exchange(ctx, time.Hour, r, nil, nil, &Response{Header: http.Header{}}); !sent || !errors.Is(err, os.ErrDeadlineExceeded) || len(w.idle[false]) > 0 {
		t.Errorf("sent: %v, %v, kept: %d", sent, err, len(w.idle[false]))
	}
}

// TestClosedPoolLeaksNoConnection closes the pool during a dial. The new connection must be closed
// when its request finishes.
func TestClosedPoolLeaksNoConnection(t *testing.T) {
	node := httptest.NewServer(http.NotFoundHandler())
	defer node.Close()
	for _, method := range []string{http.MethodGet, http.MethodPost} { // GET uses a dedicated connection, POST a mux session
		var w *ConnPool
		var conn net.Conn
		w = NewConnPool(func(ctx context.Context, _ bool) (_ net.Conn, err error) {
			w.Close()
			conn, err = new(net.Dialer).DialContext(ctx, "tcp", node.Listener.Addr().String())
			return conn, err
		})
		r, _ := http.NewRequestWithContext(t.Context(), method, node.URL+"/", nil)
		_, _ = w.Exchange(t.Context(), time.Minute, r, nil, nil, &Response{Header: http.Header{}})
		if err := conn.Close(); !errors.Is(err, net.ErrClosed) || w.session != nil {
			t.Errorf("%s: the connection was left open", method)
		}
	}
}

// TestGetRetriesOnStaleConnection simulates a node restart while connections are idle. The wrapper
// hides the socket, as fault injection does, so the pool cannot detect the close in advance.
func TestGetRetriesOnStaleConnection(t *testing.T) {
	node := httptest.NewServer(http.NotFoundHandler())
	defer node.Close()
	w := NewConnPool(func(ctx context.Context, _ bool) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", node.Listener.Addr().String())
		return struct{ net.Conn }{conn}, err
	})
	defer w.Close()
	for range 3 {
		r, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, node.URL+pathMemberStatus, nil)
		a := &Response{Header: http.Header{}}
		if _, err := w.Exchange(t.Context(), time.Minute, r, nil, nil, a); err != nil || a.Status != http.StatusNotFound {
			t.Errorf("Exchange returned status %d and %v, want 404", a.Status, err)
		}
		node.CloseClientConnections()
	}
}

// slotSpy is a context that records attempts to release its fair-queue slot.
type slotSpy struct {
	context.Context
	key      any // the context key that httpserver looks up
	released atomic.Bool
}

func newSlotSpy(ctx context.Context) *slotSpy {
	spy := &slotSpy{Context: ctx}
	httpserver.ReleaseSlot(spy) // captures the key
	return spy
}

func (s *slotSpy) Value(key any) any {
	if s.key == nil {
		s.key = key
	} else if key == s.key {
		s.released.Store(true)
	}
	return s.Context.Value(key)
}

// TestExchangeReleasesSlot checks that a request gives up its fair-queue slot for a dial or a slow
// response, and keeps it for a prompt response on a pooled connection.
func TestExchangeReleasesSlot(t *testing.T) {
	for _, method := range []string{http.MethodGet, http.MethodPost} { // dedicated and multiplexed
		synctest.Test(t, func(t *testing.T) {
			port := listenOn(t, memnet.New().Host(), testHello)
			var delay atomic.Int64
			serve(t, port, http.HandlerFunc(func(http.ResponseWriter, *http.Request) { time.Sleep(time.Duration(delay.Load())) }))
			pool := port.PoolTo(port.Addr().String())
			defer pool.Close()
			for _, step := range []struct {
				name  string
				delay time.Duration
				want  bool
			}{{"dial", 0, true}, {"prompt response", 0, false}, {"slow response", time.Second, true}} {
				delay.Store(int64(step.delay))
				ctx := newSlotSpy(t.Context())
				r := httptest.NewRequest(method, "http://node/", nil)
				if _, err := pool.Exchange(ctx, time.Minute, r, nil, nil, &Response{Header: http.Header{}}); err != nil {
					t.Fatal(err)
				}
				if got := ctx.released.Load(); got != step.want {
					t.Errorf("%s, %s: slot released = %v, want %v", method, step.name, got, step.want)
				}
			}
		})
	}
}

// TestNodeMovesToAnotherAddress silences a node without closing its connections. A probe then finds it elsewhere.
func TestNodeMovesToAnotherAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		host := memnet.New().Host()
		before, after := listenOn(t, host, testHello), listenOn(t, host, testHello)
		ended := make(chan struct{})
		defer close(ended)
		serve(t, before, http.HandlerFunc(func(http.ResponseWriter, *http.Request) { <-ended }))
		serve(t, after, http.NotFoundHandler())
		current := before
		pool := NewConnPool(func(ctx context.Context, multiplex bool) (net.Conn, error) {
			return open(ctx, current.dial, kindByte(kindRPC, multiplex), current.self, current.Addr().String())
		})
		defer pool.Close()

		const limit = 6 * time.Second
		start := time.Now()
		send := func(method string) error {
			renewal := Renewal{Until: start.Add(time.Minute), Alive: func() bool { return true }}
			r := httptest.NewRequest(method, "http://node/", nil)
			_, err := pool.ExchangeRenewing(t.Context(), limit, renewal, r, nil, nil, &Response{Header: http.Header{}})
			return err
		}
		inFlight := make(chan error)
		go func() { inFlight <- send(http.MethodPost) }()
		synctest.Wait()
		current = after
		for _, method := range []string{http.MethodGet, http.MethodPost} { // a probe, and a multiplexed request
			if err := send(method); err != nil {
				t.Errorf("%s after the move: %v", method, err)
			}
		}
		err := <-inFlight
		if err == nil || time.Since(start) != limit {
			t.Errorf("the request in flight ended after %v with %v, want no renewal", time.Since(start), err)
		}
	})
}

// The late response to a request that timed out must not be taken for that of the next request.
func TestTimedOutConnectionIsNotReused(t *testing.T) {
	for _, method := range []string{http.MethodGet, http.MethodPost} { // dedicated and multiplexed
		for _, limit := range []time.Duration{watchDelay / 2, 2 * watchDelay} {
			synctest.Test(t, func(t *testing.T) {
				port := listenOn(t, memnet.New().Host(), testHello)
				serve(t, port, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
					time.Sleep(time.Second)
					io.WriteString(w, r.URL.RawQuery)
				}))
				pool := port.PoolTo(port.Addr().String())
				defer pool.Close()
				send := func(query string, limit time.Duration) (string, error) {
					r := httptest.NewRequest(method, "http://node/?"+query, nil)
					resp := &Response{Header: http.Header{}}
					_, err := pool.Exchange(t.Context(), limit, r, nil, nil, resp)
					return string(resp.Body), err
				}

				if _, err := send("first", limit); !errors.Is(err, os.ErrDeadlineExceeded) {
					t.Fatalf("the first %s returned %v, want a timeout", method, err)
				}
				if got, err := send("second", time.Minute); got != "second" {
					t.Errorf("the second %s got the response %q and %v, want its own", method, got, err)
				}
			})
		}
	}
}

// On a slow link, a request's limit may allow for its own round trip, but not for those of a dial.
func TestDialOutlastsItsRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pool := NewConnPool(func(ctx context.Context, _ bool) (net.Conn, error) {
			select {
			case <-time.After(dialTimeout / 2):
				conn, _ := net.Pipe()
				return conn, nil
			case <-ctx.Done():
				return nil, ctx.Err()
			}
		})
		defer pool.Close()
		get := func() error {
			ctx, cancel := context.WithTimeout(t.Context(), dialTimeout/4)
			defer cancel()
			_, err := pool.get(ctx, time.Now().Add(time.Minute), false)
			return err
		}

		if err := get(); !errors.Is(err, context.DeadlineExceeded) {
			t.Fatalf("the first request got %v, want a timeout", err)
		}
		time.Sleep(dialTimeout)
		if err := get(); err != nil {
			t.Errorf("the second request got no connection: %v", err)
		}
		if err := get(); err == nil { // Close must end this dial, or synctest reports its goroutine
			t.Error("the third request got the connection that is in use")
		}
	})
}

// A stalledNode reads nothing from its multiplexed connections until resume is closed. Those have no buffer.
type stalledNode struct {
	pool   *ConnPool
	resume chan struct{}
	dials  atomic.Int32
	open   atomic.Int32 // connections that the pool has not closed
}

type closeNotifier struct {
	net.Conn
	notify func()
}

func (c closeNotifier) Close() error {
	c.notify()
	return c.Conn.Close()
}

func newStalledNode(t *testing.T) *stalledNode {
	n := &stalledNode{resume: make(chan struct{})}
	n.pool = NewConnPool(func(context.Context, bool) (net.Conn, error) {
		client, server := net.Pipe()
		n.dials.Add(1)
		n.open.Add(1)
		go func() {
			<-n.resume
			_ = mux.Serve(server, respondOK)
		}()
		return closeNotifier{client, sync.OnceFunc(func() { n.open.Add(-1) })}, nil
	})
	t.Cleanup(n.pool.Close)
	return n
}

// respondOK responds to each request on conn, unless its query is "hang".
func respondOK(conn net.Conn) {
	in := bufio.NewReader(conn)
	for {
		r, err := http.ReadRequest(in)
		if err != nil {
			return
		}
		_, _ = io.Copy(io.Discard, r.Body)
		if r.URL.RawQuery != "hang" {
			_, _ = io.WriteString(conn, "HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n")
		}
	}
}

func (n *stalledNode) send(query string, limit time.Duration) error {
	r := httptest.NewRequest(http.MethodPost, "http://node/?"+query, nil)
	body := make([]byte, maxMuxBody)
	_, err := n.pool.Exchange(context.Background(), limit, r, body, nil, &Response{Header: http.Header{}})
	return err
}

// startWaiters sends requests that must all succeed.
func (n *stalledNode) startWaiters(t *testing.T, count int) *sync.WaitGroup {
	var requests sync.WaitGroup
	for range count {
		requests.Go(func() {
			if err := n.send("", time.Minute); err != nil {
				t.Errorf("a request that kept waiting failed: %v", err)
			}
		})
	}
	synctest.Wait()
	return &requests
}

func TestAbandonedRequestFailsNoOther(t *testing.T) {
	for _, others := range []int{1, 300} { // 300 exceed the session's send queue
		synctest.Test(t, func(t *testing.T) {
			n := newStalledNode(t)
			abandoned := make(chan error)
			go func() { abandoned <- n.send("", 2*time.Second) }()
			synctest.Wait()
			waiters := n.startWaiters(t, others)
			if err := <-abandoned; !errors.Is(err, os.ErrDeadlineExceeded) {
				t.Errorf("the abandoned request returned %v, want a timeout", err)
			}

			close(n.resume)
			waiters.Wait()
			if got := n.open.Load(); got != 0 {
				t.Errorf("%d connections are open after the last request, want 0", got)
			}
		})
	}
}

// A machine that vanished does not close its connections, so the next request must not trust the silent one.
func TestSilentSessionIsReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newStalledNode(t)
		waiters := n.startWaiters(t, 3) // these leave idle streams
		close(n.resume)
		waiters.Wait()
		time.Sleep(time.Second)
		_ = n.send("hang", 2*time.Second)

		if err := n.send("", time.Second); err != nil {
			t.Fatal(err)
		}
		if dials, open := n.dials.Load(), n.open.Load(); dials != 2 || open != 1 {
			t.Errorf("%d of %d connections are open, want 1 of 2", open, dials)
		}
	})
}

func TestConnectionsToSilentNodeAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newStalledNode(t)
		defer close(n.resume)
		var requests sync.WaitGroup
		var most int32
		for range 600 {
			requests.Go(func() { _ = n.send("", 1100*time.Millisecond) })
			requests.Go(func() { _ = n.send("", 6*time.Second) })
			time.Sleep(100 * time.Millisecond)
			most = max(most, n.open.Load())
		}
		requests.Wait()
		if most > 7 {
			t.Errorf("%d connections were open, want the current one and one per second of the longest wait", most)
		}
		if got := n.open.Load(); got != 0 {
			t.Errorf("%d connections are open after the last request, want 0", got)
		}
	})
}
