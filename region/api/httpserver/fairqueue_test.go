package httpserver_test

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"runtime"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/region/api/httpserver"
	"github.com/meridian-kms/meridian/region/api/sigv4"
)

// pipelinedConn is a connection whose client has sent all requests in advance and discards
// responses.
type pipelinedConn struct {
	net.Conn
	requests io.Reader
}

func (c pipelinedConn) Read(b []byte) (int, error)  { return c.requests.Read(b) }
func (c pipelinedConn) Write(b []byte) (int, error) { return len(b), nil }

// chanListener accepts the connections sent on a channel.
type chanListener struct {
	net.Listener
	conns chan net.Conn
}

func (l chanListener) Accept() (net.Conn, error) {
	if c, ok := <-l.conns; ok {
		return c, nil
	}
	return nil, io.EOF
}
func (chanListener) Close() error { return nil }

// A pipelining client must not starve other connections.
func TestPipeliningDoesNotStarveOthers(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	const head = "POST / HTTP/1.1\r\n"
	const each = 20
	var mu sync.Mutex
	var served string // one letter per request, naming its client
	var all sync.WaitGroup
	all.Add(2 * each)
	s := httpserver.New(httpserver.Config{Handler: http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		mu.Lock()
		defer mu.Unlock()
		served += r.Host
		all.Done()
	})})
	defer s.Close()
	l := chanListener{conns: make(chan net.Conn, 2)}
	for _, client := range []string{"a", "b"} {
		own, other := net.Pipe()
		defer other.Close()
		l.conns <- pipelinedConn{own, bytes.NewReader(bytes.Repeat([]byte(head+"Host: "+client+"\r\nContent-Length: 0\r\n\r\n"), each))}
	}
	go s.Serve(l)
	all.Wait()
	close(l.conns)
	if n := strings.Count(served[:each], "a"); n < each/4 || n > each*3/4 {
		t.Errorf("served %s", served)
	}
}

// signedWith returns a request whose Authorization header names the given access key.
func signedWith(key string) string {
	return strings.Replace(small, "\r\n\r\n", "\r\nAuthorization: AWS4-HMAC-SHA256 Credential="+key+"/20260101/us-east-1/kms/aws4_request, Signature=0\r\n\r\n", 1)
}

// TestFloodDoesNotDelayOtherAccounts floods the server with slow requests from 30 clients. A client
// in another account must wait only for the request that is currently running.
func TestFloodDoesNotDelayOtherAccounts(t *testing.T) {
	const flood, few = 30, 5
	for name, key := range map[string]func(i int) string{
		"with one access key":      func(int) string { return "flood" },
		"with an access key each":  func(i int) string { return fmt.Sprint("flood", i) },
		"with unknown access keys": func(i int) string { return fmt.Sprint("made-up", i) },
	} {
		t.Run(name, func(t *testing.T) {
			queue := httpserver.NewFairQueue(1)
			queue.SetAccount("quiet", "1")
			queue.SetAccount("flood", "2")
			for i := range flood {
				queue.SetAccount(fmt.Sprint("flood", i), "2")
			}
			var served strings.Builder // guarded by the queue's single slot
			handler := http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
				if err := httpserver.AcquireSlot(r); err != nil {
					t.Error(err)
				}
				if strings.Contains(r.Header.Get("Authorization"), "quiet") {
					served.WriteByte('q')
					return
				}
				served.WriteByte('f')
				time.Sleep(time.Millisecond)
			})
			inVirtualTime(t, httpserver.Config{Handler: handler, FairQueue: queue}, func(t *testing.T, s *httpserver.Server, dial func() *client) {
				c := dial()
				c.send(signedWith("quiet")) // a second active account disables soloFactor
				c.receive()
				served.Reset()
				var all sync.WaitGroup
				for i := range flood {
					one := dial()
					all.Go(func() {
						one.send(signedWith(key(i)))
						one.receive()
					})
				}
				time.Sleep(time.Microsecond) // let all requests queue and the first one start
				for range few {
					c.send(signedWith("quiet"))
					c.receive()
				}
				all.Wait()
				s.Close()
			})
			if want := strings.Repeat("fq", few) + strings.Repeat("f", flood-few); served.String() != want {
				t.Errorf("served %s, want %s", &served, want)
			}
		})
	}
}

