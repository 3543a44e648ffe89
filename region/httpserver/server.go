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

	"github.com/meridian-kms/meridian/eventlog/seldom"
	"github.com/meridian-kms/meridian/internal/fdlimit"
)

// Connection limits for both the fast path and net/http.
const (
	headTimeout  = 10 * time.Second // for a connection's first byte, and for request headers
	readTimeout  = 30 * time.Second // for a whole request
	writeTimeout = time.Minute      // from the end of a request to the end of its response
	idleTimeout  = 2 * time.Minute  // between requests
	maxHead      = 64 << 10         // bytes of request headers
)

// Config configures a Server.
type Config struct {
	Handler http.Handler
	// Names lists host names to accept in addition to those that [Guard] always allows.
	Names []string
	// Turns is the fair queue used by AcquireSlot. If it is nil, AcquireSlot never blocks.
	Turns *FairQueue
	// Memory is the limit that this server shares with others. If it is nil, the server has its own.
	Memory *Memory
	// Closed, if set, is called after each connection closes.
	Closed func(net.Conn)
	// Log receives handler panics and connection errors. If it is nil, they are discarded.
	Log *slog.Logger
}

// A Server serves a handler on one listener. Create one with New.
type Server struct {
	config   Config
	handler  http.Handler // Config.Handler wrapped in Guard and recoverPanics
	fallback *http.Server // serves connections that leave the fast path

	closing atomic.Bool // set once new requests are rejected

	mu        sync.Mutex
	tracked   map[*trackedConn]struct{} // all open connections
	conns     map[*conn]struct{}        // connections on the fast path
	inProcess int                       // in-process requests in flight
	drained   chan struct{}             // closed when closing and conns and inProcess are empty

	ctx    context.Context // canceled by Close
	cancel context.CancelFunc
}

// New returns a Server with the given configuration. It includes a net/http server as the fallback for
// connections whose requests the fast path, this package's minimal parser, does not support.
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
		conns:   map[*conn]struct{}{},
		drained: make(chan struct{}),
	}
	s.ctx, s.cancel = context.WithCancel(context.Background())

	// Each connection that net/http gets is a *replayConn, which first replays the bytes that the fast path
	// has read. Its trackedConn lets the Server evict a connection that is not busy, to make room for others.
	s.fallback = &http.Server{
		Handler: http.HandlerFunc(s.serveFallback),
		ConnContext: func(ctx context.Context, c net.Conn) context.Context {
			from := c.(*replayConn).trackedConn
			from.busy.Store(false) // evictable until the request is fully received
			return context.WithValue(ctx, connKey{}, from)
		},
		ReadHeaderTimeout: headTimeout,
		ReadTimeout:       readTimeout,
		WriteTimeout:      writeTimeout, // a streaming handler must extend its own deadline
		IdleTimeout:       idleTimeout,
		MaxHeaderBytes:    maxHead,
		ErrorLog:          slog.NewLogLogger(seldom.Handler(c.Log.Handler()), slog.LevelWarn), // rate-limited
		ConnState: func(conn net.Conn, state http.ConnState) {
			switch state {
			case http.StateIdle:
				conn.(*replayConn).endRequest() // stop counting the request toward the memory limit
				yield()                         // keep a client that pipelines requests from holding the CPU
			case http.StateClosed:
				s.closed(conn.(*replayConn).trackedConn)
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
	fallback := &fallbackListener{
		Listener: l,
		conns:    make(chan net.Conn),
		errs:     make(chan error),
		closed:   make(chan struct{}),
	}
	go func() {
		for {
			accepted, err := l.Accept()
			if err != nil {
				if !fallback.fail(err) {
					return
				}
				continue
			}
			if c := s.admit(accepted); c != nil {
				go c.serve(fallback)
			}
		}
	}()
	return s.fallback.Serve(fallback)
}

// admit registers a new connection, once the process can spare its descriptor. It closes the connection and
// returns nil if the server is closing, or is full and cannot evict another.
func (s *Server) admit(accepted net.Conn) *conn {
	tc := newTrackedConn(accepted, s.config.Memory)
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
	c := newConn(s, tc)
	s.tracked[c.trackedConn] = struct{}{}
	s.conns[c] = struct{}{}
	return c
}

// release unregisters a fast-path connection that was closed or handed to net/http.
func (s *Server) release(c *conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.conns, c)
	s.checkDrained()
}

// checkDrained closes s.drained once a closing server has no work left. The caller must hold s.mu.
func (s *Server) checkDrained() {
	if s.closing.Load() && len(s.conns) == 0 && s.inProcess == 0 {
		close(s.drained)
	}
}

// close stops accepting requests and closes idle fast-path connections, or all of them.
func (s *Server) close(all bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.closing.Swap(true) {
		s.checkDrained()
	}
	for c := range s.conns {
		if c.busy.CompareAndSwap(false, true) || all { // marking it busy stops it from starting a request
			c.Conn.Close()
		}
	}
}

// Shutdown stops the server gracefully. It rejects new requests and waits for those in flight until
// ctx is done.
func (s *Server) Shutdown(ctx context.Context) error {
	s.close(false)
	err := s.fallback.Shutdown(ctx) // also closes the listener
	select {
	case <-s.drained:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Close closes all connections immediately, including those with requests in flight.
func (s *Server) Close() error {
	s.close(true)
	s.cancel()
	return s.fallback.Close()
}

// fallbackListener feeds the net/http server with connections that leave the fast path. It also
// passes on Accept errors from the real listener, so that net/http decides which to retry.
type fallbackListener struct {
	net.Listener
	conns  chan net.Conn
	errs   chan error
	once   sync.Once
	closed chan struct{}
}

// fail passes an Accept error to net/http. It returns false if the listener is closed.
func (l *fallbackListener) fail(err error) bool {
	select {
	case l.errs <- err:
		return true
	case <-l.closed:
		return false
	}
}

// handOff passes a connection to net/http. It returns false if the listener is closed.
func (l *fallbackListener) handOff(c net.Conn) bool {
	select {
	case l.conns <- c:
		return true
	case <-l.closed:
		return false
	}
}

// Accept implements net.Listener.
func (l *fallbackListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case err := <-l.errs:
		return nil, err
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener.
func (l *fallbackListener) Close() error {
	l.once.Do(func() { close(l.closed) })
	return l.Listener.Close()
}
