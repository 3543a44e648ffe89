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
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/region/httpserver"
)

const small = "POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 2\r\n\r\n{}"

// isPlain says whether a request came past net/http, which puts its server into the context.
func isPlain(r *http.Request) bool { return r.Context().Value(http.ServerContextKey) == nil }

// TestWhatClientsSendIsPlain: requests as clients send them take the short way, and no others do.
func TestWhatClientsSendIsPlain(t *testing.T) {
	var plain []string
	for name, text := range requests() {
		all, some := true, false
		s := httpserver.New(httpserver.Config{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			_, _ = io.Copy(io.Discard, r.Body)
			all, some = all && isPlain(r), true
		})})
		exchange(t, s.Serve, []byte(text), 1<<20)
		if all && some {
			plain = append(plain, name)
		}
	}
	slices.Sort(plain)
	want := []string{"a length with zeros", "a line end and three bytes", "as clients send it", "kept alive", "less than the one before", "line ends between two", "longer than the buffer", "many line ends between two", "three bytes behind one", "two at once"}
	if !slices.Equal(plain, want) {
		t.Errorf("plain are %q", plain)
	}
}

// piped is a listener of connections in memory.
type piped struct {
	net.Listener
	conns  chan net.Conn
	closed chan struct{}
}

func (l *piped) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}
func (l *piped) Close() error { close(l.closed); return nil }

// client is the far end of a connection.
type client struct {
	net.Conn
	t *testing.T
	r *bufio.Reader
}

func (c *client) say(text string) {
	c.t.Helper()
	if _, err := io.WriteString(c, text); err != nil {
		c.t.Error(err)
	}
}

// hear returns the status of the next answer, or how the connection ended.
func (c *client) hear() string {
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

// inVirtualTime runs a server and lets dial connect to it. The server must have ended when do returns.
func inVirtualTime(t *testing.T, config httpserver.Config, do func(t *testing.T, s *httpserver.Server, dial func() *client)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		s := httpserver.New(config)
		l := &piped{conns: make(chan net.Conn), closed: make(chan struct{})}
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
	})
}

// TestTimeouts lets clients be silent: before they say anything, within a request, after an answer.
func TestTimeouts(t *testing.T) {
	answer := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, err := io.ReadAll(r.Body); err != nil {
			w.WriteHeader(http.StatusBadRequest)
		}
	})
	inVirtualTime(t, httpserver.Config{Handler: answer}, func(t *testing.T, s *httpserver.Server, dial func() *client) {
		for _, x := range []struct {
			what, says, hears string
			after             time.Duration
		}{
			{"nothing at all", "", "end", 10 * time.Second},
			{"half a head", small[:20], "400 Bad Request, close", 11 * time.Second},
			{"half a body", small[:len(small)-1], "400 Bad Request, close", 31 * time.Second},
		} {
			c := dial()
			began := time.Now()
			c.say(x.says)
			if got, after := c.hear(), time.Since(began); got != x.hears || after != x.after {
				t.Errorf("a client that says %s hears %q after %v", x.what, got, after)
			}
		}
		c := dial()
		for _, pause := range []time.Duration{0, 100 * time.Millisecond, 119 * time.Second, 119 * time.Second} {
			time.Sleep(pause) // in virtual time
			c.say(small)
			if got := c.hear(); got != "200 OK" {
				t.Errorf("after a pause of %v: %s", pause, got)
			}
		}
		began := time.Now()
		if got, after := c.hear(), time.Since(began); got != "end" || after != 2*time.Minute {
			t.Errorf("a client that says no more hears %q after %v", got, after)
		}
		s.Close()
	})
}

// TestSlowHandler answers after a longer time than any deadline of the connection before.
func TestSlowHandler(t *testing.T) {
	slow := http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		select {
		case <-r.Context().Done():
			t.Error("the caller is taken to have left")
		case <-time.After(50 * time.Second):
		}
	})
	inVirtualTime(t, httpserver.Config{Handler: slow}, func(t *testing.T, s *httpserver.Server, dial func() *client) {
		c := dial()
		for range 4 {
			c.say(small)
			if got := c.hear(); got != "200 OK" {
				t.Error(got)
			}
			time.Sleep(100 * time.Second) // in virtual time
		}
		c.say(small + small) // the second comes while the first is being answered
		if first, second := c.hear(), c.hear(); first != "200 OK" || second != "200 OK" {
			t.Errorf("%s, %s", first, second)
		}
		s.Close()
	})
}

// TestAnAnswerLeavesNothingBehind: a connection may wait for long, and what a handler has put into its room may be a plaintext, sent or not.
func TestAnAnswerLeavesNothingBehind(t *testing.T) {
	var room []byte
	tell := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		room = append(httpserver.Room(w), "sent, and kept back"...)
		_, _ = w.Write(room[:len("sent")])
	})
	inVirtualTime(t, httpserver.Config{Handler: tell}, func(t *testing.T, s *httpserver.Server, dial func() *client) {
		c := dial()
		c.say(small)
		status := c.hear()
		synctest.Wait()
		if status != "200 OK" || len(room) == 0 || len(bytes.Trim(room, "\x00")) > 0 {
			t.Errorf("%s, and the connection keeps %q", status, room)
		}
		s.Close()
	})
}

