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

// cost is what a call takes in this process, from the client to the answer.
type cost struct {
	allocations, bytes uint64
	processor          time.Duration
}

// least is the cost without what the process does beside.
func (c cost) least(other cost) cost {
	return cost{min(c.allocations, other.allocations), min(c.bytes, other.bytes), min(c.processor, other.processor)}
}

// TestACallCostsLittle holds what a call takes in a node below ceilings: what it allocates, which is the same on every machine, and its
// processor time, as a multiple of what a server takes that only sends the same requests back. That hardly depends on the machine, nor
// on what else it does. A call that takes twice the processor time of today is above the ceiling. A change that makes calls cheaper lowers it.
// Under the race detector each call costs several times as much.
func TestACallCostsLittle(t *testing.T) {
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
		operation, body string // #: the number of the call
		batches         int
		allocations     uint64
		bytes           uint64
		echoes          float64 // +Inf: a call waits for the disk, and the processor time of a node that waits says little
	}{
		{"Encrypt", fmt.Sprintf(`{"KeyId":%q,"Plaintext":"AAAA","EncryptionContext":{"app":"orders","call":"#"}}`, id), 64, 85, 7_800, 3.5},
		{"Decrypt", fmt.Sprintf(`{"CiphertextBlob":%s}`, ciphertext), 64, 84, 8_000, 3.5},
		{"DescribeKey", fmt.Sprintf(`{"KeyId":%q}`, id), 64, 83, 5_700, 3},
		{"GenerateDataKey", fmt.Sprintf(`{"KeyId":%q,"KeySpec":"AES_256"}`, id), 64, 84, 7_600, 3.5},
		{"Sign", fmt.Sprintf(`{"KeyId":%q,"Message":"AAAA","SigningAlgorithm":"ECDSA_SHA_256"}`, signer), 64, 132, 11_800, 5},
		{"CreateKey", `{"Description":"#"}`, 6, 695, 89_000, math.Inf(1)},
	} {
		ours, bare := dial(t, node.KMS), dial(t, echo.Listener.Addr().String())
		call, floor := cost{math.MaxUint64, math.MaxUint64, math.MaxInt64}, cost{math.MaxUint64, math.MaxUint64, math.MaxInt64}
		tooMuch := func() bool {
			return call.allocations > x.allocations || call.bytes > x.bytes || float64(call.processor) > x.echoes*float64(floor.processor)
		}
		for b := 0; b < x.batches || b < 20*x.batches && tooMuch(); b++ { // what a node does beside for a while is not what a call costs
			var requests [batch]bytes.Buffer
			for i := range requests {
				r := signed(t, c.Caller, node, x.operation, strings.ReplaceAll(x.body, "#", strconv.Itoa(b*batch+i)))
				ok(t, r.Write(&requests[i]))
			}
			call, floor = call.least(ours.costOf(t, requests[:])), floor.least(bare.costOf(t, requests[:]))
		}
		echoes := float64(call.processor) / float64(floor.processor)
		t.Logf("%s: %d allocations, %d bytes, %v of processor time, which is %.1f echoes", x.operation, call.allocations, call.bytes, call.processor, echoes)
		if tooMuch() {
			t.Errorf("%s makes %d allocations of %d bytes and takes as much processor time as %.1f echoes; the ceilings are %d, %d and %.1f",
				x.operation, call.allocations, call.bytes, echoes, x.allocations, x.bytes, x.echoes)
		}
	}
}

// caller is a connection to a server.
type caller struct {
	net.Conn
	answers *bufio.Reader
}

func dial(t *testing.T, addr string) caller {
	t.Helper()
	conn, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return caller{conn, bufio.NewReader(conn)}
}

// costOf returns what one of the requests costs.
func (c caller) costOf(t *testing.T, requests []bytes.Buffer) cost {
	t.Helper()
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	began := processorTime(t)
	for i := range requests {
		if _, err := c.Write(requests[i].Bytes()); err != nil {
			t.Fatal(err)
		}
		answer, err := http.ReadResponse(c.answers, nil)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := io.Copy(io.Discard, answer.Body); err != nil || answer.StatusCode != http.StatusOK {
			t.Fatalf("%s, %v", answer.Status, err)
		}
	}
	took := processorTime(t) - began
	runtime.ReadMemStats(&after)
	n := uint64(len(requests))
	return cost{(after.Mallocs - before.Mallocs) / n, (after.TotalAlloc - before.TotalAlloc) / n, took / time.Duration(n)}
}

// processorTime is what this process has used.
func processorTime(t *testing.T) time.Duration {
	t.Helper()
	var used syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &used); err != nil {
		t.Fatal(err)
	}
	return time.Duration(used.Utime.Nano() + used.Stime.Nano())
}
