package httpserver

import (
	"bytes"
	"context"
	"net/http"
	"net/textproto"
	"net/url"
	"strings"
)

// requestLine is how every plain request begins.
const requestLine = "POST / HTTP/1.1\r\n"

// usualFields is how many fields the header of a message has at most, as a rule.
const usualFields = 16

// plain is a request whose head was read, with what its handler gets. The next request on the connection has the same memory.
type plain struct {
	head, length int // bytes of the head and of the body
	host         string
	header       http.Header
	values       [usualFields]string // of the header
	body         body
	url          url.URL
	whole        http.Request
}

type body struct{ bytes.Reader }

func (*body) Close() error { return nil }

func (q *plain) size() int { return q.head + q.length }

// parse reads the head of a request, with the empty line that ends it; false: it is not plain. It must take nothing that
// net/http would refuse or read in another way: in doubt it says no.
func (q *plain) parse(head string) bool {
	rest, ok := strings.CutPrefix(head, requestLine)
	if ok {
		q.length, ok = fields(rest, q.header, q.values[:0])
	}
	host := q.header["Host"]
	if !ok || host == nil || !isHost(host[0]) || q.length < 0 {
		return false
	}
	q.head, q.host = len(head), host[0]
	delete(q.header, "Host")
	return true
}

// forget makes ready for the next request, which may be long in coming: this one may have a session token.
func (q *plain) forget() {
	clear(q.header)
	*q = plain{header: q.header}
}

// fields reads the header of a plain message, with the empty line that ends it, into an empty one; false: it is not plain. Values is
// room for those. Length is what Content-Length says; -1: there is none.
func fields(rest string, header http.Header, values []string) (length int, ok bool) {
	length = -1
	for rest != "\r\n" {
		var line string
		line, rest, _ = strings.Cut(rest, "\r\n")
		name, value, ok := strings.Cut(line, ":")
		value = strings.Trim(value, " ")
		if !ok || value == "" || !printable(value) {
			return 0, false
		}
		key, usual := usualNames[name]
		if !usual {
			if !isName(name) {
				return 0, false
			}
			key = textproto.CanonicalMIMEHeaderKey(name)
		}
		if _, twice := header[key]; twice {
			return 0, false
		}
		switch key {
		case "Content-Length":
			if length = number(value); length < 0 {
				return 0, false
			}
		case "Connection":
			if !strings.EqualFold(value, "keep-alive") { // which says nothing in HTTP/1.1
				return 0, false
			}
		case "Expect", "Te", "Trailer", "Transfer-Encoding", "Upgrade":
			return 0, false
		}
		values = append(values, value)
		header[key] = values[len(values)-1 : len(values) : len(values)]
	}
	return length, header["Pragma"] == nil || header["Cache-Control"] != nil // else net/http adds what it means
}

// request is the request as net/http would give it to a handler.
func (q *plain) request(ctx context.Context, remote string, content []byte) *http.Request {
	q.body.Reset(content)
	q.url, q.whole = url.URL{Path: "/"}, *template.WithContext(ctx)
	r := &q.whole
	r.URL, r.Header, r.Host, r.RemoteAddr = &q.url, q.header, q.host, remote
	r.Body, r.ContentLength = &q.body, int64(q.length)
	if q.length == 0 {
		r.Body = http.NoBody
	}
	return r
}

// template is what all plain requests have in common. It must not be changed.
var template = &http.Request{Method: http.MethodPost, Proto: "HTTP/1.1", ProtoMajor: 1, ProtoMinor: 1, RequestURI: "/"}

// usualNames are headers as clients of the API and its nodes write them, and their canonical form.
var usualNames = func() map[string]string {
	names := map[string]string{}
	for _, name := range []string{
		"Accept", "Accept-Encoding", "Amz-Sdk-Invocation-Id", "Amz-Sdk-Request", "Authorization", "Connection", "Content-Length", "Content-Type",
		"Host", "User-Agent", "X-Amz-Content-Sha256", "X-Amz-Date", "X-Amz-Security-Token", "X-Amz-Target", "X-Amz-User-Agent",
		"Cache-Control", "Date", "Expires", "Pragma", "X-Amzn-Requestid",
		"X-Meridian-Account", "X-Meridian-Node", "X-Meridian-Request-Id", "X-Meridian-Session", "X-Meridian-Source",
	} {
		names[name], names[strings.ToLower(name)] = name, name
	}
	return names
}()

// printable says whether a value is of ASCII's printable characters alone.
func printable(s string) bool {
	for i := range len(s) {
		if s[i] < ' ' || s[i] > '~' {
			return false
		}
	}
	return true
}

// isName says whether a header's name is of letters, digits and dashes.
func isName(s string) bool {
	for i := range len(s) {
		if !inName(s[i]) {
			return false
		}
	}
	return s != ""
}

func inName(c byte) bool { return 'a' <= c|0x20 && c|0x20 <= 'z' || '0' <= c && c <= '9' || c == '-' }

// isHost says whether a host is a name or an address, with or without a port.
func isHost(s string) bool {
	for i := range len(s) {
		if c := s[i]; !inName(c) && c != '.' && c != ':' && c != '[' && c != ']' {
			return false
		}
	}
	return true
}

// number reads a length of a few digits; -1: it is something else.
func number(s string) (n int) {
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
