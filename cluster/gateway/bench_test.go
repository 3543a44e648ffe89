package gateway

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/region/api/httpserver"
)

// BenchmarkProxy measures the gateway's overhead against fake nodes with a canned response.
func BenchmarkProxy(b *testing.B) {
	g := newTestGateway(b, "")
	canned := []byte(`{"CiphertextBlob":"` + strings.Repeat("AAAA", 50) + `","KeyId":"arn:aws:kms:us-east-1:000000000000:key/1234abcd-12ab-34cd-56ef-1234567890ab"}`)
	for _, n := range g.nodes {
		n.do = func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "application/x-amz-json-1.1")
			w.Header().Set("X-Amzn-Requestid", "1234abcd-12ab-34cd-56ef-1234567890ab")
			w.Header().Set("Cache-Control", "no-cache, no-store, must-revalidate, private")
			w.Header().Set("Expires", "0")
			w.Header().Set("Pragma", "no-cache")
			w.Header().Set("X-Meridian-Node", "us-east-1/2")
			w.Header().Set("X-Meridian-Session", "us-east-1.1.12345")
			_, _ = w.Write(canned)
		}
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		b.Fatal(err)
	}
	s := httpserver.New(httpserver.Config{Handler: g.gateway.Handler("")})
	go func() { _ = s.Serve(l) }()
	defer s.Close()
	body := `{"KeyId":"1234abcd-12ab-34cd-56ef-1234567890ab","Plaintext":"` + strings.Repeat("A", 44) + `"}`
	request := fmt.Appendf(nil, "POST / HTTP/1.1\r\nHost: 127.0.0.1:4566\r\nUser-Agent: bench\r\nContent-Length: %d\r\nContent-Type: application/x-amz-json-1.1\r\n"+
		"X-Amz-Date: 20260101T000000Z\r\nX-Amz-Target: TrentService.Encrypt\r\nAuthorization: AWS4-HMAC-SHA256 Credential=test/20260101/us-east-1/kms/aws4_request, "+
		"SignedHeaders=content-length;content-type;host;x-amz-date;x-amz-target, Signature=%064d\r\n\r\n%s", len(body), 0, body)
	b.ReportAllocs()
	b.SetParallelism(16)
	b.RunParallel(func(pb *testing.PB) {
		c, err := net.Dial("tcp", l.Addr().String())
		if err != nil {
			b.Error(err)
			return
		}
		defer c.Close()
		r := bufio.NewReader(c)
		for pb.Next() {
			_, _ = c.Write(request)
			resp, err := http.ReadResponse(r, nil)
			if err != nil || resp.StatusCode != http.StatusOK {
				b.Error(resp, err)
				return
			}
			_, _ = io.Copy(io.Discard, resp.Body)
		}
	})
}
