package httpserver_test

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/region/httpserver"
)

// scriptedConn is a connection that delivers fixed input in chunks, then EOF, and records the
// output.
type scriptedConn struct {
	net.Conn
	text  []byte
	chunk int

	mu     sync.Mutex
	output bytes.Buffer
	once   sync.Once
	closed chan struct{}
}

func (c *scriptedConn) Read(b []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.text) == 0 {
		return 0, io.EOF
	}
	n := copy(b[:min(len(b), c.chunk)], c.text)
	c.text = c.text[n:]
	return n, nil
}

func (c *scriptedConn) Write(b []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.output.Write(b)
}

func (c *scriptedConn) Close() error {
	c.once.Do(func() { close(c.closed) })
	return nil
}

func (*scriptedConn) CloseWrite() error    { return nil }
func (*scriptedConn) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 5} }

func (*scriptedConn) LocalAddr() net.Addr              { return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 6} }
func (*scriptedConn) SetDeadline(time.Time) error      { return nil }
func (*scriptedConn) SetReadDeadline(time.Time) error  { return nil }
func (*scriptedConn) SetWriteDeadline(time.Time) error { return nil }

// dumpRequest responds with every request field that a handler can observe.
func dumpRequest(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		w.WriteHeader(http.StatusBadRequest)
	}
	fmt.Fprintf(w, "%s %q %s %d.%d\nURL %+v\nhost %q from %s\nlength %d %q close %v\n", r.Method, r.RequestURI, r.Proto, r.ProtoMajor, r.ProtoMinor,
		*r.URL, r.Host, r.RemoteAddr, r.ContentLength, r.TransferEncoding, r.Close)
	for _, name := range slices.Sorted(maps.Keys(r.Header)) {
		fmt.Fprintf(w, "%s: %q\n", name, r.Header[name])
	}
	fmt.Fprintf(w, "body %q %v\n", body, err)
}

// exchange sends text to a server and returns its responses in order.
func exchange(t *testing.T, serve func(net.Listener) error, text []byte, chunk int) (responses []string) {
	t.Helper()
	c := &scriptedConn{text: text, chunk: chunk, closed: make(chan struct{})}
	l := chanListener{conns: make(chan net.Conn, 1)}
	l.conns <- c
	go func() {
		<-c.closed
		close(l.conns)
	}()
	_ = serve(l) // returns when the only connection closes
	<-c.closed
	r := bufio.NewReader(&c.output)
	for {
		if _, err := r.Peek(1); err != nil {
			return responses
		}
		a, err := http.ReadResponse(r, nil)
		if err != nil {
			t.Fatalf("invalid HTTP response to %q: %v", text, err)
		}
		body, err := io.ReadAll(a.Body)
		if err != nil {
			t.Fatalf("truncated response to %q: %v", text, err)
		}
		if a.Header.Get("Date") == "" && a.StatusCode == http.StatusOK {
			t.Errorf("response to %q has no Date header", text)
		}
		a.Header.Del("Date")
		a.Header.Del("Content-Length") // net/http uses chunked encoding for long responses
		responses = append(responses, fmt.Sprintf("%s %v close %v\n%s", a.Status, a.Header, a.Close, body))
	}
}

// compare sends the same input to this package and to net/http, and requires equal responses.
func compare(t *testing.T, text []byte, chunk int) []string {
	t.Helper()
	s := httpserver.New(httpserver.Config{Handler: http.HandlerFunc(dumpRequest)})
	got := exchange(t, s.Serve, text, chunk)
	want := exchange(t, (&http.Server{Handler: httpserver.Guard(nil, http.HandlerFunc(dumpRequest)), MaxHeaderBytes: 64 << 10}).Serve, text, chunk)
	if !slices.Equal(got, want) {
		t.Errorf("%.1000q in chunks of %d: got\n%.3000s\nnet/http returned\n%.3000s", text, chunk, strings.Join(got, "\n---\n"), strings.Join(want, "\n---\n"))
	}
	return got
}

