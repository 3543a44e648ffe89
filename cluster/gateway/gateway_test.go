package gateway

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/region/api/awsjson"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/peer/forward"
	"github.com/meridian-kms/meridian/region/peer/trust"
)

// backendFake is a fake node with a request counter and a replaceable handler. By default it echoes what it
// received, which no real node does. Nodes that fail are real; see failover_test.go.
type backendFake struct {
	addr  string
	calls atomic.Int32
	do    http.HandlerFunc
	conns sync.Map // has a key for each net.Conn that was accepted
}

func newBackend(t testing.TB, dir layout.Dir, file *layout.Cluster, name string) *backendFake {
	b := &backendFake{}
	b.do = func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		w.Header().Set("X-Amzn-Requestid", "r-"+name)
		w.Header().Set("X-Seen-Host", r.Host)
		w.Header().Set("X-Seen-Target", r.URL.RequestURI())
		for k := range r.Header {
			w.Header().Add("X-Seen-Headers", k)
		}
		w.WriteHeader(http.StatusTeapot)
		w.Write([]byte(name + ":" + string(body)))
	}
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/_meridian/ready" {
			return
		}
		b.calls.Add(1)
		b.do(w, r)
	})}
	server.ConnState = func(conn net.Conn, _ http.ConnState) { b.conns.Store(conn, true) }

	self, err := trust.Load(dir, file, trust.Name{Role: trust.Node, Node: name, ID: nodeID(name)})
	if err != nil {
		t.Fatal(err)
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	hello := forward.Hello{Cluster: file.ID, Region: layout.RegionOf(name)}
	port := forward.Listen(l, hello, self.Gate(func(trust.Name) error { return nil }), nil, slog.New(slog.DiscardHandler))
	go server.Serve(port.Gateway())
	t.Cleanup(func() { server.Close(); port.Close() })
	b.addr = l.Addr().String()
	return b
}

// entry returns the fake node's entry for cluster.json.
func (b *backendFake) entry(name string) layout.Node {
	return layout.Node{Name: name, ID: nodeID(name), KMS: b.addr, Internal: b.addr, NATS: b.addr}
}

// nodeID returns an ID that is valid as a TLS server name.
func nodeID(name string) string { return strings.ReplaceAll(name, "/", "-") }

// testGateway is a gateway with fake nodes: two in us-east-1 and one in eu-west-1.
type testGateway struct {
	*httptest.Server
	gateway *Gateway
	nodes   map[string]*backendFake
}

// hangTimeout is long enough that only a hung test exceeds it, even on a loaded machine.
const hangTimeout = time.Minute

func newTestGateway(t testing.TB, region string, without ...string) *testGateway {
	t.Helper()
	g := &testGateway{nodes: map[string]*backendFake{}}
	dir := layout.Dir(t.TempDir())
	authority, err := trust.Create(dir.AuthorityKey())
	if err != nil {
		t.Fatal(err)
	}
	file := &layout.Cluster{Format: layout.Format, ID: "c", Host: "127.0.0.1", Port: 4566, Authority: authority}
	for i, r := range []struct {
		name  string
		nodes int
	}{{"us-east-1", 2}, {"eu-west-1", 1}} {
		if slices.Contains(without, r.name) {
			continue
		}
		region := layout.Region{Name: r.name, Port: layout.RegionPort(4566, i+1)}
		for n := 1; n <= r.nodes; n++ {
			name := layout.NodeName(r.name, n)
			g.nodes[name] = newBackend(t, dir, file, name)
			region.Nodes = append(region.Nodes, g.nodes[name].entry(name))
		}
		file.Regions = append(file.Regions, region)
	}
	g.gateway = New(Config{File: file, Dir: dir, Log: slog.New(slog.DiscardHandler)})
	g.gateway.timing = timing{
		probeInterval: 5 * time.Millisecond, idleAfter: time.Hour, reloadInterval: 5 * time.Millisecond,
		probeTimeout: hangTimeout, attemptTimeout: hangTimeout, readyWait: hangTimeout,
	}
	ctx, cancel := context.WithCancel(t.Context())
	polled := make(chan struct{})
	go func() { g.gateway.Watch(ctx); close(polled) }()
	g.Server = httptest.NewServer(g.gateway.Handler(region))
	t.Cleanup(func() { cancel(); <-polled; g.Close() })
	for _, r := range file.Regions {
		g.await(t, r.Name, []int{1, 2}[:len(r.Nodes)]...)
	}
	return g
}

