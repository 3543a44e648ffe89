package httpserver

import (
	"bytes"
	"errors"
	"net/http"
	"os"
	"time"
)

const (
	firstBuffer = 4 << 10  // bytes; enough for nearly every call
	maxRequest  = 16 << 10 // bytes of a plain request, head and body
	patience    = time.Second
	// deadlineStep is how exact the deadlines of a busy connection are: moving them costs more than reading the clock.
	deadlineStep = time.Second
)

// conn is a connection that has had only plain requests.
type conn struct {
	*trackedConn
	server *Server
	turn   *slot // of its request; nil: the server has no Turns
	remote string
	moved  time.Time // when the deadlines were last set; zero: they are short ones

	buf      []byte // what was read and not answered
	lineEnds int    // bytes of them that may come before the next request
	request  plain
	answer   answer
}

func newConn(s *Server, g *trackedConn) *conn {
	c := &conn{trackedConn: g, server: s, turn: s.config.Turns.turn(), remote: g.RemoteAddr().String(), buf: make([]byte, 0, firstBuffer)}
	c.request.header, c.answer.header = http.Header{}, http.Header{}
	return c
}

// serve answers plain requests until there are no more, or the other server has the connection.
func (c *conn) serve(o *others) {
	defer c.server.release(c)
	_ = c.SetReadDeadline(time.Now().Add(headTimeout))
	for {
		switch end := c.next(); {
		case end == errNotPlain:
			_ = c.SetDeadline(time.Time{})
			if o.give(&handed{trackedConn: c.trackedConn, read: c.buf}) {
				return
			}
			fallthrough
		case end != nil, !c.handle():
			c.Conn.Close()
			c.server.closed(c.trackedConn)
			return
		}
	}
}

// Why there is no next request.
var (
	errNotPlain = errors.New("the request is not plain")
	errEnded    = errors.New("the connection has ended")
)

// next reads the next request. Of one that is not plain, everything is in the buffer.
func (c *conn) next() error {
	for c.skipLineEnds(); len(c.buf) == 0; c.skipLineEnds() {
		if c.read() != nil {
			return errEnded
		}
	}
	if !c.busy.CompareAndSwap(false, true) {
		return errEnded
	}
	for q, waited := &c.request, false; ; {
		if q.head == 0 {
			if i := bytes.Index(c.buf, []byte("\r\n\r\n")); i >= 0 && (!q.parse(string(c.buf[:i+4])) || q.size() > maxRequest) {
				return errNotPlain
			}
		}
		if q.head > 0 && len(c.buf) >= q.size() {
			break
		}
		if !waited {
			waited, c.moved = true, time.Time{}
			_ = c.SetReadDeadline(time.Now().Add(patience))
		}
		if len(c.buf) == maxRequest {
			return errNotPlain
		}
		if err := c.read(); err != nil {
			if len(c.buf) < c.lineEnds && !isTimeout(err) { // net/http wants to see four bytes of a further request, line ends and all
				return errEnded
			}
			return errNotPlain
		}
	}
	now := time.Now()
	c.since.Store(now.UnixNano())
	if now.Sub(c.moved) >= deadlineStep {
		c.moved = now
		_ = c.SetReadDeadline(now.Add(idleTimeout)) // of the next request
		_ = c.SetWriteDeadline(now.Add(writeTimeout + deadlineStep))
	}
	return nil
}

// skipLineEnds drops up to four bytes of line ends that old clients send after a POST, as net/http does.
func (c *conn) skipLineEnds() {
	for ; c.lineEnds > 0 && len(c.buf) > 0 && (c.buf[0] == '\r' || c.buf[0] == '\n'); c.lineEnds-- {
		c.buf = c.buf[:copy(c.buf, c.buf[1:])]
	}
}

// read reads what there is, at least a byte.
func (c *conn) read() error {
	if len(c.buf) == cap(c.buf) {
		c.buf = append(make([]byte, 0, maxRequest), c.buf...)
	}
	n, err := c.Conn.Read(c.buf[len(c.buf):cap(c.buf)])
	c.buf = c.buf[:len(c.buf)+n]
	if n > 0 {
		return nil // an error comes again
	}
	return err
}

// handle has the handler answer a request; false: the connection is to be closed.
func (c *conn) handle() (more bool) {
	q, watched := &c.request, &caller{conn: c}
	r := q.request(watched, c.remote, c.buf[q.head:q.size()])
	c.answer.reset()
	defer func() {
		if recover() != nil { // http.ErrAbortHandler
			more = false
		}
		watched.leave()
		c.turn.end()
	}()
	c.server.handler.ServeHTTP(&c.answer, r)
	watched.leave()
	c.turn.end()
	was := c.buf
	c.buf = append(c.buf[:0], c.buf[q.size():]...)
	clear(was[len(c.buf):]) // there may be secrets in it, and the next request long in coming
	c.lineEnds = 4
	q.forget()
	// The answers of an account that calls alone wait for each other and leave in a row: a client with many connections then wakes once
	// for all of them. Beside other accounts an answer leaves at once, or it would wait for what their floods have sent.
	if c.turn.wasAlone() {
		takeTurns()
	} else {
		defer takeTurns()
	}
	more = !c.server.closing.Load() && c.answer.header.Get("Connection") != "close"
	c.tells.Store(true)
	_, err := c.Write(c.answer.bytes(more))
	clear(c.answer.body[:cap(c.answer.body)]) // see Room
	clear(c.answer.sent)
	c.tells.Store(false)
	if err != nil {
		return false
	}
	c.busy.Store(false)
	return more && !c.server.closing.Load() // Shutdown may just have seen it busy
}

// handed is a connection whose first bytes were read already.
type handed struct {
	*trackedConn
	read []byte
}

// Read implements net.Conn.
func (h *handed) Read(p []byte) (int, error) {
	if len(h.read) == 0 {
		return h.Conn.Read(p)
	}
	n := copy(p, h.read)
	if h.read = h.read[n:]; len(h.read) == 0 {
		h.read = nil // behind it, the buffer still has earlier requests
	}
	return n, nil
}

// CloseWrite lets the other side read the last answer before the connection is gone.
func (h *handed) CloseWrite() error {
	if c, ok := h.Conn.(interface{ CloseWrite() error }); ok {
		return c.CloseWrite()
	}
	return nil
}

// isTimeout says whether a deadline ended a read.
func isTimeout(err error) bool { return errors.Is(err, os.ErrDeadlineExceeded) }
