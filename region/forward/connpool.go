package forward

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/meridian-kms/meridian/region/httpserver"
	"github.com/meridian-kms/meridian/region/mux"
)

// Limits of connections to nodes.
const (
	dialTimeout = time.Second
	maxIdle     = 128              // connections to a node that wait for a call
	idleTimeout = 30 * time.Second // less than a node's own
	// unwatched is how long an answer is waited for without looking whether the caller is still there. Nearly all come earlier.
	unwatched = 100 * time.Millisecond
	// maxShared is how long the body of a call may be that shares a connection with others, in bytes.
	maxShared = 8 << 10
)

// ConnPool are the connections to one node, for requests whose answer is read in whole. Calls share one, as streams of a session. Anything else has
// a connection to itself, and so has every call to an older node, which has no sessions.
//
// One goroutine writes a request and reads its answer: that takes a third of the time that http.Transport takes, which has two more
// goroutines for each connection.
type ConnPool struct {
	// Near returns what answers the node's calls in this process; nil: the node is in another one.
	Near func() *httpserver.Server

	dial func(ctx context.Context, many bool) (net.Conn, error)

	opening singleflight.Group

	mu      sync.Mutex
	session *mux.Session           // nil: there was none yet
	idle    map[bool][]*pooledConn // by whether they are streams; the one used last is the last
	closed  bool
}

// NewConnPool returns the connections that dial opens: with many one for a session, or [ErrNotShared].
func NewConnPool(dial func(ctx context.Context, many bool) (net.Conn, error)) *ConnPool {
	return &ConnPool{dial: dial, idle: map[bool][]*pooledConn{}}
}

// ErrNotShared means that a node has no sessions.
var ErrNotShared = errors.New("the node takes one call at a time on a connection")

// pooledConn is a connection with one request at a time.
type pooledConn struct {
	net.Conn
	stream bool
	in     *bufio.Reader
	out    []byte    // room for a request
	used   time.Time // zero: never yet

	// Of the request that is on it:
	ctx   context.Context
	until time.Time
	stop  func() bool // ends the watch of ctx; nil: there is none yet
}

// Exchange sends a request with a body, and more headers than its own, and reads the whole answer into a. Sent is false only if no byte of
// it can have left. After an error a may have a part of an answer.
func (w *ConnPool) Exchange(ctx context.Context, limit time.Duration, r *http.Request, body []byte, more http.Header, a *Answer) (sent bool, err error) {
	until := time.Now().Add(limit)
	if by, ok := ctx.Deadline(); ok && by.Before(until) {
		until = by
	}
	short := r.Method == http.MethodPost && r.URL.Path == "/" && len(body) <= maxShared
	if s := w.near(); s != nil && short {
		return visit(ctx, s, until, r, body, more, a)
	}
	for {
		c, err := w.take(ctx, until, short)
		if err != nil {
			return false, err
		}
		waited := !c.used.IsZero()
		err = w.on(c, r, body, more, a)
		if err == nil || !waited || r.Method != http.MethodGet || !time.Now().Before(until) || ctx.Err() != nil {
			return true, err
		}
		// The node may have ended while the connection waited, and another one have taken its place. A question may be asked again.
	}
}

func (w *ConnPool) near() *httpserver.Server {
	if w.Near == nil {
		return nil
	}
	return w.Near()
}

// on sends a request on a connection and reads the answer.
func (w *ConnPool) on(c *pooledConn, r *http.Request, body []byte, more http.Header, a *Answer) (err error) {
	c.out = appendRequest(c.out[:0], r, body, more)
	_, err = c.Write(c.out)
	again := false
	if err == nil {
		again, err = c.answer(r, a)
	}
	if watched := c.stop != nil; watched && !c.stop() || err != nil || !again || cap(c.out) > 64<<10 {
		c.Close()
		return err
	}
	w.give(c)
	return nil
}