// await waits until exactly the given nodes of a Region are ready.
func (g *testGateway) await(t testing.TB, region string, nodes ...int) {
	t.Helper()
	deadline := time.Now().Add(hangTimeout)
	for range time.Tick(time.Millisecond) {
		var ready []int
		for _, b := range g.gateway.regions[region].nodes() {
			if b.ready.Load() {
				ready = append(ready, layout.NodeNumber(b.name))
			}
		}
		if slices.Equal(ready, nodes) {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("nodes %v of %s are ready, want %v", ready, region, nodes)
		}
	}
}

// signed builds a request with a dummy SigV4 signature scoped to region.
func (g *testGateway) signed(t *testing.T, region, operation string) *http.Request {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, g.URL+"/", strings.NewReader(`{"a":1}`))
	if err != nil {
		t.Fatal(err)
	}
	r.Header.Set("Authorization", "AWS4-HMAC-SHA256 Credential=test/20260101/"+region+"/kms/aws4_request, SignedHeaders=host, Signature=00")
	r.Header.Set("X-Amz-Target", "TrentService."+operation)
	return r
}

func send(t *testing.T, r *http.Request) (resp *http.Response, body string) {
	t.Helper()
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	resp, err := client.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	b, _ := io.ReadAll(resp.Body)
	return resp, string(b)
}

// wantAPIError checks that the response is an AWS JSON error with the given status, code and
// message substring.
func wantAPIError(t *testing.T, resp *http.Response, body string, status int, code, wantMessage string) {
	t.Helper()
	var f struct {
		Type    string `json:"__type"`
		Message string `json:"message"`
	}
	if err := json.Unmarshal([]byte(body), &f); err != nil {
		t.Fatalf("%v: %s", err, body)
	}
	if resp.StatusCode != status || f.Type != code || !strings.Contains(f.Message, wantMessage) {
		t.Errorf("got %d %+v, want %d %s containing %q", resp.StatusCode, f, status, code, wantMessage)
	}
	if resp.Header.Get("X-Amzn-Requestid") == "" || resp.Header.Get("Content-Type") != "application/x-amz-json-1.1" {
		t.Errorf("error response headers: %v", resp.Header)
	}
}

func TestGatewayRoutes(t *testing.T) {
	g := newTestGateway(t, "")
	for _, tc := range []struct {
		name, scope, host, want string
	}{
		{"by the signature", "eu-west-1", "", "eu-west-1/1:"},
		{"by both", "eu-west-1", "kms.eu-west-1.localhost", "eu-west-1/1:"},
		{"host without a Region", "eu-west-1", "kms.my-apps-1.svc", "eu-west-1/1:"},
		{"by the host", "", "kms.eu-west-1.localhost:4566", "eu-west-1/1:"},
		{"another Region", "us-east-1", "", "us-east-1/"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			r := g.signed(t, tc.scope, "ListKeys")
			if tc.scope == "" {
				r.Header.Del("Authorization")
			}
			if tc.host != "" {
				r.Host = tc.host
			}
			if resp, body := send(t, r); resp.StatusCode != http.StatusTeapot || !strings.HasPrefix(body, tc.want) {
				t.Errorf("%d %q, want %q", resp.StatusCode, body, tc.want)
			}
		})
	}
	g = newTestGateway(t, "", "us-east-1")
	global := g.signed(t, "us-east-1", "ListKeys")
	global.Header.Set("Authorization", strings.Replace(global.Header.Get("Authorization"), "/kms/", "/sts/", 1))
	if _, body := send(t, global); !strings.HasPrefix(body, "eu-west-1/1:") {
		t.Errorf("%q: a request signed for the global STS endpoint must be served even if the cluster lacks that Region", body)
	}
	g = newTestGateway(t, "")
	resp, body := send(t, g.signed(t, "mars-1", "ListKeys"))
	wantAPIError(t, resp, body, 400, "InvalidSignatureException", "us-east-1, eu-west-1")
}

func TestSignatureMustBeForTheRegionOfTheHost(t *testing.T) {
	g := newTestGateway(t, "")
	for _, host := range []string{"kms.us-east-1.localhost", "KMS-FIPS.US-EAST-1.localhost:4566", "kms.eu-north-1.localhost"} {
		r := g.signed(t, "eu-west-1", "ListKeys")
		r.Host = host
		resp, body := send(t, r)
		wantAPIError(t, resp, body, 400, "InvalidSignatureException", "the host name is for")
	}

	dropIn := Gateway{file: &layout.Cluster{DropIn: true}}
	x := &exchange{r: &http.Request{Host: "kms.us-east-1.localhost"}, signedRegion: "eu-west-1"}
	if dropIn.isSignedForOtherHost(x) {
		t.Error("drop-in mode rejects a client that has one URL for all Regions")
	}
}

