package httpserver_test

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/region/api/httpserver"
	"github.com/meridian-kms/meridian/region/peer/network"
)

const small = "POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 2\r\n\r\n{}"

// pipeListener is a listener for in-memory connections.
type pipeListener struct {
	net.Listener
	conns  chan net.Conn
	closed chan struct{}
}

func (l *pipeListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}
func (l *pipeListener) Close() error { close(l.closed); return nil }

// client is the client end of a test connection.
type client struct {
	net.Conn
	t *testing.T
	r *bufio.Reader
}

func (c *client) send(text string) {
	c.t.Helper()
	if _, err := io.WriteString(c, text); err != nil {
		c.t.Error(err)
	}
}

// receive returns the status of the next response, or "end" if the connection closed.
func (c *client) receive() string {
	a, err := http.ReadResponse(c.r, nil)
	if err != nil {
		return "end"
	}
	if _, err := io.Copy(io.Discard, a.Body); err != nil {
		return a.Status + ", cut off"
	}
	if a.Close {
		return a.Status + ", close"
	}
	return a.Status
}

// inVirtualTime runs a server in a synctest bubble. The function do must stop the server.
func inVirtualTime(t *testing.T, config httpserver.Config, do func(t *testing.T, s *httpserver.Server, dial func() *client)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		s := httpserver.New(config)
		l := &pipeListener{conns: make(chan net.Conn), closed: make(chan struct{})}
		served := make(chan error)
		go func() { served <- s.Serve(l) }()
		do(t, s, func() *client {
			near, far := net.Pipe()
			l.conns <- near
			return &client{far, t, bufio.NewReader(far)}
		})
		if err := <-served; !errors.Is(err, http.ErrServerClosed) {
			t.Errorf("Serve ended with %v", err)
		}
		time.Sleep(time.Second) // net/http lingers before it closes a connection with an unread body
	})
}

// A POST that crosses the server's close of an idle connection fails, so Meridian's own clients must close first.
func TestClientClosesIdleConnectionFirst(t *testing.T) {
	config := httpserver.Config{Handler: http.NotFoundHandler()}
	inVirtualTime(t, config, func(t *testing.T, s *httpserver.Server, dial func() *client) {
		defer s.Close()
		var conn net.Conn
		transport := network.HTTP(nil)
		transport.DialContext = func(context.Context, string, string) (net.Conn, error) {
			conn = dial().Conn
			return conn, nil
		}
		resp, err := (&http.Client{Transport: transport}).Post("http://a/", "", nil)
		if err != nil {
			t.Fatal(err)
		}
		_, _ = io.Copy(io.Discard, resp.Body)
		resp.Body.Close()

		time.Sleep(time.Minute) // half of the server's timeout
		if err := conn.SetDeadline(time.Time{}); !errors.Is(err, io.ErrClosedPipe) {
			t.Errorf("using the idle connection returned %v, want it closed", err)
		}
	})
}

// TestTimeouts stalls clients before a request, during a request and after a response.
func TestTimeouts(t *testing.T) {
	handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, err := io.ReadAll(r.Body); err != nil {
			w.WriteHeader(http.StatusBadRequest)
		}
	})
	inVirtualTime(t, httpserver.Config{Handler: handler}, func(t *testing.T, s *httpserver.Server, dial func() *client) {
		for _, x := range []struct {
			name, input, want string
			after             time.Duration
		}{
			{"nothing at all", "", "end", 10 * time.Second},
			{"half a head", small[:20], "400 Bad Request, close", 10 * time.Second},
			{"half a body", small[:len(small)-1], "400 Bad Request, close", 30 * time.Second},
		} {
			c := dial()
			start := time.Now()
			c.send(x.input)
			if got, after := c.receive(), time.Since(start); got != x.want || after != x.after {
				t.Errorf("client sent %s: got %q after %v", x.name, got, after)
			}
		}
		c := dial()
		for _, pause := range []time.Duration{0, 100 * time.Millisecond, 119 * time.Second, 119 * time.Second} {
			time.Sleep(pause)
			c.send(small)
			if got := c.receive(); got != "200 OK" {
				t.Errorf("after a pause of %v: %s", pause, got)
			}
		}
		start := time.Now()
		if got, after := c.receive(), time.Since(start); got != "end" || after != 2*time.Minute {
			t.Errorf("idle client: got %q after %v", got, after)
		}
		s.Close()
	})
}

// TestSlowHandler checks that earlier read deadlines do not cancel a long-running handler.
func TestSlowHandler(t *testing.T) {
	slow := http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		select {
		case <-r.Context().Done():
			t.Error("context canceled although the client is connected")
		case <-time.After(50 * time.Second):
		}
	})
	inVirtualTime(t, httpserver.Config{Handler: slow}, func(t *testing.T, s *httpserver.Server, dial func() *client) {
		c := dial()
		for range 4 {
			c.send(small)
			if got := c.receive(); got != "200 OK" {
				t.Error(got)
			}
			time.Sleep(100 * time.Second)
		}
		c.send(small + small) // pipelined
		if first, second := c.receive(), c.receive(); first != "200 OK" || second != "200 OK" {
			t.Errorf("pipelined responses = %q and %q, want 200 OK twice", first, second)
		}
		s.Close()
	})
}