// take returns a connection that the node has not closed, for a request until then.
func (w *ConnPool) take(ctx context.Context, until time.Time, stream bool) (*pooledConn, error) {
	for {
		w.mu.Lock()
		idle := w.idle[stream]
		n := len(idle)
		if n == 0 {
			w.mu.Unlock()
			break
		}
		c := idle[n-1]
		w.idle[stream] = idle[:n-1]
		w.mu.Unlock()
		if c.begin(ctx, until); time.Since(c.used) < idleTimeout && silent(c.Conn) {
			return c, nil
		}
		c.Close()
	}
	conn, err := w.open(ctx, stream)
	if errors.Is(err, ErrNotShared) {
		return w.take(ctx, until, false)
	}
	if err != nil {
		return nil, err
	}
	c := &pooledConn{Conn: conn, stream: stream}
	c.in = bufio.NewReader(c)
	c.begin(ctx, until)
	return c, nil
}

// open opens a connection.
func (w *ConnPool) open(ctx context.Context, stream bool) (net.Conn, error) {
	if !stream {
		ctx, cancel := context.WithTimeout(ctx, dialTimeout)
		defer cancel()
		return w.dial(ctx, false)
	}
	w.mu.Lock()
	b := w.session
	w.mu.Unlock()
	if b != nil {
		if conn, err := b.Open(); err == nil {
			return conn, nil
		}
	}
	// All calls that need the next session wait for the same one.
	opened := w.opening.DoChan("", func() (any, error) {
		w.mu.Lock()
		next := w.session
		w.mu.Unlock()
		if next != b { // it was opened just now, and a second one would leave it behind unclosed
			return next, nil
		}
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), dialTimeout)
		defer cancel()
		conn, err := w.dial(ctx, true)
		if err != nil {
			return nil, err
		}
		w.mu.Lock()
		defer w.mu.Unlock()
		if w.closed {
			conn.Close()
			return nil, net.ErrClosed
		}
		w.session = mux.Dial(conn)
		return w.session, nil
	})
	select {
	case o := <-opened:
		if o.Err != nil {
			return nil, o.Err
		}
		return o.Val.(*mux.Session).Open()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// begin is for the request that comes now.
func (c *pooledConn) begin(ctx context.Context, until time.Time) {
	c.ctx, c.until, c.stop = ctx, until, nil
	_ = c.SetWriteDeadline(until)
	if soon := time.Now().Add(unwatched); soon.Before(until) {
		until = soon
	}
	_ = c.SetReadDeadline(until)
}

// give keeps a connection for the next request.
func (w *ConnPool) give(c *pooledConn) {
	c.ctx, c.used = nil, time.Now()
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.closed {
		c.Close()
		return
	}
	idle := w.idle[c.stream]
	if len(idle) == maxIdle {
		idle[0].Close()
		idle = slices.Delete(idle, 0, 1)
	}
	w.idle[c.stream] = append(idle, c)
}

// Close closes the connections that wait. The others end with the request that is on them.
func (w *ConnPool) Close() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.closed = true
	for _, idle := range w.idle {
		for _, c := range idle {
			c.Close()
		}
	}
	clear(w.idle)
	if w.session != nil {
		w.session.Retire()
	}
}

// Read implements io.Reader. Where the node takes long, the caller's leaving ends it, too.
func (c *pooledConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if c.stop != nil || !errors.Is(err, os.ErrDeadlineExceeded) || !time.Now().Before(c.until) {
		return n, err
	}
	_ = c.SetReadDeadline(c.until)
	c.stop = context.AfterFunc(c.ctx, func() { _ = c.SetReadDeadline(time.Unix(1, 0)) })
	return c.Conn.Read(p)
}

