package httpserver_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"runtime"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/region/httpserver"
	"github.com/meridian-kms/meridian/region/sigv4"
)

// eager is a connection whose client has sent all its requests at once and takes every answer.
type eager struct {
	net.Conn
	requests io.Reader
}

func (c eager) Read(b []byte) (int, error)  { return c.requests.Read(b) }
func (c eager) Write(b []byte) (int, error) { return len(b), nil }

// made is a listener with these connections.
type made struct {
	net.Listener
	conns chan net.Conn
}

func (l made) Accept() (net.Conn, error) {
	if c, ok := <-l.conns; ok {
		return c, nil
	}
	return nil, io.EOF
}
func (made) Close() error { return nil }

// A client that always has its next request there does not keep the others waiting, whichever server reads it.
func TestConnectionsTakeTurns(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	for name, head := range map[string]string{"plain": "POST / HTTP/1.1\r\n", "other": "POST /other HTTP/1.1\r\n"} {
		t.Run(name, func(t *testing.T) {
			const each = 20
			var mu sync.Mutex
			var served string // whose request, in order
			var all sync.WaitGroup
			all.Add(2 * each)
			s := httpserver.New(httpserver.Config{Handler: http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
				mu.Lock()
				defer mu.Unlock()
				served += r.Host
				all.Done()
			})})
			defer s.Close()
			l := made{conns: make(chan net.Conn, 2)}
			for _, client := range []string{"a", "b"} {
				own, other := net.Pipe()
				defer other.Close()
				l.conns <- eager{own, bytes.NewReader(bytes.Repeat([]byte(head+"Host: "+client+"\r\nContent-Length: 0\r\n\r\n"), each))}
			}
			go s.Serve(l)
			all.Wait()
			close(l.conns)
			if n := strings.Count(served[:each], "a"); n < each/4 || n > each*3/4 {
				t.Errorf("served %s", served)
			}
		})
	}
}

// heard is an eager connection that says when an answer comes.
type heard struct {
	eager
	answer func()
}

func (c heard) Write(b []byte) (int, error) {
	c.answer()
	return len(b), nil
}

// TestWhenAnAnswerLeaves: that of an account which calls alone when the other connections have had their turn, and beside another account at once.
func TestWhenAnAnswerLeaves(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	for accounts, atOnce := range map[string]bool{"1111": false, "1212": true} { // of four connections
		synctest.Test(t, func(t *testing.T) {
			const each = 20
			var mu sync.Mutex
			var last string // the connection whose request was carried out last
			direct := 0     // answers that followed their request with no other between
			turns := httpserver.NewFairQueue(len(accounts))
			s := httpserver.New(httpserver.Config{Turns: turns, Handler: http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
				if err := httpserver.AwaitTurn(r); err != nil {
					t.Error(err)
				}
				mu.Lock()
				defer mu.Unlock()
				last = sigv4.ScopeAccessKey(r)
			})})
			defer s.Close()
			l := made{conns: make(chan net.Conn, len(accounts))}
			defer close(l.conns)
			go s.Serve(l)
			connect := func(key string, requests int) {
				own, _ := net.Pipe()
				l.conns <- heard{eager{own, strings.NewReader(strings.Repeat(signedWith(key), requests))}, func() {
					mu.Lock()
					defer mu.Unlock()
					if last == key {
						direct++
					}
				}}
			}
			for i, account := range accounts {
				turns.Know(fmt.Sprint(i), string(account))
			}
			connect("0", 1)
			time.Sleep(time.Minute) // an account is alone once it has been for a while
			for i := range len(accounts) {
				connect(fmt.Sprint(i), each)
			}
			synctest.Wait()
			if all := each * len(accounts); (direct > all/2) != atOnce {
				t.Errorf("accounts %s: %d of %d answers left at once", accounts, direct, all)
			}
		})
	}
}

// signedWith is a request that says it was signed with an access key.
func signedWith(key string) string {
	return strings.Replace(small, "\r\n\r\n", "\r\nAuthorization: AWS4-HMAC-SHA256 Credential="+key+"/20260101/us-east-1/kms/aws4_request, Signature=0\r\n\r\n", 1)
}