// TestDisconnectCancelsContext checks that a client disconnect cancels the request's context.
func TestDisconnectCancelsContext(t *testing.T) {
	arrived, left := make(chan *http.Request, 1), make(chan error, 1)
	wait := http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		arrived <- r
		ctx, cancel := context.WithTimeout(r.Context(), time.Hour)
		defer cancel()
		<-ctx.Done()
		left <- ctx.Err()
	})
	inVirtualTime(t, httpserver.Config{Handler: wait}, func(t *testing.T, s *httpserver.Server, dial func() *client) {
		arrived, left = make(chan *http.Request, 1), make(chan error, 1)
		c := dial()
		c.send(small)
		r := <-arrived
		ctx := r.Context() // unlike r, the context stays valid after the handler returns
		if ctx.Err() != nil {
			t.Errorf("context error: %v", ctx.Err())
		}
		c.Close()
		if err := <-left; !errors.Is(err, context.Canceled) {
			t.Error(err)
		}
		synctest.Wait()
		if ctx.Err() == nil {
			t.Error("context not canceled after the handler returned")
		}
		s.Close()
	})
}

// TestShutdown checks that Shutdown closes idle connections and waits for requests in flight.
func TestShutdown(t *testing.T) {
	inVirtualTime(t, httpserver.Config{Handler: http.HandlerFunc(func(http.ResponseWriter, *http.Request) { time.Sleep(5 * time.Second) })},
		func(t *testing.T, s *httpserver.Server, dial func() *client) {
			unused := dial()
			idle, busy := dial(), dial()
			idle.send(small)
			if got := idle.receive(); got != "200 OK" {
				t.Error(got)
			}
			busy.send(small)
			synctest.Wait()
			start := time.Now()
			ended := make(chan error)
			go func() { ended <- s.Shutdown(t.Context()) }()
			if got, after := idle.receive(), time.Since(start); got != "end" || after != 0 {
				t.Errorf("idle client: got %q after %v", got, after)
			}
			if got, after := unused.receive(), time.Since(start); got != "end" || after != 0 {
				t.Errorf("client without a request: got %q after %v", got, after)
			}
			if got := busy.receive(); got != "200 OK, close" {
				t.Errorf("request in flight: got %q", got)
			}
			if err := <-ended; err != nil || time.Since(start) < 5*time.Second {
				t.Errorf("Shutdown ends with %v after %v", err, time.Since(start))
			}
		})
	inVirtualTime(t, httpserver.Config{Handler: http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		<-r.Context().Done()
	})},
		func(t *testing.T, s *httpserver.Server, dial func() *client) {
			c := dial()
			c.send(small)
			synctest.Wait() // let the handler start
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			if err := s.Shutdown(ctx); !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("Shutdown with a request in flight returned %v", err)
			}
			s.Close()
			if got := c.receive(); got != "end" {
				t.Errorf("after Close: %q", got)
			}
		})
}

// TestPanic checks that a handler panic is logged with its stack and fails only its own request.
func TestPanic(t *testing.T) {
	for _, tt := range []struct {
		name, request string
		handler       http.HandlerFunc
		want          string
		logged        bool
	}{
		{"before writing", small, func(http.ResponseWriter, *http.Request) { panic("broken") }, "500 Internal Server Error, close", true},
		{"after a buffered write", small, func(w http.ResponseWriter, _ *http.Request) {
			_, _ = w.Write([]byte("half"))
			panic("broken")
		}, "end", true},
		{"ErrAbortHandler", small, func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }, "end", false},
		{"after a flush", small, func(w http.ResponseWriter, _ *http.Request) {
			_, _ = w.Write([]byte("half"))
			_ = http.NewResponseController(w).Flush()
			panic("broken")
		}, "200 OK, cut off", true},
	} {
		var log bytes.Buffer
		ended := 0
		inVirtualTime(t, httpserver.Config{
			Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				_, _ = io.Copy(io.Discard, r.Body)
				tt.handler(w, r)
			}),
			Closed: func(net.Conn) { ended++ },
			Log:    slog.New(slog.NewTextHandler(&log, nil)),
		}, func(t *testing.T, s *httpserver.Server, dial func() *client) {
			c := dial()
			c.send(tt.request)
			if got := c.receive(); got != tt.want {
				t.Errorf("%s: got %q, want %q", tt.name, got, tt.want)
			}
			synctest.Wait()
			s.Close()
		})
		if logged := strings.Contains(log.String(), "panic=broken") && strings.Contains(log.String(), "server_test.go"); logged != tt.logged || ended != 1 {
			t.Errorf("%s: %d connections ended, log %q", tt.name, ended, log.String())
		}
	}
}

// longRequest returns a request with the given body.
func longRequest(body string) string {
	return fmt.Sprintf("POST / HTTP/1.1\r\nHost: a\r\nContent-Length: %d\r\n\r\n%s", len(body), body)
}
