package httpserver

import (
	"context"
	"log/slog"
	"net"
	"net/http"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/meridian-kms/meridian/internal/fdlimit"
	"github.com/meridian-kms/meridian/internal/seldom"
)

// Connection limits.
const (
	headTimeout  = 10 * time.Second // for a connection's first byte, and for request headers
	readTimeout  = 30 * time.Second // for a whole request
	writeTimeout = time.Minute      // from the first write of a response to its end
	idleTimeout  = 2 * time.Minute  // between requests
	maxHead      = 64 << 10         // bytes of request headers
)

// Config configures a Server.
type Config struct {
	Handler http.Handler
	// Names lists host names to accept in addition to those that [Guard] always allows.
	Names []string
	// FairQueue is used by AcquireSlot. If it is nil, AcquireSlot never blocks.
	FairQueue *FairQueue
	// Memory is the limit that this server shares with others. If it is nil, the server has its own.
	Memory *Memory
	// Closed, if set, is called after each connection closes.
	Closed func(net.Conn)
	// Log receives handler panics and connection errors. If it is nil, they are discarded.
	Log *slog.Logger
}

// A Server serves a handler on one listener. Create one with New.
type Server struct {
	config  Config
	handler http.Handler // Config.Handler wrapped in Guard and recoverPanics
	http    *http.Server

	closing atomic.Bool // set once new requests are rejected

	mu        sync.Mutex
	tracked   map[*trackedConn]struct{} // all open connections
	inProcess int                       // in-process requests in flight
	drained   chan struct{}             // closed when closing and inProcess is zero

	ctx    context.Context // canceled by Close
	cancel context.CancelFunc
}

// New returns a Server with the given configuration.
func New(c Config) *Server {
	if c.Log == nil {
		c.Log = slog.New(slog.DiscardHandler)
	}
	if c.Memory == nil {
		c.Memory = new(Memory)
	}

	s := &Server{
		config:  c,
		handler: recoverPanics(c.Log, Guard(c.Names, c.Handler)), // Guard checks the Host and Origin headers
		tracked: map[*trackedConn]struct{}{},
		drained: make(chan struct{}),
	}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	s.http = &http.Server{
		Handler: http.HandlerFunc(s.serveRequest),
		ConnContext: func(ctx context.Context, c net.Conn) context.Context {
			ctx = context.WithValue(ctx, connKey{}, c)
			return context.WithValue(ctx, slotKey{}, c.(*trackedConn).slot)
		},
		ReadHeaderTimeout: headTimeout,
		ReadTimeout:       readTimeout,
		WriteTimeout:      writeTimeout, // for net/http's own responses; connResponse restarts it for a handler's
		IdleTimeout:       idleTimeout,
		MaxHeaderBytes:    maxHead,
		ErrorLog:          slog.NewLogLogger(seldom.Handler(c.Log.Handler()), slog.LevelWarn), // rate-limited
		ConnState: func(conn net.Conn, state http.ConnState) {
			switch state {
			case http.StateIdle:
				conn.(*trackedConn).endRequest() // stop counting the request toward the memory limit
				yield()                          // keep a client that pipelines requests from holding the CPU
			case http.StateClosed:
				s.closed(conn.(*trackedConn))
			}
		},
	}
	return s
}

// yield lets other connections run. A connection with pipelined requests would otherwise keep its
// processor until the runtime preempts it after 10 ms.
func yield() { runtime.Gosched() }

func (s *Server) closed(tc *trackedConn) {
	tc.usage.evicted.Store(true) // a goroutine that outlives its handler can reserve no more
	tc.endRequest()
	fdlimit.Release(tc)
	s.mu.Lock()
	delete(s.tracked, tc)
	s.mu.Unlock()
	if s.config.Closed != nil {
		s.config.Closed(tc.Conn)
	}
}

// Serve accepts connections on l until Shutdown or Close, then closes l and returns
// http.ErrServerClosed.
func (s *Server) Serve(l net.Listener) error {
	return s.http.Serve(admittingListener{l, s})
}

// admit registers a new connection, once the process can spare its descriptor. It closes the connection and
// returns nil if the server is closing, or is full and cannot evict another.
func (s *Server) admit(accepted net.Conn) *trackedConn {
	tc := newTrackedConn(accepted, s.config.Memory)
	tc.slot = s.config.FairQueue.newSlot()
	fdlimit.Admit(tc, accepted)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closing.Load() {
		accepted.Close()
		fdlimit.Release(tc)
		return nil
	}
	if len(s.tracked) >= maxConns && !s.evictOldest() {
		go func() {
			rejectConn(accepted)
			fdlimit.Release(tc)
		}()
		return nil
	}
	s.tracked[tc] = struct{}{}
	return tc
}

// checkDrained closes s.drained once a closing server has no work left. The caller must hold s.mu.
func (s *Server) checkDrained() {
	if s.closing.Load() && s.inProcess == 0 {
		close(s.drained)
	}
}

// close stops accepting requests, and closes the connections that have none in flight. net/http would wait five
// seconds for a connection that has never sent one.
func (s *Server) close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.closing.Swap(true) {
		s.checkDrained()
	}
	for tc := range s.tracked {
		if !tc.inHandler.Load() {
			tc.Evict()
		}
	}
}

// Shutdown stops the server gracefully. It rejects new requests and waits for those in flight until
// ctx is done.
func (s *Server) Shutdown(ctx context.Context) error {
	s.close()
	err := s.http.Shutdown(ctx) // also closes the listener
	select {
	case <-s.drained:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Close closes all connections immediately, including those with requests in flight.
func (s *Server) Close() error {
	s.close()
	s.cancel()
	return s.http.Close()
}

// admittingListener accepts only the connections for which the server has room.
type admittingListener struct {
	net.Listener
	server *Server
}

// Accept implements net.Listener.
func (l admittingListener) Accept() (net.Conn, error) {
	for {
		accepted, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		if c := l.server.admit(accepted); c != nil {
			return c, nil
		}
	}
}