// TestAFloodWaitsInItsOwnLine has thirty clients of one account send requests that take long, and one client of another account send short
// ones, one after the other. It never waits for more than the request that is being carried out.
func TestAFloodWaitsInItsOwnLine(t *testing.T) {
	const flood, few = 30, 5
	for name, key := range map[string]func(i int) string{
		"with one access key":               func(int) string { return "flood" },
		"with an access key each":           func(i int) string { return fmt.Sprint("flood", i) },
		"with access keys that are no such": func(i int) string { return fmt.Sprint("made-up", i) },
	} {
		t.Run(name, func(t *testing.T) {
			turns := httpserver.NewFairQueue(1)
			turns.Know("quiet", "1")
			turns.Know("flood", "2")
			for i := range flood {
				turns.Know(fmt.Sprint("flood", i), "2")
			}
			var served strings.Builder // by one at a time
			carryOut := http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
				if err := httpserver.AwaitTurn(r); err != nil {
					t.Error(err)
				}
				if strings.Contains(r.Header.Get("Authorization"), "quiet") {
					served.WriteByte('q')
					return
				}
				served.WriteByte('f')
				time.Sleep(time.Millisecond) // in virtual time
			})
			inVirtualTime(t, httpserver.Config{Handler: carryOut, Turns: turns}, func(t *testing.T, s *httpserver.Server, dial func() *client) {
				c := dial()
				c.say(signedWith("quiet")) // an account that calls alone is not held back: from now on there are two
				c.hear()
				served.Reset()
				var all sync.WaitGroup
				for i := range flood {
					one := dial()
					all.Go(func() {
						one.say(signedWith(key(i)))
						one.hear()
					})
				}
				time.Sleep(time.Microsecond) // until all are in line, and the first one is being carried out
				for range few {
					c.say(signedWith("quiet"))
					c.hear()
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

// TestWhatWouldComeTooLateIsRefused fills the line of one account for two seconds.
func TestWhatWouldComeTooLateIsRefused(t *testing.T) {
	turns := httpserver.NewFairQueue(1)
	turns.Know("flood", "1")
	turns.Know("quiet", "2")
	slow := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if httpserver.AwaitTurn(r) != nil {
			w.WriteHeader(http.StatusTooManyRequests)
			return
		}
		time.Sleep(400 * time.Millisecond) // in virtual time
	})
	inVirtualTime(t, httpserver.Config{Handler: slow, Turns: turns}, func(t *testing.T, s *httpserver.Server, dial func() *client) {
		call := func(key, want string, within time.Duration) {
			t.Helper()
			c, began := dial(), time.Now()
			c.say(signedWith(key))
			if got, took := c.hear(), time.Since(began); got != want || took > within {
				t.Errorf("%s is told %q after %v, want %q", key, got, took, want)
			}
		}
		var all sync.WaitGroup
		for range 5 {
			all.Go(func() { call("flood", "200 OK", 2400*time.Millisecond) })
		}
		time.Sleep(1100 * time.Millisecond) // the fourth has waited since then
		call("flood", "429 Too Many Requests", 0)
		call("quiet", "200 OK", 500*time.Millisecond)
		all.Wait()
		call("flood", "200 OK", 400*time.Millisecond)
		s.Close()
	})
}

// TestWhoWaitsLetsOthersGoOn has a handler wait for what only the next request brings about, in the ways in which handlers wait.
func TestWhoWaitsLetsOthersGoOn(t *testing.T) {
	for name, wait := range map[string]func(ctx context.Context, until chan struct{}){
		"for the end of the context, too": func(ctx context.Context, until chan struct{}) {
			select {
			case <-ctx.Done():
				t.Error("the context has ended")
			case <-until:
			}
		},
		"and says so": func(ctx context.Context, until chan struct{}) {
			httpserver.Waits(ctx)
			<-until
		},
	} {
		for server, head := range map[string]string{"plain": "POST / ", "other": "POST /other "} {
			t.Run(name+", "+server, func(t *testing.T) {
				var until chan struct{}
				h := http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
					_, _ = io.Copy(io.Discard, r.Body)
					_ = httpserver.AwaitTurn(r) // no request waits for long
					if strings.Contains(r.Header.Get("Authorization"), "first") {
						wait(r.Context(), until)
						return
					}
					close(until)
				})
				turns := httpserver.NewFairQueue(1)
				turns.Know("first", "1")
				inVirtualTime(t, httpserver.Config{Handler: h, Turns: turns}, func(t *testing.T, s *httpserver.Server, dial func() *client) {
					until = make(chan struct{})
					first, second := dial(), dial()
					first.say(strings.Replace(signedWith("first"), "POST / ", head, 1))
					time.Sleep(time.Microsecond) // until it waits
					second.say(strings.Replace(signedWith("second"), "POST / ", head, 1))
					for _, c := range []*client{second, first} {
						if got := c.hear(); got != "200 OK" {
							t.Errorf("answered %q", got)
						}
					}
					s.Close()
				})
			})
		}
	}
}
