package integration_test

import (
	"context"
	"encoding/json"
	"io"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/uuid"

	"github.com/meridian-kms/meridian/cluster/gateway"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/region/api/awsjson"
	"github.com/meridian-kms/meridian/region/api/sigv4"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/node/nodetest"
	"github.com/meridian-kms/meridian/region/peer/fault"
	"github.com/meridian-kms/meridian/region/peer/network"
)

const (
	firstRegion = "us-east-1"
	// paddedSize is the size of the tests' requests. It tells them apart from readiness probes and TLS
	// handshakes on an encrypted connection.
	paddedSize = 16 << 10
)

// failover is a gateway with real nodes, on a network that counts requests and can lose their responses.
type failover struct {
	*nodetest.Cluster
	t *testing.T

	mu       sync.Mutex
	requests map[string]int   // by node name
	lossy    string           // the node whose connections break once it has served a request
	timeouts int              // how many more connections TCP gives up once they have carried a request
	stalls   map[string]stall // by node name
	refused  int              // dials
	log      strings.Builder
}

func withFailover(t *testing.T, nodes int, regions []string, test func(*testing.T, *failover)) {
	synctest.Test(t, func(t *testing.T) {
		f := &failover{Cluster: nodetest.New(t, nodes, regions...), t: t, requests: map[string]int{}}
		f.Ready()
		file := f.File
		gw := gateway.New(gateway.Config{
			File: &file, Dir: f.Dir, Network: tappedNetwork{f.Network, f}, Log: slog.New(slog.NewTextHandler(f, nil)),
		})
		ctx, stop := context.WithCancel(t.Context())
		ended := make(chan error)
		go func() { ended <- gw.Run(ctx) }()
		defer func() { stop(); kmstest.OK(t, <-ended) }()
		time.Sleep(time.Second) // until the gateway has probed the nodes
		test(t, f)
	})
}

// Write receives the gateway's log.
func (f *failover) Write(b []byte) (int, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.log.Write(b)
}

func (f *failover) loseResponsesOf(node string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.lossy = node
}

// served returns the number of requests to which a node has responded.
func (f *failover) served(node string) int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.requests[node]
}

func (f *failover) refusedDials() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.refused
}

// failures returns the number of failed attempts that the gateway has logged.
func (f *failover) failures() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return strings.Count(f.log.String(), "request to node failed")
}

func (f *failover) follower() string {
	if f.Leader(firstRegion) == firstRegion+"/1" {
		return firstRegion + "/2"
	}
	return firstRegion + "/1"
}

type tappedNetwork struct {
	network.Network
	f *failover
}

func (n tappedNetwork) DialContext(ctx context.Context, protocol, addr string) (net.Conn, error) {
	conn, err := n.Network.DialContext(ctx, protocol, addr)
	if err != nil {
		n.f.mu.Lock()
		defer n.f.mu.Unlock()
		n.f.refused++
		return nil, err
	}
	tapped := &tappedConn{Conn: conn, f: n.f}
	for _, r := range n.f.File.Regions {
		isDialed := func(node layout.Node) bool { return node.KMS == addr || node.Internal == addr }
		if i := slices.IndexFunc(r.Nodes, isDialed); i >= 0 {
			tapped.node = r.Nodes[i].Name
		}
	}
	if err := tapped.awaitDial(ctx); err != nil {
		return nil, err
	}
	return tapped, nil
}

type tappedConn struct {
	net.Conn
	f    *failover
	node string
	sent atomic.Int64 // bytes since the last response

	readDeadline atomic.Pointer[time.Time]
}

func (c *tappedConn) Write(b []byte) (int, error) {
	c.sent.Add(int64(len(b)))
	return c.Conn.Write(b)
}

func (c *tappedConn) Read(b []byte) (int, error) {
	if err := c.awaitStall(); err != nil {
		return 0, err
	}
	n, err := c.Conn.Read(b)
	if n == 0 || c.sent.Swap(0) < paddedSize {
		return n, err
	}
	c.f.mu.Lock()
	defer c.f.mu.Unlock()
	c.f.requests[c.node]++
	if c.node == c.f.lossy {
		c.Close()
		return 0, io.ErrUnexpectedEOF
	}
	if c.f.timeouts > 0 {
		c.f.timeouts--
		c.Close()
		return 0, &net.OpError{Op: "read", Net: "tcp", Err: syscall.ETIMEDOUT}
	}
	return n, err
}

// Closed is for [network.Closed].
func (c *tappedConn) Closed() bool {
	closed, _ := network.Closed(c.Conn)
	return closed
}

