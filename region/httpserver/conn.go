package httpserver

import (
	"bytes"
	"errors"
	"net"
	"net/http"
	"os"
	"time"
)

const (
	initialBuffer   = 4 << 10  // bytes; fits nearly every request
	maxRequest      = 16 << 10 // largest fast-path request in bytes, headers included
	fastPathTimeout = time.Second
	// deadlineStep is the minimum interval between deadline updates on a busy connection. Setting a
	// deadline costs more than reading the clock.
	deadlineStep = time.Second
)

// conn is a connection served by the fast path, this package's minimal HTTP parser. It moves to
// net/http at the first request that the parser does not support.
type conn struct {
	*trackedConn
	server       *Server
	slot         *slot // fair-queue slot; nil without a FairQueue
	remote       string
	deadlinesSet time.Time // last deadline update; zero forces the next one

	buf      []byte // bytes read but not yet handled
	lineEnds int    // CR and LF bytes to tolerate before the next request
	request  fastRequest
	response bufferedResponse
}

func newConn(s *Server, tc *trackedConn) *conn {
	c := &conn{
		trackedConn: tc,
		server:      s,
		slot:        s.config.Turns.newSlot(),
		remote:      tc.RemoteAddr().String(),
		buf:         make([]byte, 0, initialBuffer),
	}
	c.request.header, c.response.header = http.Header{}, http.Header{}
	return c
}

// serve handles fast-path requests until the connection closes or is handed to net/http.
func (c *conn) serve(fallback *fallbackListener) {
	defer c.server.release(c)
	_ = c.SetReadDeadline(time.Now().Add(headTimeout))
	for {
		switch err := c.readRequest(); {
		case err == errFallback:
			_ = c.SetDeadline(time.Time{})
			if fallback.handOff(&replayConn{trackedConn: c.trackedConn, buffered: c.buf}) {
				return
			}
			fallthrough
		case err != nil, !c.handle():
			c.Conn.Close()
			c.server.closed(c.trackedConn)
			return
		}
	}
}

// Errors returned by readRequest.
var (
	errFallback   = errors.New("request does not qualify for the fast path and must be served by net/http")
	errConnClosed = errors.New("connection closed")
)

// readRequest waits for the next request, marks the connection busy and reads the request into
// c.request. It returns errFallback if net/http must serve the request instead; c.buf then holds every
// byte of it that has been read so far.
func (c *conn) readRequest() error {
	for c.skipLineEnds(); len(c.buf) == 0; c.skipLineEnds() {
		if c.read() != nil {
			return errConnClosed
		}
	}
	if !c.busy.CompareAndSwap(false, true) { // shutdown or eviction is closing the connection
		return errConnClosed
	}
	if err := c.readRest(); err != nil {
		return err
	}
	now := time.Now()
	c.since.Store(now.UnixNano())
	if now.Sub(c.deadlinesSet) >= deadlineStep {
		c.deadlinesSet = now
		_ = c.SetReadDeadline(now.Add(idleTimeout)) // applies to the next request
		_ = c.SetWriteDeadline(now.Add(writeTimeout + deadlineStep))
	}
	return nil
}

// readRest reads until c.buf holds all of the request that it starts with, and parses the headers into
// c.request. It returns errFallback, which hands the request to net/http, if the request is
// unsupported, too large, too slow or cut off.
func (c *conn) readRest() error {
	const headEnd = "\r\n\r\n"
	req := &c.request
	searched := 0 // headEnd does not start before this offset, so a slow client causes no rescans
	timeoutSet := false
	for {
		if req.head == 0 { // head is the length of the headers, once they are parsed
			i := bytes.Index(c.buf[searched:], []byte(headEnd))
			if i < 0 {
				searched = max(0, len(c.buf)-len(headEnd))
			} else {
				headLen := searched + i + len(headEnd)
				supported := req.parse(string(c.buf[:headLen]))
				if !supported || req.size() > maxRequest {
					return errFallback
				}
			}
		}
		if req.head > 0 && len(c.buf) >= req.size() { // the body has arrived too
			return nil
		}
		// Limit the wait for the rest. Setting a deadline has a cost, so it is left until a read is needed.
		if !timeoutSet {
			timeoutSet = true
			c.deadlinesSet = time.Time{} // makes the caller put the connection's usual idle deadline back
			_ = c.SetReadDeadline(time.Now().Add(fastPathTimeout))
		}
		if len(c.buf) == maxRequest {
			return errFallback
		}
		if err := c.read(); err != nil {
			return c.incompleteRequestError(err)
		}
	}
}

// incompleteRequestError decides what follows when a read fails with readErr partway through a request.
// Normally that is errFallback, so that net/http handles the partial request.
//
// The exception matches net/http too. Between requests it waits for four bytes, and sends no response if the
// connection ends first. Leading CR and LF bytes count toward the four, although they are dropped from c.buf.
func (c *conn) incompleteRequestError(readErr error) error {
	minBytes := c.lineEnds // four minus the dropped bytes, or 0 for a connection's first request
	if len(c.buf) < minBytes && !isTimeout(readErr) {
		return errConnClosed
	}
	return errFallback
}

