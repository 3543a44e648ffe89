package httpserver

import (
	"errors"
	"io"
	"net/http"
	"sync"
	"time"
)

// maxUploads bounds the total bytes of request bodies in memory. Fast-path bodies are small and are
// not counted.
const maxUploads = 32 << 20

// ErrBodyEvicted is returned from reading a request body that was aborted to free memory.
var ErrBodyEvicted = errors.New("too many large requests are in progress, and this upload was the slowest")

// uploads accounts for the memory of request bodies read through net/http.
type uploads struct {
	mu   sync.Mutex
	held int64 // total bytes
	all  map[*upload]struct{}
}

// upload is a request body that counts the bytes read. When the total exceeds maxUploads, the
// oldest incomplete upload is aborted, which penalizes slow senders rather than prompt ones.
type upload struct {
	io.ReadCloser
	owner *uploads
	conn  *trackedConn
	stop  func() error // interrupts a blocked Read

	start    time.Time
	bytes    int64
	complete bool
	evicted  bool
}

// Read implements io.Reader.
func (b *upload) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if !b.owner.charge(b, int64(n)) {
		return 0, ErrBodyEvicted
	}
	if err == io.EOF && !b.finish() {
		return 0, ErrBodyEvicted
	}
	return n, err
}

// finish marks the body complete and protects the connection from eviction. It returns false if the
// connection is already being closed.
func (b *upload) finish() bool {
	b.owner.mu.Lock()
	defer b.owner.mu.Unlock()
	if !b.complete {
		b.complete = b.conn.busy.CompareAndSwap(false, true)
	}
	return b.complete
}

// charge adds n bytes to b, evicting uploads as needed. It returns false if b itself is evicted.
func (s *uploads) charge(b *upload, n int64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if b.evicted {
		return false
	}
	b.bytes += n
	for s.held += n; s.held > maxUploads; {
		slowest := b
		for other := range s.all {
			if !other.complete && other.start.Before(slowest.start) {
				slowest = other
			}
		}
		s.drop(slowest)
		slowest.evicted = true
		_ = slowest.stop() // on error the connection is already unusable
		if slowest == b {
			return false
		}
	}
	return true
}

// drop stops accounting for b. The caller must hold s.mu.
func (s *uploads) drop(b *upload) {
	if _, ok := s.all[b]; ok {
		delete(s.all, b)
		s.held -= b.bytes
	}
}

// serveFallback handles a request read by net/http, adding body accounting and a fair-queue slot.
func (s *Server) serveFallback(w http.ResponseWriter, r *http.Request) {
	from := r.Context().Value(connKey{}).(*trackedConn)
	from.since.Store(time.Now().UnixNano())
	if r.Body != http.NoBody {
		b := &upload{ReadCloser: r.Body, owner: &s.uploads, conn: from, start: time.Now(), stop: func() error {
			return http.NewResponseController(w).SetReadDeadline(time.Unix(1, 0)) // a past deadline interrupts the read
		}}
		s.uploads.mu.Lock()
		s.uploads.all[b] = struct{}{}
		s.uploads.mu.Unlock()
		defer func() {
			s.uploads.mu.Lock()
			defer s.uploads.mu.Unlock()
			s.uploads.drop(b)
			if b.complete {
				from.busy.Store(false)
			}
		}()
		r = r.WithContext(r.Context()) // copy: net/http inspects the original Body for keep-alive
		r.Body = b
	}
	if t := s.config.Turns.newSlot(); t != nil {
		defer t.release()
		r = r.WithContext(slotContext{r.Context(), t})
	}
	s.handler.ServeHTTP(w, r)
}

// connKey is the context key for a request's trackedConn.
type connKey struct{}