// request returns a signed request without an invocation ID. Successive ones go to different nodes.
func (f *failover) request(operation string) *http.Request {
	body := []byte("{" + strings.Repeat(" ", paddedSize) + "}")
	r, err := awsjson.NewRequest(f.t.Context(), f.File.Addr(f.File.Port), operation, body)
	kmstest.OK(f.t, err)
	r.Header.Del("Amz-Sdk-Invocation-Id")
	r.Header.Set(awsjson.ConsistencyHeader, "default")
	r.Header.Set("X-Amz-Nonce", uuid.NewString()) // identical signed writes would be rejected as replays
	signer := sigv4.Signer{AccessKeyID: "test", Secret: "test", Region: firstRegion, Service: "kms"}
	signer.Sign(r, body, time.Now())
	return r
}

// reply is a response, with the fields of its body if it is an error.
type reply struct {
	status  int
	header  http.Header
	Type    string `json:"__type"`
	Message string `json:"message"`
}

func (f *failover) send(r *http.Request) reply {
	f.t.Helper()
	resp, err := f.HTTP.Do(r)
	kmstest.OK(f.t, err)
	defer resp.Body.Close()
	got := reply{status: resp.StatusCode, header: resp.Header}
	kmstest.OK(f.t, json.NewDecoder(resp.Body).Decode(&got))
	return got
}

func (f *failover) wantOK(r *http.Request) {
	f.t.Helper()
	if got := f.send(r); got.status != http.StatusOK {
		f.t.Errorf("response = %+v, want status 200", got)
	}
}

func (f *failover) wantInternalError(got reply, message string) {
	f.t.Helper()
	if got.status != 500 || got.Type != "KMSInternalException" || !strings.Contains(got.Message, message) {
		f.t.Errorf("got %+v, want 500 KMSInternalException containing %q", got, message)
	}
	if got.header.Get("X-Amzn-Requestid") == "" || got.header.Get("Content-Type") != "application/x-amz-json-1.1" {
		f.t.Errorf("error response headers: %v", got.header)
	}
}

// A firewall can drop one connection, and leave the Region's only node reachable.
func TestRetryAtSameNodeAfterTCPTimeout(t *testing.T) {
	withFailover(t, 1, []string{firstRegion}, func(t *testing.T, f *failover) {
		dropNext := func() {
			f.mu.Lock()
			defer f.mu.Unlock()
			f.timeouts = 1
		}
		dropNext()
		r := f.request("CreateKey")
		r.Header.Set("Amz-Sdk-Invocation-Id", uuid.NewString())
		f.wantOK(r)

		dropNext()
		f.wantInternalError(f.send(f.request("CreateKey")), "unknown") // not safe to retry
		if served := f.served(firstRegion + "/1"); served != 3 {
			t.Errorf("the node served %d attempts, want two of the first write and one of the second", served)
		}
	})
}

// A node whose connection breaks after it received a request may have executed it, so only idempotent
// requests may be retried.
func TestOnlyIdempotentRequestsAreRetried(t *testing.T) {
	sizetest.Slow(t)
	const requests = 4
	for _, tc := range []struct {
		name, operation string
		invocation      bool
		repeated        bool
		keys            int // that exist afterwards
	}{
		{"a read-only operation", "Decrypt", false, true, 0},
		{"a change", "CreateKey", false, false, requests},
		{"a write with an invocation ID", "CreateKey", true, true, requests},
		{"an unknown operation", "Frobnicate", false, false, 0},
	} {
		t.Run(tc.name, func(t *testing.T) {
			withFailover(t, 2, []string{firstRegion}, func(t *testing.T, f *failover) {
				const broken, other = firstRegion + "/1", firstRegion + "/2"
				f.loseResponsesOf(broken)
				responded, failed := 0, 0
				for range requests { // at least half of them reach the broken node first
					r := f.request(tc.operation)
					if tc.invocation {
						r.Header.Set("Amz-Sdk-Invocation-Id", uuid.NewString())
					}
					got := f.send(r)
					if got.status < 500 {
						responded++
						continue
					}
					failed++
					f.wantInternalError(got, "unknown")
				}
				wantFailed := requests / 2
				if tc.repeated {
					wantFailed = 0
				}
				if failed != wantFailed || f.served(broken) < requests/2 {
					t.Errorf("%d answered, %d failed, %d responses were lost", responded, failed, f.served(broken))
				}
				if f.served(other) != responded {
					t.Errorf("the other node got %d requests, %d were answered", f.served(other), responded)
				}
				keys, err := f.Client(other).ListKeys(t.Context(), nil)
				kmstest.OK(t, err)
				if len(keys.Keys) != tc.keys {
					t.Errorf("%d keys exist, want %d", len(keys.Keys), tc.keys)
				}
			})
		})
	}
}

