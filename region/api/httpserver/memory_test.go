package httpserver_test

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/region/api/httpserver"
)

const mebibyte = 1 << 20

// TestMemoryEvictsStalledClients stalls twice as many clients as fit in the limit, at each stage at
// which a request holds much memory.
func TestMemoryEvictsStalledClients(t *testing.T) {
	// Go 1.27 accepts 500 fields. Each of these has 128 bytes, and takes as many again when parsed.
	fields := strings.Repeat("A: "+strings.Repeat("v", 123)+"\r\n", 490)
	const unfinished = "Host: a\r\nContent-Length: 9\r\n\r\n{"
	large := make([]byte, mebibyte)
	stream := func(w http.ResponseWriter, r *http.Request) { _, _ = io.Copy(io.Discard, httpserver.Stream(w, r)) }
	for _, tc := range []struct {
		name, request string
		bytes         int // that the request holds
		handle        http.HandlerFunc
	}{
		{name: "unfinished headers", request: "GET / HTTP/1.1\r\n" + fields, bytes: 2 * len(fields)},
		{"headers of a stream", "PUT / HTTP/1.1\r\n" + fields + unfinished, 2 * len(fields), stream},
		{"reservation of a stream", "PUT / HTTP/1.1\r\n" + unfinished, mebibyte, func(w http.ResponseWriter, r *http.Request) {
			if err := httpserver.Reserve(r.Context(), mebibyte); err != nil {
				t.Errorf("a new request did not displace a stalled one: %v", err)
			}
			stream(w, r)
		}},
		{"unread response to a POST", small, mebibyte, func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(large) }},
		{"unread response to a GET", "GET / HTTP/1.1\r\nHost: a\r\n\r\n", mebibyte, func(w http.ResponseWriter, _ *http.Request) {
			_, _ = w.Write(large)
		}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			fit := int64(httpserver.MemoryLimit / tc.bytes)
			var ended atomic.Int64
			config := httpserver.Config{Closed: func(net.Conn) { ended.Add(1) }}
			config.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				tc.handle(w, r)
				if r.Method == http.MethodPut {
					panic(http.ErrAbortHandler)
				}
			})
			inVirtualTime(t, config, func(t *testing.T, s *httpserver.Server, dial func() *client) {
				defer s.Close()
				for range 2 * fit {
					dial().send(tc.request)
					time.Sleep(3200 * time.Millisecond / time.Duration(fit)) // all arrive before a timeout
				}
				time.Sleep(time.Second) // net/http lingers before it closes a connection
				if n := ended.Load(); n < fit-1 || n > fit+4 {
					t.Errorf("%d of %d stalled clients were evicted, want about half", n, 2*fit)
				}
			})
		})
	}
}

// TestMemoryRejectsWhenNobodyStalls fills a limit that two servers share with a request that is being
// served. That request is never evicted, small ones still pass, and its end frees the memory.
func TestMemoryRejectsWhenNobodyStalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		release := make(chan struct{})
		config := httpserver.Config{Memory: new(httpserver.Memory)}
		config.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			_, _ = io.Copy(io.Discard, r.Body)
			n, _ := strconv.Atoi(r.Header.Get("Reserve"))
			if httpserver.Reserve(r.Context(), n) != nil {
				w.WriteHeader(http.StatusServiceUnavailable)
			} else if n > mebibyte {
				<-release
			}
		})
		first, second := dialNewServer(t, config), dialNewServer(t, config)
		reserve := func(c *client, n int) {
			c.send(fmt.Sprintf("POST / HTTP/1.1\r\nHost: a\r\nReserve: %d\r\nContent-Length: 2\r\n\r\n{}", n))
			synctest.Wait()
		}
		expect := func(c *client, what, want string) {
			if got := c.receive(); got != want {
				t.Errorf("%s: got %q, want %q", what, got, want)
			}
		}
		reserve(first, httpserver.MemoryLimit-2000)
		reserve(second, mebibyte)
		expect(second, "a large request at the limit", "503 Service Unavailable")
		reserve(second, 20_000)
		expect(second, "a small request at the limit", "200 OK")
		close(release)
		expect(first, "the request that held the memory", "200 OK")
		synctest.Wait()
		reserve(second, mebibyte)
		expect(second, "a large request afterwards", "200 OK")
	})
}

// dialNewServer starts a server that ends with the test, and connects to it.
func dialNewServer(t *testing.T, config httpserver.Config) *client {
	s := httpserver.New(config)
	l := &pipeListener{conns: make(chan net.Conn), closed: make(chan struct{})}
	go func() { _ = s.Serve(l) }()
	t.Cleanup(func() { s.Close() })
	near, far := net.Pipe()
	l.conns <- near
	return &client{far, t, bufio.NewReader(far)}
}

// TestMemoryKeepsActiveDownloads fills the limit while a client downloads.
func TestMemoryKeepsActiveDownloads(t *testing.T) {
	const size = 4 * mebibyte
	for _, tc := range []struct {
		name, path string
		pause      time.Duration // before each read of 128 KiB
	}{
		{"a streamed response is not counted", "/stream", 5 * time.Second},
		{"a client that reads is not stalled", "/buffer", time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			config := httpserver.Config{Memory: new(httpserver.Memory)}
			config.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				switch r.URL.Path {
				case "/stream":
					httpserver.Stream(w, r)
					for range size / mebibyte {
						_, _ = w.Write(make([]byte, mebibyte))
					}
				case "/buffer":
					_, _ = w.Write(make([]byte, size))
				default:
					_ = httpserver.Reserve(r.Context(), httpserver.MemoryLimit-2000)
				}
			})
			download, other := dialNewServer(t, config), dialNewServer(t, config)
			download.send("GET " + tc.path + " HTTP/1.1\r\nHost: a\r\n\r\n")
			resp, err := http.ReadResponse(bufio.NewReader(download), nil)
			if err != nil {
				t.Fatal(err)
			}
			for range size / (128 << 10) {
				time.Sleep(tc.pause)
				other.send(small)
				other.receive()
				if _, err := io.CopyN(io.Discard, resp.Body, 128<<10); err != nil {
					t.Fatalf("%s: %v", tc.name, err)
				}
			}
		})
	}
}

// TestMemoryBoundsBurstOfResponses sends more responses than fit, before any client can count as stalled.
func TestMemoryBoundsBurstOfResponses(t *testing.T) {
	const fit = 2 * httpserver.MemoryLimit / mebibyte
	large := make([]byte, mebibyte)
	var ended atomic.Int64
	config := httpserver.Config{Closed: func(net.Conn) { ended.Add(1) }}
	config.Handler = http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(large) })
	inVirtualTime(t, config, func(t *testing.T, s *httpserver.Server, dial func() *client) {
		defer s.Close()
		for range fit + 10 {
			dial().send("GET / HTTP/1.1\r\nHost: a\r\n\r\n")
			time.Sleep(time.Millisecond)
		}
		time.Sleep(time.Second)
		if n := ended.Load(); n != 10 {
			t.Errorf("%d responses were aborted, want 10", n)
		}
	})
}