// TestOverloadedAccountIsRejected queues more than ten seconds of work for one account.
func TestOverloadedAccountIsRejected(t *testing.T) {
	queue := httpserver.NewFairQueue(1)
	queue.SetAccount("flood", "1")
	queue.SetAccount("quiet", "2")
	slow := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if httpserver.AcquireSlot(r) != nil {
			w.WriteHeader(http.StatusTooManyRequests)
			return
		}
		time.Sleep(4 * time.Second)
	})
	inVirtualTime(t, httpserver.Config{Handler: slow, FairQueue: queue}, func(t *testing.T, s *httpserver.Server, dial func() *client) {
		call := func(key, want string, within time.Duration) {
			t.Helper()
			c, start := dial(), time.Now()
			c.send(signedWith(key))
			if got, took := c.receive(), time.Since(start); got != want || took > within {
				t.Errorf("%s: got %q after %v, want %q", key, got, took, want)
			}
		}
		var all sync.WaitGroup
		for range 13 { // one runs at once, and then four at a time
			all.Go(func() { call("flood", "200 OK", 24*time.Second) })
		}
		time.Sleep(11 * time.Second) // the last four requests have now exceeded maxWait
		call("flood", "429 Too Many Requests", 0)
		call("quiet", "200 OK", 5*time.Second)
		all.Wait()
		call("flood", "200 OK", 4*time.Second)
		s.Close()
	})
}

// TestSlotIsReleasedExplicitly blocks a handler and checks when a second account gets
// the queue's only slot, for each of the server's three kinds of request context.
func TestSlotIsReleasedExplicitly(t *testing.T) {
	const blocked = 10 * time.Second
	wait := func(ctx context.Context) {
		ctx, cancel := context.WithTimeout(ctx, blocked)
		defer cancel()
		<-ctx.Done()
	}
	for name, tt := range map[string]struct {
		block func(context.Context)
		want  time.Duration // until the second request runs
	}{
		"WithTimeout keeps the slot": {wait, blocked},
		"explicit release":           {func(ctx context.Context) { httpserver.ReleaseSlot(ctx); wait(ctx) }, 0},
		"slow in-process request": {func(ctx context.Context) {
			inner := httpserver.New(httpserver.Config{Handler: http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { wait(r.Context()) })})
			defer inner.Close()
			_ = inner.ServeInProcess(ctx, httptest.NewRequest(http.MethodPost, "http://localhost/", nil), time.Now().Add(time.Hour), &httpserver.Response{Header: http.Header{}})
		}, 100 * time.Millisecond},
	} {
		for _, path := range []string{"connection", "in process"} {
			t.Run(name+", "+path, func(t *testing.T) {
				h := http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
					_, _ = io.Copy(io.Discard, r.Body)
					if err := httpserver.AcquireSlot(r); err != nil {
						t.Error(err)
					}
					if sigv4.ScopeAccessKey(r) == "first" {
						tt.block(r.Context())
					}
				})
				queue := httpserver.NewFairQueue(1)
				queue.SetAccount("first", "1")
				inVirtualTime(t, httpserver.Config{Handler: h, FairQueue: queue}, func(t *testing.T, s *httpserver.Server, dial func() *client) {
					send := func(key string) {
						text := signedWith(key)
						if path == "in process" {
							r, err := http.ReadRequest(bufio.NewReader(strings.NewReader(text)))
							if err == nil {
								err = s.ServeInProcess(t.Context(), r, time.Now().Add(time.Hour), &httpserver.Response{Header: http.Header{}})
							}
							if err != nil {
								t.Error(err)
							}
							return
						}
						c := dial()
						c.send(text)
						if got := c.receive(); got != "200 OK" {
							t.Errorf("%s request: got %q, want 200", key, got)
						}
					}
					var first sync.WaitGroup
					first.Go(func() { send("first") })
					synctest.Wait()
					start := time.Now()
					send("second")
					if got := time.Since(start); got != tt.want {
						t.Errorf("second request waited %v, want %v", got, tt.want)
					}
					first.Wait()
					s.Close()
				})
			})
		}
	}
}