// lines builds a raw request from a body and header lines.
func lines(body string, head ...string) string { return strings.Join(head, "\r\n") + "\r\n\r\n" + body }

// smuggled is a request that an attacker hides in the body of another (request smuggling).
const smuggled = "POST / HTTP/1.1\r\nHost: hidden\r\nContent-Length: 0\r\n\r\n"

// requests returns inputs that the fast path and net/http might parse differently.
func requests() map[string]string {
	const post, host = "POST / HTTP/1.1", "Host: a"
	length := func(n int) string { return fmt.Sprint("Content-Length: ", n) }
	return map[string]string{
		"a typical SDK request":                   lines("{}", post, "Host: kms.eu-west-1.localhost:4566", "User-Agent: a b (c; d)", length(2), "X-Amz-Target: TrentService.ListKeys", "amz-sdk-request: attempt=1"),
		"two pipelined":                           lines("{}", post, host, length(2)) + lines("", post, host, length(0)),
		"fewer headers than the previous request": lines("{}", post, host, length(2), "X-A: 1", "X-B: 2") + lines("", post, "Host: b", "X-B: 3", length(0)),
		"line ends between two":                   lines("{}", post, host, length(2)) + "\r\n\r\n" + lines("", post, host, length(0)),
		"many line ends between two":              lines("{}", post, host, length(2)) + "\r\n\r\n\r\n" + lines("", post, host, length(0)),
		"line ends before the first":              "\r\n" + lines("", post, host, length(0)),
		"three bytes behind one":                  lines("", post, host, length(0)) + "POS",
		"a line end and three bytes":              lines("", post, host, length(0)) + "\rPOS",
		"kept alive":                              lines("{}", post, host, length(2), "Connection: Keep-Alive"),
		"to be closed":                            lines("{}", post, host, length(2), "Connection: close") + smuggled,
		"longer than the buffer":                  lines(strings.Repeat("x", 10_000), post, host, length(10_000)) + smuggled,
		"longer than a plain one":                 lines(strings.Repeat("x", 20_000), post, host, length(20_000)) + smuggled,
		"a long head":                             lines("", post, host, length(0), "X-Long: "+strings.Repeat("x", 20_000)),
		"too long a head":                         lines("", post, host, length(0), "X-Long: "+strings.Repeat("x", 80_000)),
		"an empty value":                          lines("", post, host, length(0), "User-Agent:"),
		"spaces around a value":                   lines("", post, "Host:  a ", "Content-Length:0  ", "X-A: \t b \t "),
		"Pragma without Cache-Control":            lines("", post, host, length(0), "Pragma: no-cache"),
		"a value that is no ASCII":                lines("", post, host, length(0), "X-A: é"),
		"another path":                            lines("", "POST /x HTTP/1.1", host, length(0)),
		"a query":                                 lines("", "POST /?Action=x HTTP/1.1", host, length(0)),
		"absolute request URI":                    lines("", "POST http://b/ HTTP/1.1", host, length(0)),
		"HTTP/1.0":                                lines("", "POST / HTTP/1.0", host, length(0)),
		"another method":                          lines("", "GET / HTTP/1.1", host),
		"no host":                                 lines("", post, length(0)),
		"two hosts":                               lines("", post, host, host, length(0)),
		"an invalid host":                         lines("", post, "Host: a/b@c", length(0)),

		// Request smuggling: parsers that disagree on where a body ends see different next
		// requests.
		"no length":                         lines(smuggled, post, host),
		"two lengths":                       lines(smuggled, post, host, length(0), length(len(smuggled))),
		"the same length twice":             lines(smuggled, post, host, length(len(smuggled)), length(len(smuggled))),
		"two lengths in one":                lines(smuggled, post, host, fmt.Sprintf("Content-Length: 0, %d", len(smuggled))),
		"a length and chunks":               lines("0\r\n\r\n"+smuggled, post, host, length(5+len(smuggled)), "Transfer-Encoding: chunked"),
		"chunks and a length":               lines("0\r\n\r\n"+smuggled, post, host, "Transfer-Encoding: chunked", length(5+len(smuggled))),
		"chunks":                            lines("2\r\n{}\r\n0\r\n\r\n"+smuggled, post, host, "Transfer-Encoding: chunked"),
		"truncated chunks":                  "POST * HTTP/1.1\r\nHost:\nTransfer-Encoding: chunked \n\r\n0\r\n0",
		"unknown transfer encoding":         lines("0\r\n\r\n"+smuggled, post, host, length(5), "transfer-encoding: xchunked"),
		"chunks behind a space":             lines("0\r\n\r\n"+smuggled, post, host, length(5), "Transfer-Encoding : chunked"),
		"chunks behind a tab":               lines("0\r\n\r\n"+smuggled, post, host, length(5), "Transfer-Encoding:\tchunked"),
		"chunks behind a line end":          lines("0\r\n\r\n"+smuggled, post, host, length(5), "X-A: b\nTransfer-Encoding: chunked"),
		"chunks behind a bare return":       lines("0\r\n\r\n"+smuggled, post, host, length(5), "X-A: b\rTransfer-Encoding: chunked"),
		"chunked in a folded line":          lines("0\r\n\r\n"+smuggled, post, host, length(5), "Transfer-Encoding:", " chunked"),
		"a length with a sign":              lines(smuggled, post, host, "Content-Length: +0"),
		"negative length":                   lines(smuggled, post, host, "Content-Length: -1"),
		"a length in hexadecimal":           lines(smuggled, post, host, "Content-Length: 0x0"),
		"a length with zeros":               lines("{}"+smuggled, post, host, "Content-Length: 002"),
		"a length behind a space":           lines(smuggled, post, host, length(0), fmt.Sprintf("Content-Length : %d", len(smuggled))),
		"Content_Length with an underscore": lines(smuggled, post, host, length(0), fmt.Sprintf("Content_Length: %d", len(smuggled))),
		"a length of a hundred digits":      lines(smuggled, post, host, "Content-Length: "+strings.Repeat("0", 100)),
		"folded first header":               lines(smuggled, post, " X: y", host, length(0)),
		"LF line endings":                   "POST / HTTP/1.1\nHost: a\nContent-Length: 0\n\n" + smuggled,
		"LF header terminator":              "POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 0\n\n" + smuggled,
		"a zero byte":                       lines(smuggled, post, host, length(0), "X-A: \x00"),
		"an expectation":                    lines("{}", post, host, length(2), "Expect: 100-continue"),
		"an unknown expectation":            lines("{}", post, host, length(2), "Expect: the worst"),
		"another protocol":                  lines("{}", post, host, length(2), "Connection: upgrade", "Upgrade: h2c"),
		"trailer":                           lines("{}", post, host, length(2), "Trailer: X-A"),

		// A truncated request must never succeed.
		"half a body":       lines(`{"KeyId":`, post, host, length(100)),
		"no body":           lines("", post, host, length(100)),
		"half a head":       "POST / HTTP/1.1\r\nHost: a\r\nContent-Le",
		"half a first line": "POST",
		"nothing":           "",
	}
}

// TestParserMatchesNetHTTP compares this package with net/http on inputs where HTTP parsers are
// known to disagree.
func TestParserMatchesNetHTTP(t *testing.T) {
	for name, text := range requests() {
		t.Run(name, func(t *testing.T) {
			for _, chunk := range []int{len(text) + 1, 1000, 1} {
				responses := compare(t, []byte(text), chunk)
				if strings.HasPrefix(name, "half") || name == "no body" {
					for _, a := range responses {
						if strings.HasPrefix(a, "2") {
							t.Errorf("truncated request succeeded: %s", a)
						}
					}
				}
			}
		})
	}
}

// FuzzSame checks that this package and net/http respond identically to any input.
func FuzzSame(f *testing.F) {
	for _, text := range requests() {
		f.Add([]byte(text), 7)
		f.Add([]byte(text), 1<<20)
	}
	f.Fuzz(func(t *testing.T, text []byte, chunk int) {
		compare(t, text, max(chunk, 1))
	})
}
