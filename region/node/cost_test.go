//go:build !race

package node_test

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"math"
	"net"
	"net/http"
	"net/http/httptest"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"

	"github.com/meridian-kms/meridian/region/node/nodetest"
)

// cost is the resource usage of one request, for client and server together.
type cost struct {
	allocations, bytes uint64
	cpu                time.Duration
}

// least returns the field-wise minimum of two samples, which filters out background work.
func (c cost) least(other cost) cost {
	return cost{min(c.allocations, other.allocations), min(c.bytes, other.bytes), min(c.cpu, other.cpu)}
}

// TestRequestCost enforces upper limits on the allocations and CPU time per request. CPU time is
// measured relative to an HTTP echo server, so it barely depends on the machine or its load.
// Doubling a request's CPU time exceeds the limit; lower the limits when requests get cheaper. The
// test is excluded from race builds, which cost several times more.
func TestRequestCost(t *testing.T) {
	c := nodetest.New(t, 1, "us-east-1")
	c.Ready()
	id := *create(c, kms.CreateKeyInput{}).KeyId
	signer := *create(c, kms.CreateKeyInput{KeySpec: "ECC_NIST_P256", KeyUsage: "SIGN_VERIFY"}).KeyId
	sealed := must(c.Client(east).Encrypt(t.Context(), &kms.EncryptInput{KeyId: &id, Plaintext: make([]byte, 32)}))(t)
	ciphertext, _ := json.Marshal(sealed.CiphertextBlob)
	node, _ := c.File.Node(east)
	echo := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { _, _ = io.Copy(w, r.Body) }))
	defer echo.Close()
	const batch = 16
	for _, x := range []struct {
		operation, body string // "#" in body is replaced by the request number
		batches         int
		allocations     uint64
		bytes           uint64
		echoes          float64 // CPU limit as a multiple of an echo; +Inf for disk-bound requests
	}{
		{"Encrypt", fmt.Sprintf(`{"KeyId":%q,"Plaintext":"AAAA","EncryptionContext":{"app":"orders","call":"#"}}`, id), 64, 85, 7_800, 3.5},
		{"Decrypt", fmt.Sprintf(`{"CiphertextBlob":%s}`, ciphertext), 64, 84, 8_000, 3.5},
		{"DescribeKey", fmt.Sprintf(`{"KeyId":%q}`, id), 64, 83, 5_700, 3},
		{"GenerateDataKey", fmt.Sprintf(`{"KeyId":%q,"KeySpec":"AES_256"}`, id), 64, 84, 7_600, 3.5},
		{"Sign", fmt.Sprintf(`{"KeyId":%q,"Message":"AAAA","SigningAlgorithm":"ECDSA_SHA_256"}`, signer), 64, 132, 11_800, 5},
		{"CreateKey", `{"Description":"#"}`, 6, 695, 89_000, math.Inf(1)},
	} {
		ours, bare := dial(t, node.KMS), dial(t, echo.Listener.Addr().String())
		call, baseline := cost{math.MaxUint64, math.MaxUint64, math.MaxInt64}, cost{math.MaxUint64, math.MaxUint64, math.MaxInt64}
		tooMuch := func() bool {
			return call.allocations > x.allocations || call.bytes > x.bytes || float64(call.cpu) > x.echoes*float64(baseline.cpu)
		}
		for b := 0; b < x.batches || b < 20*x.batches && tooMuch(); b++ { // take more samples if background work inflated the cost
			var requests [batch]bytes.Buffer
			for i := range requests {
				r := signed(t, c.Caller, node, x.operation, strings.ReplaceAll(x.body, "#", strconv.Itoa(b*batch+i)))
				ok(t, r.Write(&requests[i]))
			}
			call, baseline = call.least(ours.costOf(t, requests[:])), baseline.least(bare.costOf(t, requests[:]))
		}
		echoes := float64(call.cpu) / float64(baseline.cpu)
		t.Logf("%s: %d allocations, %d bytes, %v of processor time, which is %.1f echoes", x.operation, call.allocations, call.bytes, call.cpu, echoes)
		if tooMuch() {
			t.Errorf("%s makes %d allocations of %d bytes and takes as much processor time as %.1f echoes; the ceilings are %d, %d and %.1f",
				x.operation, call.allocations, call.bytes, echoes, x.allocations, x.bytes, x.echoes)
		}
	}
}

// clientConn is a raw HTTP/1.1 client connection.
type clientConn struct {
	net.Conn
	reader *bufio.Reader
}

func dial(t *testing.T, addr string) clientConn {
	t.Helper()
	conn, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return clientConn{conn, bufio.NewReader(conn)}
}

// costOf sends the requests one at a time and returns their mean cost.
func (c clientConn) costOf(t *testing.T, requests []bytes.Buffer) cost {
	t.Helper()
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	start := cpuTime(t)
	for i := range requests {
		if _, err := c.Write(requests[i].Bytes()); err != nil {
			t.Fatal(err)
		}
		resp, err := http.ReadResponse(c.reader, nil)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := io.Copy(io.Discard, resp.Body); err != nil || resp.StatusCode != http.StatusOK {
			t.Fatalf("%s, %v", resp.Status, err)
		}
	}
	took := cpuTime(t) - start
	runtime.ReadMemStats(&after)
	n := uint64(len(requests))
	return cost{(after.Mallocs - before.Mallocs) / n, (after.TotalAlloc - before.TotalAlloc) / n, took / time.Duration(n)}
}

// cpuTime returns the user and system CPU time consumed by this process.
func cpuTime(t *testing.T) time.Duration {
	t.Helper()
	var used syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &used); err != nil {
		t.Fatal(err)
	}
	return time.Duration(used.Utime.Nano() + used.Stime.Nano())
}
