package controlapi

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"sync"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/client/freshness"
)

// resetReason is the error with which a reset ends a stream. Clients recognize it by its text.
const resetReason = "the server was reset"

// StreamLine is one line of a JSON Lines response. The last line has end set, so that a client can
// tell a complete response from a broken connection.
type StreamLine struct {
	Item    json.RawMessage `json:"item,omitempty"`
	Warning string          `json:"warning,omitempty"`
	End     bool            `json:"end,omitempty"`
	Status  int             `json:"status,omitempty"` // with end, the HTTP status of the error that ended the stream
	Error   string          `json:"error,omitempty"`
	// Source accompanies a warning about the node from which a Region is read.
	Source *freshness.Notice `json:"source,omitempty"`
}

// stream is the result of a route that responds with JSON Lines.
type stream func(send func(StreamLine) error) error

// writeTo calls s, a function that produces lines, and sends each line to the client at once as JSON. A final line
// marks the end and carries s's error, if any, so that the client can tell it from a broken connection. An error
// before the first line becomes an ordinary error response instead.
func (s stream) writeTo(w http.ResponseWriter) {
	controller := http.NewResponseController(w)
	// A stream can outlast the server's write timeout.
	_ = controller.SetWriteDeadline(time.Time{}) // fails only if there is no deadline to remove
	out := json.NewEncoder(w)
	out.SetEscapeHTML(false) // keep audit records as they are stored
	started := false
	var mu sync.Mutex // warnings come from other goroutines than items
	send := func(line StreamLine) error {
		mu.Lock()
		defer mu.Unlock()
		if !started {
			started = true
			w.Header().Set("Content-Type", "application/x-ndjson")
			w.Header().Set("Cache-Control", "no-store")
			w.Header().Set("X-Content-Type-Options", "nosniff")
		}
		if err := out.Encode(line); err != nil {
			return err
		}
		return controller.Flush()
	}
	err := s(send)
	if err != nil && !started {
		writeError(w, err)
		return
	}
	last := StreamLine{End: true}
	if err != nil {
		e := asError(err)
		last.Status, last.Error = e.Status, e.Message
	}
	_ = send(last) // fails only if the client has disconnected
}

// streamSet ends the open streams when the cluster is reset, because their log positions no longer
// apply, and when the gateway shuts down, which would otherwise wait for them. The zero value is
// ready to use.
type streamSet struct {
	mu      sync.Mutex
	open    map[context.Context]context.CancelCauseFunc
	servers map[*http.Server]bool // those that call endAll when they shut down
}

// add returns a stream that calls run with a context that endAll cancels. ctx is the request's.
func (s *streamSet) add(ctx context.Context, run func(context.Context, func(StreamLine) error) error) stream {
	return func(send func(StreamLine) error) error {
		ctx, cancel := context.WithCancelCause(ctx)
		defer cancel(nil)
		s.track(ctx, cancel)
		defer s.untrack(ctx)
		sendNotice := func(n freshness.Notice) { _ = send(noticeLine(n)) } // the next send reports a failure
		err := run(freshness.Watch(ctx, sendNotice), send)
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if errors.Is(err, freshness.ErrReplaced) { // the stream noticed the reset before endAll
			return errorf(http.StatusServiceUnavailable, resetReason)
		}
		return err
	}
}

func (s *streamSet) track(ctx context.Context, cancel context.CancelCauseFunc) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.open == nil {
		s.open = map[context.Context]context.CancelCauseFunc{}
		s.servers = map[*http.Server]bool{}
	}
	s.open[ctx] = cancel
	server, ok := ctx.Value(http.ServerContextKey).(*http.Server)
	if ok && !s.servers[server] {
		s.servers[server] = true
		server.RegisterOnShutdown(func() { s.endAll("the server is shutting down") })
	}
}

func (s *streamSet) untrack(ctx context.Context) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.open, ctx)
}

func (s *streamSet) endAll(reason string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, cancel := range s.open {
		cancel(errorf(http.StatusServiceUnavailable, "%s", reason))
	}
}
