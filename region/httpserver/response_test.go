package httpserver_test

import (
	"bufio"
	"bytes"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/region/httpserver"
)

// FuzzReadResponse checks that ReadResponse either agrees with net/http or consumes no input.
func FuzzReadResponse(f *testing.F) {
	const ok = "HTTP/1.1 200 OK\r\n"
	for _, seed := range []string{
		ok + "Content-Length: 2\r\nDate: Thu, 01 Jan 2026 00:00:00 GMT\r\nPragma: no-cache\r\nX-Amzn-Requestid: r\r\n\r\n{}",
		ok + "Content-Length: 2\r\nContent-Length: 1\r\n\r\n{}",
		ok + "Transfer-Encoding: chunked\r\nContent-Length: 2\r\n\r\n2\r\n{}\r\n0\r\n\r\n",
		ok + "Connection: close\r\n\r\nto the end",
		"HTTP/1.1 500 Internal Server Error\r\nContent-Length: 0\r\n\r\nmore",
		"HTTP/1.1 100 Continue\r\n\r\n" + ok + "Content-Length: 0\r\n\r\n",
		"HTTP/1.1 204 No Content\r\nContent-Length: 5\r\n\r\nthere",
		"HTTP/1.1 +20 OK\r\nContent-Length: 0\r\n\r\n",
		ok + "Content-Length: 9\r\n\r\nhalf",
		ok + "Long: " + strings.Repeat("x", 5000) + "\r\nContent-Length: 0\r\n\r\n",
	} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, sent []byte) {
		in := bufio.NewReader(bytes.NewReader(sent))
		a := httpserver.Response{Header: http.Header{}}
		err := httpserver.ReadResponse(in, &a)
		status, header, body := a.Status, a.Header, a.Body
		if status == 0 {
			if rest, _ := io.ReadAll(in); err == nil && !bytes.Equal(rest, sent) || len(header) > 0 {
				t.Fatalf("unparsed response: %d of %d bytes remain, header %v; want all bytes and no header", len(rest), len(sent), header)
			}
			return
		}
		theirs := bufio.NewReader(bytes.NewReader(sent))
		r, stdErr := http.ReadResponse(theirs, nil)
		if stdErr != nil {
			t.Fatalf("accepted a response that net/http rejects: %v", stdErr)
		}
		read, stdErr := io.ReadAll(r.Body)
		same := func(a, b []string) bool { return slices.Equal(a, b) }
		if (err != nil) != (stdErr != nil) || err == nil && (status != r.StatusCode || !maps.EqualFunc(header, r.Header, same) || !bytes.Equal(body, read)) {
			t.Fatalf("%d %v %q %v, in net/http %d %v %q %v", status, header, body, err, r.StatusCode, r.Header, read, stdErr)
		}
	})
}
