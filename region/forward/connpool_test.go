package forward

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"testing"
	"time"
)

// A caller that leaves while its node is slow frees the connection.
func TestNobodyWaitsForALeavingCaller(t *testing.T) {
	left, arrived := make(chan struct{}), make(chan struct{})
	node := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { close(arrived); <-left }))
	defer node.Close()
	defer close(left)
	w := NewConnPool(func(ctx context.Context, many bool) (net.Conn, error) {
		if many {
			return nil, ErrNotShared
		}
		return new(net.Dialer).DialContext(ctx, "tcp", node.Listener.Addr().String())
	})
	ctx, leave := context.WithCancel(t.Context())
	go func() { <-arrived; leave() }()
	r, _ := http.NewRequestWithContext(ctx, http.MethodPost, node.URL+"/", nil)
	if sent, err := w.Exchange(ctx, time.Hour, r, nil, nil, &Answer{Header: http.Header{}}); !sent || !errors.Is(err, os.ErrDeadlineExceeded) || len(w.idle[false]) > 0 {
		t.Errorf("sent: %v, %v, kept: %d", sent, err, len(w.idle[false]))
	}
}

// TestAClosedPoolKeepsNothing: a connection that is dialed or in use while the pool is closed ends with its request.
func TestAClosedPoolKeepsNothing(t *testing.T) {
	node := httptest.NewServer(http.NotFoundHandler())
	defer node.Close()
	for _, method := range []string{http.MethodGet, http.MethodPost} { // a connection of its own, and a session
		var w *ConnPool
		var conn net.Conn
		w = NewConnPool(func(ctx context.Context, _ bool) (_ net.Conn, err error) {
			w.Close()
			conn, err = new(net.Dialer).DialContext(ctx, "tcp", node.Listener.Addr().String())
			return conn, err
		})
		r, _ := http.NewRequestWithContext(t.Context(), method, node.URL+"/", nil)
		_, _ = w.Exchange(t.Context(), time.Minute, r, nil, nil, &Answer{Header: http.Header{}})
		if err := conn.Close(); !errors.Is(err, net.ErrClosed) || w.session != nil {
			t.Errorf("%s: the connection was left open", method)
		}
	}
}

// TestAQuestionIsAskedAgain where the node was started anew while connections to it waited. One that goes through a fault cannot tell that
// it has ended.
func TestAQuestionIsAskedAgain(t *testing.T) {
	node := httptest.NewServer(http.NotFoundHandler())
	defer node.Close()
	w := NewConnPool(func(ctx context.Context, _ bool) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", node.Listener.Addr().String())
		return struct{ net.Conn }{conn}, err
	})
	defer w.Close()
	for range 3 {
		r, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, node.URL+pathStanding, nil)
		a := &Answer{Header: http.Header{}}
		if _, err := w.Exchange(t.Context(), time.Minute, r, nil, nil, a); err != nil || a.Status != http.StatusNotFound {
			t.Errorf("%v %v", a, err)
		}
		node.CloseClientConnections()
	}
}