// answer reads an answer; again: another request may follow. None does where the node said more than it was asked.
func (c *pooledConn) answer(r *http.Request, a *Answer) (again bool, err error) {
	if r.Method == http.MethodPost { // an answer to HEAD has no body, whatever it says
		if err := httpserver.ReadAnswer(c.in, a); a.Status != 0 || err != nil {
			return c.in.Buffered() == 0, err
		}
	}
	for range 5 { // interim answers, which callers need not see
		resp, err := http.ReadResponse(c.in, r)
		if err != nil {
			return false, err
		}
		if resp.StatusCode < http.StatusOK {
			continue
		}
		body, err := whole(resp)
		if err != nil {
			return false, err
		}
		for _, name := range aboutConnection(resp.Header) {
			resp.Header.Del(name)
		}
		maps.Copy(a.Header, resp.Header)
		a.Status, a.Body = resp.StatusCode, body
		return !resp.Close && c.in.Buffered() == 0, nil
	}
	return false, errors.New("there are too many interim answers")
}

// whole reads the body of an answer.
func whole(resp *http.Response) ([]byte, error) {
	if resp.ContentLength >= 0 && resp.ContentLength <= MaxAnswer {
		body := make([]byte, resp.ContentLength)
		_, err := io.ReadFull(resp.Body, body)
		return body, err
	}
	body, err := io.ReadAll(io.LimitReader(resp.Body, MaxAnswer+1))
	if err == nil && len(body) > MaxAnswer {
		err = fmt.Errorf("the answer is longer than %d bytes", MaxAnswer)
	}
	return body, err
}

// appendRequest writes a request for a node: the same target, host, headers and body, the sender's address, and more
// headers.
func appendRequest(b []byte, r *http.Request, body []byte, more http.Header) []byte {
	b = append(append(append(append(b, r.Method...), ' '), r.URL.RequestURI()...), " HTTP/1.1\r\nHost: "...)
	b = append(append(b, r.Host...), "\r\n"...)
	if len(body) > 0 || r.Method == http.MethodPost || r.Header["Content-Length"] != nil {
		b = strconv.AppendInt(append(b, "Content-Length: "...), int64(len(body)), 10)
		b = append(b, "\r\n"...)
	}
	left := aboutConnection(r.Header)
	write := func(name string, values []string) {
		for _, value := range values {
			b = append(append(append(append(b, name...), ": "...), value...), "\r\n"...)
		}
	}
	for name, values := range r.Header {
		if name != "Content-Length" && name != SourceHeader && more[name] == nil && !slices.Contains(left, name) {
			write(name, values)
		}
	}
	if r.RemoteAddr != "" {
		write(SourceHeader, []string{r.RemoteAddr})
	}
	for name, values := range more {
		write(name, values)
	}
	return append(append(b, "\r\n"...), body...)
}

// hop are the headers that are about one connection, whatever it says.
var hop = []string{
	"Connection", "Keep-Alive", "Proxy-Authenticate", "Proxy-Authorization", "Proxy-Connection",
	"Te", "Trailer", "Transfer-Encoding", "Upgrade",
}

// aboutConnection names the headers that are about one connection, and are not passed on.
func aboutConnection(h http.Header) []string {
	names := hop
	for _, list := range h["Connection"] {
		for name := range strings.SplitSeq(list, ",") {
			names = append(names[:len(names):len(names)], http.CanonicalHeaderKey(strings.TrimSpace(name)))
		}
	}
	return names
}

// silent says whether nothing came on a connection that waits: neither its end nor an answer without a request.
func silent(c net.Conn) bool {
	if stream, ok := c.(interface{ Silent() bool }); ok {
		return stream.Silent()
	}
	if secure, ok := c.(*tls.Conn); ok {
		c = secure.NetConn()
	}
	s, ok := c.(syscall.Conn)
	if !ok {
		return true
	}
	raw, err := s.SyscallConn()
	if err != nil {
		return false
	}
	quiet := false
	err = raw.Read(func(fd uintptr) bool {
		_, err := syscall.Read(int(fd), make([]byte, 1))
		quiet = err == syscall.EAGAIN
		return true
	})
	return err == nil && quiet
}