// TestWhoLeavesIsNotWaitedFor ends the context of a request whose caller is gone.
func TestWhoLeavesIsNotWaitedFor(t *testing.T) {
	arrived, left := make(chan *http.Request, 1), make(chan error, 1)
	wait := http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		arrived <- r
		ctx, cancel := context.WithTimeout(r.Context(), time.Hour)
		defer cancel()
		<-ctx.Done()
		left <- ctx.Err()
	})
	inVirtualTime(t, httpserver.Config{Handler: wait}, func(t *testing.T, s *httpserver.Server, dial func() *client) {
		arrived, left = make(chan *http.Request, 1), make(chan error, 1)
		c := dial()
		c.say(small)
		r := <-arrived
		ctx := r.Context() // it outlives the request
		if ctx.Err() != nil || !isPlain(r) {
			t.Errorf("plain: %v, ended: %v", isPlain(r), ctx.Err())
		}
		c.Close()
		if err := <-left; !errors.Is(err, context.Canceled) {
			t.Error(err)
		}
		synctest.Wait()
		if ctx.Err() == nil {
			t.Error("the context of a request that is over goes on")
		}
		s.Close()
	})
}

// TestShutdown closes idle connections, and lets a call that runs come to its end.
func TestShutdown(t *testing.T) {
	inVirtualTime(t, httpserver.Config{Handler: http.HandlerFunc(func(http.ResponseWriter, *http.Request) { time.Sleep(5 * time.Second) })},
		func(t *testing.T, s *httpserver.Server, dial func() *client) {
			idle, busy := dial(), dial()
			idle.say(small)
			if got := idle.hear(); got != "200 OK" {
				t.Error(got)
			}
			busy.say(small)
			synctest.Wait()
			began := time.Now()
			ended := make(chan error)
			go func() { ended <- s.Shutdown(t.Context()) }()
			if got, after := idle.hear(), time.Since(began); got != "end" || after != 0 {
				t.Errorf("an idle client hears %q after %v", got, after)
			}
			if got := busy.hear(); got != "200 OK, close" {
				t.Errorf("the client that was being answered hears %q", got)
			}
			if err := <-ended; err != nil || time.Since(began) < 5*time.Second {
				t.Errorf("Shutdown ends with %v after %v", err, time.Since(began))
			}
		})
	inVirtualTime(t, httpserver.Config{Handler: http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() })},
		func(t *testing.T, s *httpserver.Server, dial func() *client) {
			c := dial()
			c.say(small)
			synctest.Wait() // until the call runs
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			if err := s.Shutdown(ctx); !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("Shutdown ends with %v while a call runs", err)
			}
			s.Close()
			if got := c.hear(); got != "end" {
				t.Errorf("after Close: %q", got)
			}
		})
}

// TestPanic costs a request its answer, which is 500, and says in the log where. It costs nobody else anything.
func TestPanic(t *testing.T) {
	long := strings.Repeat("x", 20<<10)
	for _, tt := range []struct {
		what, request string
		handler       http.HandlerFunc
		want          string
		logged        bool
	}{
		{"before the answer", small, func(http.ResponseWriter, *http.Request) { panic("broken") }, "500 Internal Server Error, close", true},
		{"in the answer, which had not left", small, func(w http.ResponseWriter, _ *http.Request) {
			_, _ = w.Write([]byte("half"))
			panic("broken")
		}, "500 Internal Server Error, close", true},
		{"to end the connection", small, func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }, "end", false},
		{"to a long request", longRequest(long), func(http.ResponseWriter, *http.Request) { panic("broken") }, "500 Internal Server Error, close", true},
		{"in the answer to a long request, which has begun", longRequest(long), func(w http.ResponseWriter, _ *http.Request) {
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
			c.say(tt.request)
			if got := c.hear(); got != tt.want {
				t.Errorf("%s: the answer is %q, want %q", tt.what, got, tt.want)
			}
			synctest.Wait()
			s.Close()
		})
		if logged := strings.Contains(log.String(), "panic=broken") && strings.Contains(log.String(), "server_test.go"); logged != tt.logged || ended != 1 {
			t.Errorf("%s: %d connections ended, log %q", tt.what, ended, log.String())
		}
	}
}

// longRequest is a request that is not plain.
func longRequest(body string) string {
	return fmt.Sprintf("POST / HTTP/1.1\r\nHost: a\r\nContent-Length: %d\r\n\r\n%s", len(body), body)
}

// TestAnswers compares answers of all kinds with those of net/http.
func TestAnswers(t *testing.T) {
	for name, h := range map[string]http.HandlerFunc{
		"nothing":    func(http.ResponseWriter, *http.Request) {},
		"a status":   func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(418); w.WriteHeader(200) },
		"no content": func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(204); _, _ = w.Write([]byte("x")) },
		"a body of a type": func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "a/b")
			_, _ = w.Write([]byte("x"))
		},
		"a page": func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write([]byte("<html>")) },
		"a header too many": func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("X-A", "b\r\nX-C: d\r\n\r\nHTTP/1.1 200 OK")
		},
		"two values": func(w http.ResponseWriter, _ *http.Request) { w.Header()["X-A"] = []string{"b", "c"} },
		"the end":    func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("Connection", "close") },
		"a length": func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Length", "1")
			_, _ = w.Write([]byte("x"))
		},
	} {
		got := exchange(t, httpserver.New(httpserver.Config{Handler: h}).Serve, []byte(small+small), 1<<20)
		want := exchange(t, (&http.Server{Handler: h}).Serve, []byte(small+small), 1<<20)
		if !slices.Equal(got, want) {
			t.Errorf("%s: %q, by net/http %q", name, got, want)
		}
	}
}
