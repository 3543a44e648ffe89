package httpserver_test

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/region/api/httpserver"
)

// TestAttackUnfinishedBodies sends 200 bodies of 1 MiB, each missing its last byte. The server must
// evict most of them and serve a complete request immediately.
func TestAttackUnfinishedBodies(t *testing.T) {
	const length, attackers = 1 << 20, 200
	read := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch _, err := io.ReadAll(r.Body); {
		case errors.Is(err, httpserver.ErrBodyEvicted):
			w.WriteHeader(http.StatusServiceUnavailable)
		case err != nil:
			w.WriteHeader(http.StatusBadRequest)
		}
	})
	head, body := fmt.Sprintf("POST / HTTP/1.1\r\nHost: a\r\nContent-Length: %d\r\n\r\n", length), strings.Repeat("x", length)
	inVirtualTime(t, httpserver.Config{Handler: read}, func(t *testing.T, s *httpserver.Server, dial func() *client) {
		send := func(text string) chan string {
			c, statuses := dial(), make(chan string, 1)
			go func() {
				_, _ = io.WriteString(c, head)
				_, _ = io.WriteString(c, text) // fails if the server evicts the upload
			}()
			go func() { statuses <- c.receive() }()
			return statuses
		}
		var unfinished []chan string
		for range attackers {
			unfinished = append(unfinished, send(body[1:]))
			time.Sleep(time.Millisecond) // give the uploads distinct start times
		}
		start := time.Now()
		if got, after := <-send(body), time.Since(start); got != "200 OK" || after > 0 {
			t.Errorf("complete request: got %q after %v, want an immediate 200", got, after)
		}
		rejected := 0
		for _, statuses := range unfinished {
			select {
			case got := <-statuses:
				if rejected++; got != "503 Service Unavailable, close" {
					t.Errorf("evicted upload: got %q, want 503", got)
				}
			default:
			}
		}
		if waiting := attackers - rejected; waiting > 32 {
			t.Errorf("%d unfinished bodies of 1 MiB are in memory", waiting)
		}
		s.Close()
	})
}

// TestAttackSilentConnections exceeds the connection limit with idle connections. A new client must
// still be served, and a request in flight must not be evicted.
func TestAttackSilentConnections(t *testing.T) {
	release := make(chan struct{})
	slow := http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		if r.Header.Get("X-Slow") != "" {
			<-release
		}
	})
	inVirtualTime(t, httpserver.Config{Handler: slow}, func(t *testing.T, s *httpserver.Server, dial func() *client) {
		release = make(chan struct{})
		busy := dial()
		busy.send(strings.Replace(small, "\r\n\r\n", "\r\nX-Slow: 1\r\n\r\n", 1))
		synctest.Wait()
		var silent []*client
		for range 3000 {
			silent = append(silent, dial())
			time.Sleep(time.Microsecond)
		}
		c := dial()
		c.send(small)
		if got := c.receive(); got != "200 OK" {
			t.Errorf("new client: got %q, want 200", got)
		}
		start := time.Now()
		if got := silent[0].receive(); got != "end" || time.Since(start) > 0 {
			t.Errorf("oldest idle connection: got %q after %v, want it closed", got, time.Since(start))
		}
		close(release)
		if got := busy.receive(); got != "200 OK" {
			t.Errorf("request in flight: got %q, want 200", got)
		}
		s.Close()
	})
}

// TestAttackUnreadResponses fills the server with clients that never read their responses.
func TestAttackUnreadResponses(t *testing.T) {
	inVirtualTime(t, httpserver.Config{Handler: http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})}, func(t *testing.T, s *httpserver.Server, dial func() *client) {
		for range 2048 {
			dial().send(small) // net.Pipe is unbuffered, so the response blocks
		}
		synctest.Wait()
		c := dial()
		c.send(small)
		if got := c.receive(); got != "200 OK" {
			t.Errorf("new client: got %q, want 200", got)
		}
		s.Close()
	})
}

// TestEveryConnectionIsBusy checks that a new client gets 503 while all connections are busy, and
// is admitted once a request exceeds maxBusy.
func TestEveryConnectionIsBusy(t *testing.T) {
	wait := make(chan struct{})
	inVirtualTime(t, httpserver.Config{Handler: http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		<-wait
	})}, func(t *testing.T, s *httpserver.Server, dial func() *client) {
		wait = make(chan struct{})
		for range 2048 {
			dial().send(small)
		}
		synctest.Wait()
		c := dial()
		c.send(small)
		if got := c.receive(); got != "503 Service Unavailable, close" {
			t.Errorf("all connections busy: got %q, want 503", got)
		}
		time.Sleep(16 * time.Second)
		c = dial()
		c.send(small)
		close(wait)
		if got := c.receive(); got != "200 OK" {
			t.Errorf("after 16 seconds: %q", got)
		}
		s.Close()
	})
}

// TestAttackForeignWebsite checks that Guard blocks DNS rebinding and cross-origin requests.
func TestAttackForeignWebsite(t *testing.T) {
	h := httpserver.Guard([]string{"kms.team.example"}, http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	for _, tt := range []struct {
		host, origin string
		passes       bool
	}{
		{"localhost:4566", "", true},
		{"LOCALHOST.", "", true},
		{"kms.us-east-1.localhost:4566", "", true},
		{"localhost.localstack.cloud:4566", "", true},
		{"127.0.0.1:4566", "", true},
		{"10.1.2.3", "", true},
		{"[::1]:4566", "", true},
		{"[::ffff:10.0.0.1]", "", true},
		{"meridian:4566", "", true},
		{"KMS.team.example:4566", "", true},
		{"", "", true}, // browsers always send Host
		{"localhost:4566", "http://localhost:4566", true},

		{"host.docker.internal:4566", "", true},
		{"kms.tests.svc.cluster.local", "", true},
		{"kms.tests.svc", "", true},
		{"kms.shop_default", "", true},

		{"evil.example", "", false},
		{"internal.evil.example", "", false},
		{"my-site.xn--p1ai", "", false},
		{"evil.notlocal", "", false},
		{"evil.example:4566", "http://evil.example:4566", false},
		{"localhost.evil.example", "", false},
		{"notlocalhost.localstack.cloud", "", false},
		{"127.0.0.1.evil.example", "", false},
		{"localhost:4566", "http://evil.example", false},
		{"localhost:4566", "http://localhost:3000", false},
		{"localhost:4566", "null", false},
	} {
		r := httptest.NewRequest(http.MethodPost, "/", nil)
		r.Host = tt.host
		if tt.origin != "" {
			r.Header.Set("Origin", tt.origin)
		}
		w := httptest.NewRecorder()
		h.ServeHTTP(w, r)
		if passes := w.Code == http.StatusOK; passes != tt.passes || !passes && !strings.Contains(w.Body.String(), "AccessDeniedException") {
			t.Errorf("host %q, origin %q: %d %s", tt.host, tt.origin, w.Code, w.Body)
		}
	}
}