// TestFailureLogIsRateLimited checks that a failing node does not cause one log line per request.
func TestFailureLogIsRateLimited(t *testing.T) {
	const requests = 100
	withFailover(t, 1, []string{firstRegion}, func(t *testing.T, f *failover) {
		f.loseResponsesOf(firstRegion + "/1")
		for range requests {
			f.wantInternalError(f.send(f.request("DisableKey")), "unknown")
		}
		if n := f.failures(); n == 0 || n > requests/2 {
			t.Errorf("%d lines about %d requests", n, requests)
		}
	})
}

func TestRefusedConnectionIsRetried(t *testing.T) {
	withFailover(t, 3, []string{firstRegion}, func(t *testing.T, f *failover) {
		f.Kill(f.follower()) // no time passes, so no readiness probe notices
		// Without a socket, the gateway cannot see that its idle connection was closed. Reads use that one up.
		for i := 0; i < 3 && f.failures() == 0; i++ {
			f.wantOK(f.request("ListKeys"))
		}
		refusedBefore := f.refusedDials()
		for range 4 {
			f.wantOK(f.request("CreateKey"))
		}
		if f.refusedDials() == refusedBefore {
			t.Error("no write went to the killed node")
		}
	})
}

func TestRoundRobinOverReadyNodes(t *testing.T) {
	withFailover(t, 3, []string{firstRegion}, func(t *testing.T, f *failover) {
		for range 15 {
			f.wantOK(f.request("ListKeys"))
		}
		for _, node := range f.File.Nodes() {
			if f.served(node) != 5 {
				t.Errorf("%s got %d of 15 requests, want 5", node, f.served(node))
			}
		}
		isolated := f.follower()
		f.Faults(fault.Rule{Kind: fault.Partition, A: isolated, B: firstRegion})
		time.Sleep(time.Minute)
		for range 10 {
			f.wantOK(f.request("ListKeys"))
		}
		if f.served(isolated) != 5 {
			t.Errorf("%d requests went to a node that is not ready", f.served(isolated)-5)
		}
	})
}

func TestNoNode(t *testing.T) {
	const node = firstRegion + "/1"
	withFailover(t, 1, []string{firstRegion, "eu-west-1"}, func(t *testing.T, f *failover) {
		f.Stop(node)
		f.wantInternalError(f.send(f.request("ListKeys")), firstRegion)
		resp, err := f.HTTP.Get("http://" + f.File.Addr(f.File.Port) + "/_meridian/ready")
		kmstest.OK(t, err)
		resp.Body.Close()
		if resp.StatusCode != http.StatusServiceUnavailable {
			t.Errorf("/_meridian/ready returned %d, want 503", resp.StatusCode)
		}

		// A request waits for a node that becomes ready before the timeout.
		var client sync.WaitGroup
		client.Go(func() { f.wantOK(f.request("ListKeys")) })
		synctest.Wait()
		f.Start(node)
		client.Wait()
	})
}

// The gateway forwards malformed signatures, so that clients get the same error as from a node's own port.
func TestMalformedSignatureIsForwarded(t *testing.T) {
	sizetest.Slow(t)
	withFailover(t, 3, []string{firstRegion, "eu-west-1"}, func(t *testing.T, f *failover) {
		isolated := f.follower()
		f.Faults(fault.Rule{Kind: fault.Partition, A: isolated, B: firstRegion})
		time.Sleep(time.Minute)
		leader, _ := f.File.Node(f.Leader(firstRegion))
		for i, tc := range []struct{ name, header, query, host string }{
			{"another scheme", "Bearer x", "", ""},
			{"no parameters", "AWS4-HMAC-SHA256", "", ""},
			{"no credential", "AWS4-HMAC-SHA256 SignedHeaders=host, Signature=00", "", ""},
			{"a short credential", "AWS4-HMAC-SHA256 Credential=test/20260101, SignedHeaders=host, Signature=00", "", ""},
			{"a presigned URL without credential", "", "X-Amz-Signature=00", ""},
			{"host of an unknown Region", "Bearer x", "", "kms.mars-1.localhost"},
		} {
			sendTo := func(addr string) reply {
				r := f.request("ListKeys")
				r.Header.Set("Authorization", tc.header)
				r.URL.Host = addr
				r.URL.RawQuery = tc.query
				r.Host = tc.host
				return f.send(r)
			}
			got, want := sendTo(f.File.Addr(f.File.Port)), sendTo(leader.KMS)
			if got.status != want.status || got.Type != want.Type || got.Type == "" {
				t.Errorf("%s: got %+v, but a node responds with %+v", tc.name, got, want)
			}
			served := 0
			for _, node := range f.File.Regions[0].Nodes {
				served += f.served(node.Name)
			}
			if served != i+1 || f.served(isolated) > 0 {
				t.Errorf("%s: the request did not go to a ready node of the first Region", tc.name)
			}
		}
	})
}
