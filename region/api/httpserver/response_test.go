package httpserver_test

import (
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/region/api/httpserver"
)

// largeBody exceeds net/http's buffer, so writing it blocks until the client reads.
var largeBody = strings.Repeat("x", 16<<10)

func TestWriteDeadlineStartsAtFirstWrite(t *testing.T) {
	const delay = 5 * time.Minute
	for name, respond := range map[string]func(http.ResponseWriter){
		"no body":    func(http.ResponseWriter) {},
		"small body": func(w http.ResponseWriter) { _, _ = io.WriteString(w, "{}") },
		"large body": func(w http.ResponseWriter) { _, _ = io.WriteString(w, largeBody) },
		"flush":      func(w http.ResponseWriter) { _ = http.NewResponseController(w).Flush() },
	} {
		slow := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			_, _ = io.Copy(io.Discard, r.Body)
			time.Sleep(delay)
			respond(w)
		})
		inVirtualTime(t, httpserver.Config{Handler: slow}, func(t *testing.T, s *httpserver.Server, dial func() *client) {
			defer s.Close()
			c := dial()
			for _, read := range []struct {
				after time.Duration
				want  string
			}{{0, "200 OK"}, {59 * time.Second, "200 OK"}, {61 * time.Second, "end"}} {
				c.send(small)
				time.Sleep(delay + read.after)
				if got := c.receive(); got != read.want {
					t.Errorf("%s, read %v after the first write: got %q, want %q", name, read.after, got, read.want)
				}
			}
		})
	}
}

func TestHandlerReplacesWriteDeadline(t *testing.T) {
	for name, prepare := range map[string]func(http.ResponseWriter, *http.Request) io.Writer{
		"Stream": func(w http.ResponseWriter, r *http.Request) io.Writer {
			httpserver.Stream(w, r)
			return w
		},
		"WriteAtOwnPace": func(w http.ResponseWriter, _ *http.Request) io.Writer { return httpserver.WriteAtOwnPace(w) },
	} {
		inParts := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			out := prepare(w, r)
			for range 2 {
				time.Sleep(5 * time.Minute)
				_, _ = io.WriteString(out, largeBody)
			}
		})
		inVirtualTime(t, httpserver.Config{Handler: inParts}, func(t *testing.T, s *httpserver.Server, dial func() *client) {
			defer s.Close()
			c := dial()
			c.send(longRequest(""))
			if got := c.receive(); got != "200 OK" {
				t.Errorf("%s: got %q, want 200", name, got)
			}
		})
	}
}

func TestAttackUnreadResponsesHoldNoSlot(t *testing.T) {
	large := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		if err := httpserver.AcquireSlot(r); err != nil {
			t.Error(err)
		}
		_, _ = io.WriteString(w, largeBody)
	})
	config := httpserver.Config{Handler: large, FairQueue: httpserver.NewFairQueue(1)}
	inVirtualTime(t, config, func(t *testing.T, s *httpserver.Server, dial func() *client) {
		defer s.Close()
		for range 10 {
			dial().send(small)
			synctest.Wait()
		}
		start := time.Now()
		c := dial()
		c.send(small)
		if got, after := c.receive(), time.Since(start); got != "200 OK" || after > 0 {
			t.Errorf("got %q after %v, want an immediate 200", got, after)
		}
	})
}
