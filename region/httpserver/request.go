package httpserver

import (
	"bytes"
	"context"
	"net/http"
	"net/textproto"
	"net/url"
	"strings"
)

// requestLine is the only request line that the fast path accepts.
const requestLine = "POST / HTTP/1.1\r\n"

const (
	typicalFields = 16 // header fields to preallocate
	maxFields     = 64 // a connection keeps its header map, which must therefore stay small
)

// fastRequest holds a parsed fast-path request. A connection reuses it for every request.
type fastRequest struct {
	head, length int // sizes of the header block and the body, in bytes
	host         string
	header       http.Header
	values       [typicalFields]string // backing array for header values
	body         body
	url          url.URL
	req          http.Request
}

type body struct{ bytes.Reader }

func (*body) Close() error { return nil }

func (q *fastRequest) size() int { return q.head + q.length }

// parse parses a header block, including its final blank line, and reports whether the request
// qualifies for the fast path. It must never accept input that net/http would reject or interpret
// differently.
func (q *fastRequest) parse(head string) bool {
	rest, ok := strings.CutPrefix(head, requestLine)
	if ok {
		q.length, ok = parseHeader(rest, q.header, q.values[:0])
	}
	host := q.header["Host"]
	if !ok || host == nil || !isHost(host[0]) || q.length < 0 {
		return false
	}
	q.head, q.host = len(head), host[0]
	delete(q.header, "Host")
	return true
}

// reset clears the request, so that an idle connection does not retain a session token.
func (q *fastRequest) reset() {
	clear(q.header)
	*q = fastRequest{header: q.header}
}

// parseHeader parses header lines, up to and including the blank line, into the empty map header,
// using values as backing storage. It returns the Content-Length, or -1 if there is none. ok is
// false for anything unusual, such as a repeated header or chunked encoding, which is left to net/http.
func parseHeader(rest string, header http.Header, values []string) (length int, ok bool) {
	length = -1
	for rest != "\r\n" {
		var line string
		line, rest, _ = strings.Cut(rest, "\r\n")
		name, value, ok := strings.Cut(line, ":")
		value = strings.Trim(value, " ")
		if !ok || value == "" || !printable(value) {
			return 0, false
		}
		key, common := commonHeaders[name] // precomputed canonical names
		if !common {
			if !isName(name) {
				return 0, false
			}
			key = textproto.CanonicalMIMEHeaderKey(name)
		}
		if _, repeated := header[key]; repeated || len(header) == maxFields {
			return 0, false
		}
		switch key {
		case "Content-Length":
			if length = parseDecimal(value); length < 0 {
				return 0, false
			}
		case "Connection":
			if !strings.EqualFold(value, "keep-alive") { // the default in HTTP/1.1
				return 0, false
			}
		case "Expect", "Te", "Trailer", "Transfer-Encoding", "Upgrade":
			return 0, false
		}
		values = append(values, value)
		// Use the last element as a one-value slice. Its capacity is capped, so that appending to one header
		// cannot overwrite the next.
		n := len(values)
		header[key] = values[n-1 : n : n]
	}
	// net/http may derive a missing Cache-Control header from Pragma, so leave that case to it.
	onlyPragma := header["Pragma"] != nil && header["Cache-Control"] == nil
	return length, !onlyPragma
}

// request returns the http.Request that net/http would have built.
func (q *fastRequest) request(ctx context.Context, remote string, content []byte) *http.Request {
	q.body.Reset(content)
	q.url, q.req = url.URL{Path: "/"}, *template.WithContext(ctx)
	r := &q.req
	r.URL, r.Header, r.Host, r.RemoteAddr = &q.url, q.header, q.host, remote
	r.Body, r.ContentLength = &q.body, int64(q.length)
	if q.length == 0 {
		r.Body = http.NoBody
	}
	return r
}

// template holds the fields common to all fast-path requests. It is read-only.
var template = &http.Request{Method: http.MethodPost, Proto: "HTTP/1.1", ProtoMajor: 1, ProtoMinor: 1, RequestURI: "/"}

// commonHeaders maps the header names that SDKs and nodes send to their canonical form, which
// avoids an allocation.
var commonHeaders = func() map[string]string {
	names := map[string]string{}
	for _, name := range []string{
		"Accept", "Accept-Encoding", "Amz-Sdk-Invocation-Id", "Amz-Sdk-Request", "Authorization", "Connection",
		"Content-Length", "Content-Type", "Host", "User-Agent",
		"X-Amz-Content-Sha256", "X-Amz-Date", "X-Amz-Security-Token", "X-Amz-Target", "X-Amz-User-Agent",
		"Cache-Control", "Date", "Expires", "Pragma", "X-Amzn-Requestid",
		"X-Meridian-Account", "X-Meridian-Caller", "X-Meridian-Node", "X-Meridian-Request-Id", "X-Meridian-Session",
		"X-Meridian-Source",
	} {
		names[name], names[strings.ToLower(name)] = name, name
	}
	return names
}()

// printable reports whether s contains only printable ASCII.
func printable(s string) bool {
	for i := range len(s) {
		if s[i] < ' ' || s[i] > '~' {
			return false
		}
	}
	return true
}

// isName reports whether s is a non-empty header name of letters, digits and hyphens.
func isName(s string) bool {
	for i := range len(s) {
		if !isNameByte(s[i]) {
			return false
		}
	}
	return s != ""
}

func isNameByte(c byte) bool {
	return 'a' <= c|0x20 && c|0x20 <= 'z' || '0' <= c && c <= '9' || c == '-'
}

// isHost reports whether s contains only characters valid in a host name or IP address and port.
func isHost(s string) bool {
	for i := range len(s) {
		if c := s[i]; !isNameByte(c) && c != '.' && c != ':' && c != '[' && c != ']' {
			return false
		}
	}
	return true
}

// parseDecimal parses up to five decimal digits. It returns -1 for any other input.
func parseDecimal(s string) (n int) {
	if len(s) > 5 {
		return -1
	}
	for i := range len(s) {
		if s[i] < '0' || s[i] > '9' {
			return -1
		}
		n = 10*n + int(s[i]-'0')
	}
	return n
}
