package embedded

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/cluster/client"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// BenchmarkHTTPParser compares the fast path of package httpserver with net/http, on Encrypt requests to
// `meridian serve`. Each iteration runs a round with either parser, so both see the same machine. CPU time
// includes the clients, which resend one signed request.
func BenchmarkHTTPParser(b *testing.B) {
	const account = "000000000000"
	server, err := Start(b.Context(), new(Config))
	check(b, err)
	defer server.Close()
	var key kmsapi.CreateKeyResponse
	check(b, server.Client().Call(b.Context(), east, account, "CreateKey", &kmsapi.CreateKeyRequest{}, &key))
	addr := server.File.Addr(server.File.Port)
	body := fmt.Appendf(nil, `{"KeyId":%q,"Plaintext":"aGVsbG8="}`, *key.KeyMetadata.KeyId)

	for _, clients := range []int{1, 64} {
		b.Run(fmt.Sprint("clients=", clients), func(b *testing.B) {
			r, err := client.NewSignedRequest(b.Context(), "http://"+addr, east, "Encrypt", body,
				client.DevelopmentKey(account))
			check(b, err)
			var request bytes.Buffer
			check(b, r.Write(&request))
			var fast, standard parserLoad
			for range clients {
				fast.conns = append(fast.conns, dialGateway(b, addr))
				c := dialGateway(b, addr)
				c.exchange(b, []byte("GET /_meridian/health HTTP/1.1\r\nHost: a\r\n\r\n")) // moves c to net/http
				standard.conns = append(standard.conns, c)
			}
			for b.Loop() {
				fast.round(b, request.Bytes())
				standard.round(b, request.Bytes())
			}
			requests := float64(b.N * requestsPerRound)
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(requests/fast.elapsed.Seconds(), "fast-req/s")
			b.ReportMetric(requests/standard.elapsed.Seconds(), "std-req/s")
			b.ReportMetric(float64(fast.cpu.Microseconds())/requests, "fast-cpu-µs/req")
			b.ReportMetric(float64(standard.cpu.Microseconds())/requests, "std-cpu-µs/req")
		})
	}
}

const requestsPerRound = 1000

// parserLoad holds the connections that one parser serves, and the time that their rounds took.
type parserLoad struct {
	conns        []gatewayConn
	elapsed, cpu time.Duration
}

func (l *parserLoad) round(b *testing.B, request []byte) {
	start, cpuBefore := time.Now(), cpuTime(b)
	var sent atomic.Int64
	var clients sync.WaitGroup
	for _, c := range l.conns {
		clients.Go(func() {
			for sent.Add(1) <= requestsPerRound {
				c.exchange(b, request)
			}
		})
	}
	clients.Wait()
	l.elapsed += time.Since(start)
	l.cpu += cpuTime(b) - cpuBefore
}

type gatewayConn struct {
	net.Conn
	responses *bufio.Reader
}

func dialGateway(b *testing.B, addr string) gatewayConn {
	c, err := net.Dial("tcp", addr)
	check(b, err)
	b.Cleanup(func() { c.Close() })
	return gatewayConn{c, bufio.NewReader(c)}
}

func (c gatewayConn) exchange(b *testing.B, request []byte) {
	_, _ = c.Write(request) // reading the response fails too
	resp, err := http.ReadResponse(c.responses, nil)
	if err != nil {
		b.Error(err)
		return
	}
	defer resp.Body.Close()
	if _, err := io.Copy(io.Discard, resp.Body); err != nil || resp.StatusCode != http.StatusOK {
		b.Errorf("%s, %v", resp.Status, err)
	}
}

func cpuTime(b *testing.B) time.Duration {
	var usage syscall.Rusage
	check(b, syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

func check(b *testing.B, err error) {
	b.Helper()
	if err != nil {
		b.Fatal(err)
	}
}
