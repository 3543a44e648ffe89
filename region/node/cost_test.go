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
	"runtime"
	"strconv"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/kms"

	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/region/node/nodetest"
)

// cost is the resource usage of one request, for client and server together.
type cost struct {
	allocations, bytes uint64
}

// least returns the field-wise minimum of two samples, which filters out background work.
func (c cost) least(other cost) cost {
	return cost{min(c.allocations, other.allocations), min(c.bytes, other.bytes)}
}

// TestRequestCost enforces upper limits on the allocations per request; lower them when requests get
// cheaper. CPU time depends on the machine, so `make bench` measures it instead. The test is excluded
// from race builds, which allocate more.
func TestRequestCost(t *testing.T) {
	sizetest.Slow(t)
	c := nodetest.New(t, 1, "us-east-1")
	c.Ready()
	id := *create(c, kms.CreateKeyInput{}).KeyId
	signer := *create(c, kms.CreateKeyInput{KeySpec: "ECC_NIST_P256", KeyUsage: "SIGN_VERIFY"}).KeyId
	sealed := must(c.Client(eastNode).Encrypt(t.Context(), &kms.EncryptInput{KeyId: &id, Plaintext: make([]byte, 32)}))(t)
	ciphertext, _ := json.Marshal(sealed.CiphertextBlob)
	node, _ := c.File.Node(eastNode)
	const batch = 16
	for _, x := range []struct {
		operation, body string // "#" in body is replaced by the request number
		batches         int
		allocations     uint64
		bytes           uint64
	}{
		{"Encrypt", fmt.Sprintf(`{"KeyId":%q,"Plaintext":"AAAA","EncryptionContext":{"app":"orders","call":"#"}}`, id), 64, 126, 12_800},
		{"Decrypt", fmt.Sprintf(`{"CiphertextBlob":%s}`, ciphertext), 64, 125, 13_000},
		{"DescribeKey", fmt.Sprintf(`{"KeyId":%q}`, id), 64, 126, 11_000},
		{"GenerateDataKey", fmt.Sprintf(`{"KeyId":%q,"KeySpec":"AES_256"}`, id), 64, 125, 12_800},
		{"Sign", fmt.Sprintf(`{"KeyId":%q,"Message":"AAAA","SigningAlgorithm":"ECDSA_SHA_256"}`, signer), 64, 171, 16_400},
		{"CreateKey", `{"Description":"#"}`, 6, 735, 93_000},
	} {
		conn := dial(t, node.KMS)
		call := cost{math.MaxUint64, math.MaxUint64}
		tooMuch := func() bool { return call.allocations > x.allocations || call.bytes > x.bytes }
		for b := 0; b < x.batches || b < 20*x.batches && tooMuch(); b++ { // take more samples if background work inflated the cost
			var requests [batch]bytes.Buffer
			for i := range requests {
				r := signed(t, c.Caller, node, x.operation, strings.ReplaceAll(x.body, "#", strconv.Itoa(b*batch+i)))
				ok(t, r.Write(&requests[i]))
			}
			call = call.least(conn.costOf(t, requests[:]))
		}
		t.Logf("%s: %d allocations, %d bytes", x.operation, call.allocations, call.bytes)
		if tooMuch() {
			t.Errorf("%s makes %d allocations of %d bytes; the limits are %d and %d",
				x.operation, call.allocations, call.bytes, x.allocations, x.bytes)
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
	for i := range requests {
		if _, err := c.Write(requests[i].Bytes()); err != nil {
			t.Fatal(err)
		}
		resp, err := http.ReadResponse(c.reader, nil)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := io.Copy(io.Discard, resp.Body); err != nil || resp.StatusCode != http.StatusOK {
			t.Fatalf("response = %s, %v; want 200 OK", resp.Status, err)
		}
	}
	runtime.ReadMemStats(&after)
	n := uint64(len(requests))
	return cost{(after.Mallocs - before.Mallocs) / n, (after.TotalAlloc - before.TotalAlloc) / n}
}