// skipLineEnds drops up to four CR or LF bytes, which old clients send after a POST. This matches
// net/http.
func (c *conn) skipLineEnds() {
	for ; c.lineEnds > 0 && len(c.buf) > 0 && (c.buf[0] == '\r' || c.buf[0] == '\n'); c.lineEnds-- {
		c.buf = c.buf[:copy(c.buf, c.buf[1:])]
	}
}

// read appends at least one byte from the connection to c.buf, or returns an error.
func (c *conn) read() error {
	if len(c.buf) == cap(c.buf) {
		c.buf = append(make([]byte, 0, maxRequest), c.buf...)
	}
	n, err := c.Conn.Read(c.buf[len(c.buf):cap(c.buf)])
	c.buf = c.buf[:len(c.buf)+n]
	if n > 0 {
		return nil // the next Read will repeat any error
	}
	return err
}

// handle serves the parsed request at the start of c.buf: it runs the handler, which fills c.response, and
// then writes that response. It reports whether to keep the connection open.
//
// The handler may acquire c.slot, a turn in the fair queue that shares the CPUs among AWS accounts.
func (c *conn) handle() (keepAlive bool) {
	req := &c.request
	ctx := &connContext{conn: c}
	body := c.buf[req.head:req.size()] // follows the headers
	r := req.request(ctx, c.remote, body)
	defer func() {
		if recover() != nil { // http.ErrAbortHandler; recoverPanics handles all others
			keepAlive = false
		}
		ctx.finish()
		c.slot.release()
	}()
	c.server.handler.ServeHTTP(&c.response, r)
	// Cancel the context and free the slot before the write, which can block. The deferred calls cover a panic.
	ctx.finish()
	c.slot.release()
	c.discardRequest()
	// If only one account is sending requests, yield to other goroutines before writing, so that
	// responses go out together and a client with many connections wakes only once. Otherwise write
	// first, so that the response does not wait behind another account's flood of requests.
	if c.slot.wasSolo() {
		yield()
	} else {
		defer yield()
	}
	keepAlive = !c.server.closing.Load() && c.response.header.Get("Connection") != "close"
	if err := c.flushResponse(keepAlive); err != nil {
		return false
	}
	c.busy.Store(false)
	// Check again: Shutdown closes only idle connections, so it may have skipped this one meanwhile.
	return keepAlive && !c.server.closing.Load()
}

// flushResponse writes c.response to the connection, and then zeroes and resets it for the next request.
func (c *conn) flushResponse(keepAlive bool) error {
	wire := c.response.encode(keepAlive)
	c.chargeResponse(len(wire)) // counts toward the server's memory limit until endRequest
	_, err := c.Write(wire)
	// The response may contain secrets, even in the body's spare capacity.
	clear(c.response.body[:cap(c.response.body)])
	clear(c.response.wire)
	c.response.reset()
	c.endRequest()
	return err
}

// discardRequest removes the handled request from c.buf, and keeps any bytes that follow it.
func (c *conn) discardRequest() {
	old := c.buf
	c.buf = append(c.buf[:0], c.buf[c.request.size():]...)
	clear(old[len(c.buf):]) // the request may contain secrets
	c.lineEnds = 4          // see skipLineEnds
	c.request.reset()
}

// replayConn is a connection handed to net/http. It replays the bytes that the fast path has read.
type replayConn struct {
	*trackedConn
	buffered []byte
}

// fieldOverhead is the memory of a parsed header field beyond its text, in bytes.
const fieldOverhead = 128

// Read implements net.Conn. Headers count toward the request's memory as net/http parses them.
func (c *replayConn) Read(p []byte) (int, error) {
	n, err := c.replay(p)
	if c.inHandler.Load() {
		return n, err
	}
	c.usage.receiving.Store(true)
	if !c.charge(n + fieldOverhead*bytes.Count(p[:n], []byte("\n"))) {
		return 0, &net.OpError{Op: "read", Err: ErrBodyEvicted} // net/http then closes the connection
	}
	return n, err
}

func (c *replayConn) replay(p []byte) (int, error) {
	if len(c.buffered) == 0 {
		return c.Conn.Read(p)
	}
	n := copy(p, c.buffered)
	if c.buffered = c.buffered[n:]; len(c.buffered) == 0 {
		c.buffered = nil // release the buffer, which may hold request data
	}
	return n, nil
}

// CloseWrite half-closes the connection so that the client can read the last response.
func (c *replayConn) CloseWrite() error {
	if c, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return c.CloseWrite()
	}
	return nil
}

func isTimeout(err error) bool { return errors.Is(err, os.ErrDeadlineExceeded) }