func TestUnsignedRequestIsRejected(t *testing.T) {
	g := newTestGateway(t, "")
	for _, host := range []string{"", "kms.mars-1.localhost"} {
		r := g.signed(t, "", "ListKeys")
		r.Header.Del("Authorization")
		r.Host = host
		resp, body := send(t, r)
		wantAPIError(t, resp, body, 400, "MissingAuthenticationTokenException", "Missing Authentication Token")
		if !strings.Contains(body, `"Missing Authentication Token"`) {
			t.Errorf("message differs from AWS's: %s", body)
		}
	}
}

func TestRegionPortIgnoresCredentialScope(t *testing.T) {
	g := newTestGateway(t, "eu-west-1")
	if _, body := send(t, g.signed(t, "us-east-1", "ListKeys")); !strings.HasPrefix(body, "eu-west-1/1:") {
		t.Errorf("%q: a Region's port must forward requests with any credential scope", body)
	}
}

func TestSignedPartsAreForwardedUnchanged(t *testing.T) {
	g := newTestGateway(t, "")
	r := g.signed(t, "eu-west-1", "ListKeys")
	r.Host = "kms.eu-west-1.amazonaws.com"
	r.URL.RawQuery = "b=2&a=%2F1"
	r.Header["User-Agent"] = nil
	r.Header.Set("X-Amz-Meta", "  kept  ")
	r.Header.Set("Connection", "X-Mine")
	r.Header.Set("X-Mine", "1")
	resp, body := send(t, r)
	if resp.StatusCode != http.StatusTeapot || body != `eu-west-1/1:{"a":1}` || resp.Header.Get("X-Amzn-Requestid") != "r-eu-west-1/1" {
		t.Errorf("response: %d %q %v", resp.StatusCode, body, resp.Header)
	}
	if resp.Header.Get("X-Seen-Host") != r.Host || resp.Header.Get("X-Seen-Target") != "/?b=2&a=%2F1" {
		t.Errorf("the node saw %q %q", resp.Header.Get("X-Seen-Host"), resp.Header.Get("X-Seen-Target"))
	}
	seen := strings.Join(resp.Header.Values("X-Seen-Headers"), " ")
	for _, h := range []string{"Authorization", "X-Amz-Target", "X-Amz-Meta"} {
		if !strings.Contains(seen, h) {
			t.Errorf("header %s was not forwarded: %s", h, seen)
		}
	}
	for _, h := range []string{"X-Forwarded-For", "User-Agent", "X-Mine"} {
		if strings.Contains(seen, h) {
			t.Errorf("header %s must not reach the node: %s", h, seen)
		}
	}
}

// TestPickIsStickyPerHost checks that pick rotates across hosts but sticks to one node within a
// host, and never returns a node that was already tried.
func TestPickIsStickyPerHost(t *testing.T) {
	for name, c := range map[string]struct {
		hosts string
		long  time.Duration
		want  int // number of distinct nodes picked
	}{
		"one host":             {"aaa", 1 << 62, 1},
		"one host, not sticky": {"aaa", 0, 3},
		"two hosts":            {"aab", 1 << 62, 2},
		"three hosts":          {"abc", 1 << 62, 3},
	} {
		var nodes []*backend
		for _, host := range c.hosts {
			b := &backend{host: string(host)}
			b.ready.Store(true)
			nodes = append(nodes, b)
		}
		p := &pool{}
		p.backends.Store(&nodes)
		called := map[*backend]bool{}
		for range 12 {
			first := p.pick(nil, c.long)
			called[first] = true
			if second := p.pick([]*backend{first}, c.long); second == nil || second == first {
				t.Errorf("%s: after one node was tried, the next one is %v", name, second)
			}
		}
		if len(called) != c.want {
			t.Errorf("%s: %d nodes were called, want %d", name, len(called), c.want)
		}
		if p.pick(nodes, c.long) != nil {
			t.Errorf("%s: a node was picked after all were tried", name)
		}
	}
}

func (g *testGateway) get(t *testing.T, path string) *http.Request {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, g.URL+path, nil)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func TestHostileRequestsAreBounded(t *testing.T) {
	g := newTestGateway(t, "")
	r := g.signed(t, "us-east-1", "Encrypt")
	r.Body, r.ContentLength = io.NopCloser(strings.NewReader(strings.Repeat("x", awsjson.DefaultMaxBody+1))), awsjson.DefaultMaxBody+1
	resp, body := send(t, r)
	wantAPIError(t, resp, body, 413, "RequestEntityTooLargeException", "The request body must be no longer than 1048576 bytes.")
	if n := g.nodes["us-east-1/1"].calls.Load() + g.nodes["us-east-1/2"].calls.Load(); n != 0 {
		t.Errorf("%d nodes received the oversized request", n)
	}
	r = g.signed(t, strings.Repeat("a", 10_000), "Encrypt")
	if _, body := send(t, r); len(body) > 500 {
		t.Errorf("the error response echoes the input: %d bytes", len(body))
	}
}

