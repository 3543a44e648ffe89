package httpserver

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"
)

const (
	maxIdleBuffer = 16 << 10 // largest response buffer kept between requests, in bytes
	typicalBody   = 1 << 10  // bytes; fits most response bodies
)

// bufferedResponse is the fast path's http.ResponseWriter. The response is sent in one write after
// the handler returns.
type bufferedResponse struct {
	status   int // 0 until WriteHeader is called
	header   http.Header
	body     []byte
	wire     []byte // reusable buffer for the serialized response
	dateUnix int64  // Unix time at which date was formatted
	date     []byte // cached Date header value
}

var _ http.ResponseWriter = (*bufferedResponse)(nil)

// reset prepares the writer for the next response and drops oversized buffers.
func (w *bufferedResponse) reset() {
	clear(w.header)
	w.status, w.body = 0, w.body[:0]
	if cap(w.wire) > maxIdleBuffer {
		w.body, w.wire = nil, nil
	}
}

// Header implements http.ResponseWriter.
func (w *bufferedResponse) Header() http.Header { return w.header }

// WriteHeader implements http.ResponseWriter. It ignores 1xx status codes.
func (w *bufferedResponse) WriteHeader(status int) {
	if w.status == 0 && status >= http.StatusOK {
		w.status = status
	}
}

// Write implements http.ResponseWriter.
func (w *bufferedResponse) Write(p []byte) (int, error) {
	w.WriteHeader(http.StatusOK)
	if !w.mayHaveBody() {
		return 0, http.ErrBodyNotAllowed
	}
	w.body = append(w.body, p...)
	return len(p), nil
}

// ResponseBuffer returns an empty slice in which a handler can build the body that it will write to
// w. On the fast path this is the connection's own buffer, which the server zeroes after sending.
func ResponseBuffer(w http.ResponseWriter) []byte {
	if buffered, ok := w.(*bufferedResponse); ok {
		buffered.body = slices.Grow(buffered.body, typicalBody)
		return buffered.body[len(buffered.body):]
	}
	return make([]byte, 0, typicalBody)
}

func (w *bufferedResponse) mayHaveBody() bool {
	return w.status != http.StatusNoContent && w.status != http.StatusNotModified
}

// encode serializes the response as HTTP/1.1 into the reusable buffer w.wire, and returns it. Like net/http,
// it adds Content-Type and Date if the handler did not. It computes Content-Length from the body and ignores
// any value that the handler set.
func (w *bufferedResponse) encode(keepAlive bool) []byte {
	w.WriteHeader(http.StatusOK) // no effect if the handler has set a status
	b := append(w.wire[:0], "HTTP/1.1 "...)
	b = strconv.AppendInt(b, int64(w.status), 10)
	b = append(append(b, ' '), http.StatusText(w.status)...)
	if !keepAlive {
		w.header["Connection"] = []string{"close"}
	}
	if w.mayHaveBody() {
		b = strconv.AppendInt(append(b, "\r\nContent-Length: "...), int64(len(w.body)), 10)
	}
	if len(w.body) > 0 && w.header["Content-Type"] == nil {
		w.header.Set("Content-Type", http.DetectContentType(w.body))
	}
	if w.header["Date"] == nil {
		if now := time.Now(); now.Unix() != w.dateUnix { // format the date at most once per second
			w.dateUnix, w.date = now.Unix(), now.UTC().AppendFormat(w.date[:0], http.TimeFormat)
		}
		b = append(append(b, "\r\nDate: "...), w.date...)
	}
	for name, values := range w.header {
		if name == "Content-Length" || name == "Transfer-Encoding" {
			continue
		}
		for _, value := range values {
			b = append(append(append(b, "\r\n"...), name...), ": "...)
			if strings.IndexByte(value, '\n') >= 0 || strings.IndexByte(value, '\r') >= 0 { // prevent header injection
				value = strings.NewReplacer("\r", " ", "\n", " ").Replace(value)
			}
			b = append(b, value...)
		}
	}
	b = append(b, "\r\n\r\n"...)
	w.wire = append(b, w.body...)
	return w.wire
}

// A Response is a complete response from another server. Functions that fill one expect an empty
// Header and an empty Body, whose capacity they reuse. A proxy can thus read directly into its own
// response buffer.
type Response struct {
	Status int
	Header http.Header
	Body   []byte
}

// ReadResponse reads a simple HTTP/1.1 response, with a Content-Length and a body, as this package's server
// writes it. For any other response it consumes no input and leaves resp.Status at 0, so the caller can fall
// back to net/http.
func ReadResponse(in *bufio.Reader, resp *Response) error {
	const headEnd = "\r\n\r\n"
	var head []byte // the status line and the headers
	for head == nil {
		_, err := in.Peek(in.Buffered() + 1) // wait for more input
		if err != nil && !errors.Is(err, bufio.ErrBufferFull) {
			return err
		}
		got, _ := in.Peek(in.Buffered()) // Peek may have buffered more than requested
		if i := bytes.Index(got, []byte(headEnd)); i >= 0 {
			head = got[:i+len(headEnd)]
		} else if err != nil { // the headers do not fit in the buffer
			return nil
		}
	}
	line, rest, _ := strings.Cut(string(head), "\r\n")
	status, ok := parseStatusLine(line)
	if !ok {
		return nil
	}
	// Allocate the values of all the headers at once.
	valueStorage := make([]string, 0, min(strings.Count(rest, "\n"), typicalFields))
	length, ok := parseHeader(rest, resp.Header, valueStorage)
	bodyless := status < http.StatusOK || status == http.StatusNoContent || status == http.StatusNotModified
	if !ok || bodyless || length < 0 { // length is -1 without a Content-Length
		clear(resp.Header)
		return nil
	}
	_, _ = in.Discard(len(head)) // cannot fail: the bytes are buffered
	resp.Status, resp.Body = status, slices.Grow(resp.Body, length)[:length]
	_, err := io.ReadFull(in, resp.Body)
	return err
}

// parseStatusLine returns the code in a status line such as "HTTP/1.1 200 OK". ok is false if the line has
// another form. The code is negative if it is not a number.
func parseStatusLine(line string) (status int, ok bool) {
	const digits = len("200")
	rest, ok := strings.CutPrefix(line, "HTTP/1.1 ")
	if !ok || len(rest) <= digits || rest[digits] != ' ' || !printable(line) {
		return 0, false
	}
	return parseDecimal(rest[:digits]), true
}
