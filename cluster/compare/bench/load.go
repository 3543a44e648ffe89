package bench

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http/httputil"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/meridian-kms/meridian/internal/wake"
)

// A load holds the prepared request bodies for one server.
type load struct {
	server    Server
	operation string
	bodies    [][]byte
}

// requests holds serialized, signed HTTP requests. They are re-signed periodically, because servers
// reject writes with old signatures.
type requests struct{ atomic.Pointer[[][]byte] }

// errNoResponse means that no request completed during a measurement, which was too short for the
// server or the machine's load.
var errNoResponse = errors.New("no request completed during the measurement: use a longer --turn")

// resignInterval is how often the prepared requests are signed again.
const resignInterval = time.Second

func (l *load) sign(ctx context.Context, into *requests) error {
	var signed [][]byte
	for _, body := range l.bodies {
		r, err := request(ctx, l.server, l.operation, body)
		if err != nil {
			return err
		}
		var b bytes.Buffer
		if err := r.Write(&b); err != nil {
			return err
		}
		signed = append(signed, b.Bytes())
	}
	into.Store(&signed)
	return nil
}

// keepSigned re-signs the requests every resignInterval until ctx is done.
func (l *load) keepSigned(ctx context.Context, calls *requests) {
	for wake.Sleep(ctx, resignInterval); ctx.Err() == nil; wake.Sleep(ctx, resignInterval) {
		_ = l.sign(ctx, calls) // fails only when the measurement has ended
	}
}

// measure runs one benchmark round. o.Connections connections send presigned requests back to back, for
// o.WarmUp and then for o.RoundTime. It returns the throughput, the latencies and the CPU time per request of
// the second period. A failure on any connection ends the round.
func (l *load) measure(ctx context.Context, o *Options) (t Round, err error) {
	var signed requests
	if err := l.sign(ctx, &signed); err != nil {
		return t, err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var measuring atomic.Bool
	latenciesByConn := make([][]time.Duration, o.Connections)
	failed := make([]error, o.Connections)
	var wg sync.WaitGroup
	wg.Go(func() { l.keepSigned(ctx, &signed) })
	for i := range o.Connections {
		wg.Go(func() {
			firstRequest := i * len(l.bodies) / o.Connections // spreads the connections over the requests
			latenciesByConn[i], failed[i] = sendLoop(ctx, l.server.Addr, firstRequest, &signed, &measuring)
			if failed[i] != nil {
				cancel()
			}
		})
	}
	if backgroundLoad := l.server.Background; backgroundLoad != nil {
		other := l.server
		other.AccessKey = otherAccount
		wg.Go(func() { backgroundLoad(ctx, other) })
	}

	wake.Sleep(ctx, o.WarmUp)
	measuring.Store(true)
	began := time.Now()
	serverBefore := cpuTime(l.server.Processes)
	clientBefore := cpuTime([]int{os.Getpid()})
	wake.Sleep(ctx, o.RoundTime)
	lasted := time.Since(began)
	serverTime := cpuTime(l.server.Processes) - serverBefore
	clientTime := cpuTime([]int{os.Getpid()}) - clientBefore
	measuring.Store(false)
	cancel()
	wg.Wait()

	if i := slices.IndexFunc(failed, func(err error) bool { return err != nil }); i >= 0 {
		return t, failed[i] // the other connections' errors are similar
	}
	latencies := slices.Concat(latenciesByConn...)
	if len(latencies) == 0 {
		return t, errNoResponse
	}
	slices.Sort(latencies)
	n := time.Duration(len(latencies))
	return Round{
		Requests:  len(latencies),
		CPU:       serverTime / n,
		ClientCPU: clientTime / n,
		PerSecond: float64(len(latencies)) / lasted.Seconds(),
		P50:       quantile(latencies, 0.5),
		P99:       quantile(latencies, 0.99),
		Max:       quantile(latencies, 1),
		Curve:     curve(latencies),
	}, nil
}

// quantile returns the latency at the given quantile (0 to 1) of the sorted slice took.
func quantile(took []time.Duration, share float64) time.Duration {
	return took[min(int(share*float64(len(took))), len(took)-1)]
}

func curve(took []time.Duration) (points []Quantile) {
	for _, share := range []float64{0, 0.1, 0.25, 0.5, 0.75, 0.9, 0.95, 0.98, 0.99, 0.995, 0.998, 0.999} {
		points = append(points, Quantile{share, quantile(took, share)})
	}
	return points
}

// sendLoop cycles through the requests on one connection, starting at index first, until ctx is
// done. It returns the latencies of those that completed while measuring was true.
func sendLoop(
	ctx context.Context, addr string, first int, calls *requests, measuring *atomic.Bool,
) (took []time.Duration, err error) {
	c, err := net.Dial("tcp", addr)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	r := bufio.NewReader(c)
	for next := first; ctx.Err() == nil; next++ {
		signed := *calls.Load()
		began := time.Now()
		if _, err := c.Write(signed[next%len(signed)]); err != nil {
			return nil, err
		}
		if err := readResponse(r); err != nil {
			return nil, err
		}
		if measuring.Load() {
			took = append(took, time.Since(began))
		}
	}
	return took, nil
}

// readResponse reads and discards one HTTP response, and returns an error unless its status is 200.
func readResponse(r *bufio.Reader) error {
	status, length, chunked, err := readHeader(r)
	if err != nil {
		return err
	}
	if !strings.HasPrefix(status, "HTTP/1.1 200 ") {
		body := make([]byte, max(min(length, 1000), 0))
		_, _ = io.ReadFull(r, body)
		return fmt.Errorf("the server returned %s %s", strings.TrimSpace(status), body)
	}
	switch {
	case chunked:
		if _, err := io.Copy(io.Discard, httputil.NewChunkedReader(r)); err != nil {
			return err
		}
		length = len("\r\n") // final CRLF of the chunked body
	case length < 0:
		return errors.New("the response has no Content-Length and is not chunked")
	}
	_, err = r.Discard(length)
	return err
}

// readHeader reads a response's status line and header. length is -1 without a Content-Length.
func readHeader(r *bufio.Reader) (status string, length int, chunked bool, err error) {
	const lengthName = "content-length:"
	length = -1
	for {
		line, err := r.ReadSlice('\n')
		if err != nil {
			return "", 0, false, fmt.Errorf("read response: %w", err)
		}
		if len(line) <= len("\r\n") {
			return status, length, chunked, nil
		}
		if status == "" {
			status = string(line)
		}
		chunked = chunked || bytes.EqualFold(bytes.TrimSpace(line), []byte("transfer-encoding: chunked"))
		if len(line) > len(lengthName) && bytes.EqualFold(line[:len(lengthName)], []byte(lengthName)) {
			length, err = strconv.Atoi(string(bytes.TrimSpace(line[len(lengthName):])))
			if err != nil {
				return "", 0, false, err
			}
		}
	}
}