func TestOverview(t *testing.T) {
	g := newTestGateway(t, "")
	resp, body := send(t, g.get(t, "/_meridian/"))
	var o Overview
	if err := json.Unmarshal([]byte(body), &o); err != nil || resp.StatusCode != 200 {
		t.Fatalf("overview = %d, %v; want 200 with JSON", resp.StatusCode, err)
	}
	if o.ClusterID != "c" {
		t.Errorf("ClusterID = %q, want c", o.ClusterID)
	}
	if len(o.Regions) != 2 {
		t.Fatalf("Regions = %+v, want exactly 2", o.Regions)
	}
	if len(o.Regions[0].Ready) != 2 {
		t.Errorf("ready nodes of the first Region = %+v, want exactly 2", o.Regions[0].Ready)
	}
	if got, want := o.Regions[1].Endpoint, "http://127.0.0.1:4586"; got != want {
		t.Errorf("endpoint of the second Region = %q, want %q", got, want)
	}
	if resp, _ := send(t, g.get(t, "/_meridian/health")); resp.StatusCode != 200 {
		t.Errorf("/_meridian/health returned %d, want 200", resp.StatusCode)
	}
}

// TestConsole checks that /_meridian/ serves the console to browsers and JSON to other clients, and
// that API requests never reach the console.
func TestConsole(t *testing.T) {
	g := New(Config{
		File: &layout.Cluster{ID: "c", Regions: []layout.Region{{Name: "us-east-1"}}}, Log: slog.New(slog.DiscardHandler),
		Console: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, "console") }),
	})
	for _, tc := range []struct{ path, accept, want string }{
		{"/_meridian/", "text/html,application/xhtml+xml,*/*;q=0.8", "console"},
		{"/_meridian/", "*/*", `"clusterId":"c"`},
		{"/_meridian/", "", `"clusterId":"c"`},
		{"/_meridian/console/live", "", "console"},
		{"/_meridian/health", "text/html", `"ok"`},
		{"/", "text/html", "MissingAuthenticationToken"},
	} {
		r := httptest.NewRequest(http.MethodGet, tc.path, nil)
		r.Header.Set("Accept", tc.accept)
		w := httptest.NewRecorder()
		g.Handler("").ServeHTTP(w, r)
		if !strings.Contains(w.Body.String(), tc.want) {
			t.Errorf("%s for %q: %s", tc.path, tc.accept, w.Body)
		}
	}
}

func FuzzHostRegion(f *testing.F) {
	f.Add("kms.us-east-1.localhost:4566")
	f.Add("[::1]:1")
	f.Fuzz(func(t *testing.T, host string) {
		if got := hostRegion(host); strings.Contains(got, ".") {
			t.Errorf("Region %q of host %q", got, host)
		}
	})
}

// TestMembershipReload checks that an added node receives requests and a removed node does not.
func TestMembershipReload(t *testing.T) {
	g := newTestGateway(t, "us-east-1")
	g.nodes["us-east-1/4"] = newBackend(t, g.gateway.dir, g.gateway.file, "us-east-1/4")
	file := *g.gateway.file
	file.Regions = slices.Clone(file.Regions)
	file.Regions[0].Nodes = []layout.Node{file.Regions[0].Nodes[1], g.nodes["us-east-1/4"].entry("us-east-1/4")}
	if err := layout.WriteCluster(g.gateway.dir, &file); err != nil {
		t.Fatal(err)
	}
	g.await(t, "us-east-1", 2, 4)
	for range 8 {
		send(t, g.signed(t, "us-east-1", "ListKeys"))
	}
	for name, want := range map[string]int32{"us-east-1/1": 0, "us-east-1/2": 4, "us-east-1/4": 4} {
		if got := g.nodes[name].calls.Load(); got != want {
			t.Errorf("%s got %d calls, want %d", name, got, want)
		}
	}
}

// TestMalformedBodyIsNotOK checks that an unreadable request body never gets status 200, which
// would imply that the request was executed.
func TestMalformedBodyIsNotOK(t *testing.T) {
	g := newTestGateway(t, "")
	conn, err := net.Dial("tcp", strings.TrimPrefix(g.URL, "http://"))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	fmt.Fprint(conn, "POST / HTTP/1.1\r\nHost: kms.us-east-1.localhost\r\nX-Amz-Target: TrentService.DisableKey\r\nTransfer-Encoding: chunked\r\n\r\nno length\r\n")
	if output, _ := io.ReadAll(conn); strings.Contains(string(output), " 200 ") {
		t.Errorf("got a 200 response: %q", output)
	}
}
