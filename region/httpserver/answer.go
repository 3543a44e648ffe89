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
	maxIdleBuffer = 16 << 10 // bounds the memory that a connection keeps from one answer to the next, in bytes
	usualBody     = 1 << 10  // is enough for most answers
)

// answer is the answer to a plain request. It leaves in whole, once the handler has returned.
type answer struct {
	status int // 0: none was set yet
	header http.Header
	body   []byte
	sent   []byte // room to write it
	second int64  // since 1970, of date
	date   []byte // as the header has it
}

var _ http.ResponseWriter = (*answer)(nil)

// reset makes ready for the next answer.
func (a *answer) reset() {
	clear(a.header)
	a.status, a.body = 0, a.body[:0]
	if cap(a.sent) > maxIdleBuffer {
		a.body, a.sent = nil, nil
	}
}

// Header implements http.ResponseWriter.
func (a *answer) Header() http.Header { return a.header }

// WriteHeader implements http.ResponseWriter. Interim answers are left out.
func (a *answer) WriteHeader(status int) {
	if a.status == 0 && status >= http.StatusOK {
		a.status = status
	}
}

// Write implements http.ResponseWriter.
func (a *answer) Write(p []byte) (int, error) {
	a.WriteHeader(http.StatusOK)
	if !a.mayHaveBody() {
		return 0, http.ErrBodyNotAllowed
	}
	a.body = append(a.body, p...)
	return len(p), nil
}

// Room returns an empty slice to which a handler can append the body that it is about to write to w. With a plain request that is the
// memory of the connection, which the server clears afterwards.
func Room(w http.ResponseWriter) []byte {
	if a, ok := w.(*answer); ok {
		a.body = slices.Grow(a.body, usualBody)
		return a.body[len(a.body):]
	}
	return make([]byte, 0, usualBody)
}

func (a *answer) mayHaveBody() bool {
	return a.status != http.StatusNoContent && a.status != http.StatusNotModified
}

// bytes is the answer on the wire. Its length is that of the body, whatever the handler said.
func (a *answer) bytes(more bool) []byte {
	a.WriteHeader(http.StatusOK)
	b := append(a.sent[:0], "HTTP/1.1 "...)
	b = strconv.AppendInt(b, int64(a.status), 10)
	b = append(append(b, ' '), http.StatusText(a.status)...)
	if !more {
		a.header["Connection"] = []string{"close"}
	}
	if a.mayHaveBody() {
		b = strconv.AppendInt(append(b, "\r\nContent-Length: "...), int64(len(a.body)), 10)
	}
	if len(a.body) > 0 && a.header["Content-Type"] == nil {
		a.header.Set("Content-Type", http.DetectContentType(a.body))
	}
	if a.header["Date"] == nil {
		if now := time.Now(); now.Unix() != a.second {
			a.second, a.date = now.Unix(), now.UTC().AppendFormat(a.date[:0], http.TimeFormat)
		}
		b = append(append(b, "\r\nDate: "...), a.date...)
	}
	for name, values := range a.header {
		if name == "Content-Length" || name == "Transfer-Encoding" {
			continue
		}
		for _, value := range values {
			b = append(append(append(b, "\r\n"...), name...), ": "...)
			if strings.IndexByte(value, '\n') >= 0 || strings.IndexByte(value, '\r') >= 0 { // it would be read as another header, or another answer
				value = strings.NewReplacer("\r", " ", "\n", " ").Replace(value)
			}
			b = append(b, value...)
		}
	}
	b = append(b, "\r\n\r\n"...)
	a.sent = append(b, a.body...)
	return a.sent
}

// An Answer is a whole answer of another server. Functions that fill one want it with an empty Header, and use the room of its empty Body: so a
// handler that passes it on can have it put where its own answer is.
type Answer struct {
	Status int
	Header http.Header
	Body   []byte
}

// ReadAnswer reads an answer in the form that a Server writes. Status 0: the answer has another form, and nothing of it was read.
func ReadAnswer(in *bufio.Reader, a *Answer) error {
	const begin = len("HTTP/1.1 200 ")
	var head []byte
	for head == nil {
		_, err := in.Peek(in.Buffered() + 1)
		if err != nil && !errors.Is(err, bufio.ErrBufferFull) {
			return err
		}
		got, _ := in.Peek(in.Buffered()) // it may be more
		if i := bytes.Index(got, []byte("\r\n\r\n")); i >= 0 {
			head = got[:i+4]
		} else if err != nil {
			return nil
		}
	}
	line, rest, _ := strings.Cut(string(head), "\r\n")
	if len(line) < begin || line[:begin-4] != "HTTP/1.1 " || line[begin-1] != ' ' || !printable(line) {
		return nil
	}
	status := number(line[begin-4 : begin-1])
	length, ok := fields(rest, a.Header, make([]string, 0, min(strings.Count(rest, "\n"), usualFields)))
	if !ok || status < http.StatusOK || status == http.StatusNoContent || status == http.StatusNotModified || length < 0 {
		clear(a.Header)
		return nil
	}
	_, _ = in.Discard(len(head)) // it is there
	a.Status, a.Body = status, slices.Grow(a.Body, length)[:length]
	_, err := io.ReadFull(in, a.Body)
	return err
}
