package region_test

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	mathrand "math/rand/v2"
	"net/http"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/eventlog/memlog"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/keyring"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/keyengine/primitive"
	"github.com/meridian-kms/meridian/keyengine/primitive/builtin"
	"github.com/meridian-kms/meridian/keyengine/primitive/rsa/rsatest"
	"github.com/meridian-kms/meridian/region"
	"github.com/meridian-kms/meridian/region/peer/forward"
	"github.com/meridian-kms/meridian/region/storage/statedb"
	"github.com/meridian-kms/meridian/replication"
)

// fixture is a three-node Region on a simulated in-memory log.
type fixture struct {
	t             testing.TB
	group         *memlog.Group
	nodes         []*region.Region
	down          atomic.Bool // makes RPCs between nodes fail
	calls         atomic.Int64
	skew          [3]atomic.Int64 // wall clock offset per node, in nanoseconds
	clockDelay    [3]atomic.Int64 // one-way delay of a request for each node's clocks
	staleClaims   atomic.Int64    // Leadership calls for which node 1 still claims to lead term 1
	generated     atomic.Int64    // number of key materials generated
	lastGenerator atomic.Int32    // index of the node that last generated material
	gate          chan struct{}   // if set, HMAC_224 generation blocks until it is closed
	// generate, if set, replaces the built-in generator for all key specs except RSA.
	generate func(spec string) (primitive.Material, error)
}

// fixtureConfig customizes a test fixture.
type fixtureConfig struct {
	place    keyengine.Place
	regions  []string // all Regions in the cluster
	logger   *slog.Logger
	generate func(spec string) (primitive.Material, error)
	// ring, if set, returns node i's key ring, and save persists it. By default all nodes share one
	// ring.
	ring           func(i int) *keyring.Ring
	save           func(i int) error
	supportedLevel func(context.Context) (uint32, error)
	// pendingShredders, if set, stands in for the leader's poll of the nodes' crypto-shredding.
	pendingShredders func(ctx context.Context, seq uint64) ([]string, error)
	// wrap, if set, decorates each node's log.
	wrap  func(eventlog.Log) eventlog.Log
	relay func(replication.Region) region.Relay // nil disables cross-Region replication
	// reads, if set, decorates node i's store, and applied observes each change to that store.
	reads   func(i int, s region.Store) region.Store
	applied func(i int, c statedb.Change)
	// managers, if set, is the backend for custom key stores.
	managers *fakeBackend
	// log, if set, opens node i's log instead of the simulated one.
	log func(i int, state eventlog.StateMachine) eventlog.Log
	// choosable lets tags choose a key's ID and material.
	choosable bool
	// regionTime, if set, returns the time source of node i's Region time.
	regionTime func(i int) func() time.Time
	// configure, if set, edits node i's Config last.
	configure func(i int, c *region.Config)
}

func (fx *fixture) wall(i int) func() time.Time {
	return func() time.Time { return time.Now().Add(time.Duration(fx.skew[i].Load())) }
}

var place = keyengine.Place{Partition: "aws", Region: "us-east-1"}

func newFixture(t testing.TB, skew ...time.Duration) *fixture {
	return newFixtureWith(t, fixtureConfig{place: place, regions: []string{place.Region}, logger: slog.New(slog.DiscardHandler)}, skew...)
}

// newFixtureWith returns a customized fixture. skew gives each node's wall clock offset.
func newFixtureWith(t testing.TB, in fixtureConfig, skew ...time.Duration) *fixture {
	fx := &fixture{t: t, generate: in.generate}
	place := in.place
	for i, d := range skew {
		fx.skew[i].Store(int64(d))
	}
	ring, err := keyring.New("cluster", place.Region, rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	var stores []statedb.Store
	var machines []eventlog.StateMachine
	behind := make([]atomic.Pointer[region.Region], 3)
	for i := range 3 {
		s, err := statedb.Open(statedb.Config{
			Dir: "state", FS: vfs.NewMem(), ClusterID: "cluster", Region: place.Region, Domain: region.Domain{Place: place},
			Fatal: func(err error) { t.Errorf("store %d: %v", i, err) },
			OnApply: func(c statedb.Change) {
				if r := behind[i].Load(); r != nil {
					r.OnApply(c.Keys, c.Erased, c.At, c.All)
				}
				if in.applied != nil {
					in.applied(i, c)
				}
			},
		})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { s.Close() })
		stores, machines = append(stores, s), append(machines, s)
	}
	fx.group = memlog.New(machines...)
	for i := range 3 {
		var regionTime func() time.Time
		if in.regionTime != nil {
			regionTime = in.regionTime(i)
		}
		ring, save := ring, func() error { return nil }
		if in.ring != nil {
			ring, save = in.ring(i), func() error { return in.save(i) }
		}
		log := fx.log(i)
		if in.log != nil {
			log = in.log(i, stores[i])
		}
		if in.wrap != nil {
			log = in.wrap(log)
		}
		var reads region.Store = statedb.Reads{Store: stores[i]}
		if in.reads != nil {
			reads = in.reads(i, reads)
		}
		config := region.Config{
			Place: place, Regions: in.regions, Node: fmt.Sprintf("%s/%d", place.Region, i+1), Nodes: 3, OtherNodes: others(i),
			Store: reads, Log: log, Ring: ring, SaveRing: save, Peers: fx,
			Primitives: builtin.Set(), Generator: generator{fx, i}, Random: rand.Reader, Wall: fx.wall(i),
			RegionTime: regionTime,
			Logger:     in.logger, SupportedLevel: in.supportedLevel, NewRelay: in.relay, KeyManagers: in.managers.factory(i),
			PendingShredders: in.pendingShredders,
		}
		config.Place.DropIn = in.choosable
		if in.configure != nil {
			in.configure(i, &config)
		}
		r := region.New(config)
		behind[i].Store(r)
		r.OnApply(nil, nil, 0, true)
		t.Cleanup(r.Close)
		fx.nodes = append(fx.nodes, r)
	}
	return fx
}

// generator is a fixture's region.Generator. It counts calls and uses pregenerated RSA keys.
type generator struct {
	w    *fixture
	node int
}

// Generate implements region.Generator.
func (g generator) Generate(ctx context.Context, _, spec string) (primitive.Material, error) {
	if g.w.gate != nil && spec == "HMAC_224" {
		select {
		case <-g.w.gate:
		case <-ctx.Done():
			return primitive.Material{}, ctx.Err()
		}
	}
	count := g.w.generated.Add(1)
	g.w.lastGenerator.Store(int32(g.node))
	if strings.HasPrefix(spec, "RSA_") {
		der, err := rsatest.Key(spec, int(count%2))
		return primitive.NewMaterial(der), err
	}
	if g.w.generate != nil {
		return g.w.generate(spec)
	}
	return builtin.Set().Generate(spec, rand.Reader)
}

// log returns node i's simulated log. The first node can be made to notice late that it was
// deposed, as a real node does when its goroutines are delayed.
func (fx *fixture) log(i int) eventlog.Log {
	if i == 0 {
		return staleLeaderLog{fx.group.Node(0), &fx.staleClaims}
	}
	return fx.group.Node(i)
}

type staleLeaderLog struct {
	*memlog.Log
	staleClaims *atomic.Int64
}

func (l staleLeaderLog) Leadership() eventlog.Leadership {
	if l.staleClaims.Add(-1) >= 0 {
		return eventlog.Leadership{Leader: true, Term: 1, ID: "n1", Addr: "n1"}
	}
	return l.Log.Leadership()
}

// others returns the addresses of all nodes except node i.
func others(i int) (addrs []string) {
	for j, addr := range []string{"n1", "n2", "n3"} {
		if j != i {
			addrs = append(addrs, addr)
		}
	}
	return addrs
}

// lead elects node i and waits until it has started its proposer and every node is ready.
func (fx *fixture) lead(i int) {
	fx.group.Elect(i)
	until(fx.t.Context(), fx.nodes[i].IsLeading)
	for _, r := range fx.nodes {
		until(fx.t.Context(), r.Ready)
	}
}

// until polls done every millisecond until it returns true or ctx is done.
func until(ctx context.Context, done func() bool) {
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()
	for !done() {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

// keepElecting elects a random node whenever there is no leader.
func (fx *fixture) keepElecting(ctx context.Context, source *mathrand.Rand) {
	until(ctx, func() bool {
		if fx.group.Leader() < 0 {
			fx.group.Elect(source.IntN(3))
		}
		return false
	})
}

// call sends a request to node i as the account's root user.
func (fx *fixture) call(i int, operation string, invocation string, body string) (any, *kmsapi.Call, error) {
	call := &kmsapi.Call{
		RequestID: "r-" + strconv.FormatInt(fx.calls.Add(1), 10), InvocationID: invocation,
		Caller: kmsapi.Principal{Account: "000000000000", ARN: "arn:aws:iam::000000000000:root", AccessKeyID: "test"},
		Raw:    kmsapi.Raw{Header: map[string][]string{"X-Operation": {operation}, "X-Invocation": {invocation}}, Body: []byte(body)},
	}
	out, err := fx.dispatch(context.Background(), i, operation, call)
	return out, call, err
}

// callAt is like call, but with an explicit consistency level.
func (fx *fixture) callAt(i int, operation, level, body string) (any, *kmsapi.Call, error) {
	call := &kmsapi.Call{
		RequestID: "r-" + strconv.FormatInt(fx.calls.Add(1), 10), Consistency: level,
		Caller: kmsapi.Principal{Account: "000000000000", ARN: "arn:aws:iam::000000000000:root", AccessKeyID: "test"},
		Raw:    kmsapi.Raw{Header: map[string][]string{"X-Operation": {operation}, "X-Level": {level}}, Body: []byte(body)},
	}
	out, err := fx.dispatch(context.Background(), i, operation, call)
	return out, call, err
}

func (fx *fixture) dispatch(ctx context.Context, i int, operation string, call *kmsapi.Call) (any, error) {
	op, ok := kmsapi.Lookup(operation)
	if !ok {
		return nil, fmt.Errorf("no operation %s", operation)
	}
	in := op.New()
	if err := in.UnmarshalJSON(call.Raw.Body); err != nil {
		return nil, err
	}
	if err := kmsapi.Validate(in); err != nil {
		return nil, err
	}
	return fx.nodes[i].Dispatch(ctx, op, call, in)
}

// do sends a request that must succeed, and decodes the response into out unless out is nil.
func (fx *fixture) do(i int, operation, body string, out any) {
	fx.t.Helper()
	got, _, err := fx.call(i, operation, "", body)
	if err != nil {
		fx.t.Fatalf("%s at node %d: %v", operation, i+1, err)
	}
	if out != nil {
		decode(fx.t, got, out)
	}
}

// decode copies a response, either a struct or forwarded raw JSON, into a typed value.
func decode(t testing.TB, resp, into any) {
	t.Helper()
	b, err := json.Marshal(resp)
	if err == nil {
		err = json.Unmarshal(b, into)
	}
	if err != nil {
		t.Fatal(err)
	}
}

var errDown = errors.New("the network is down")

// Forward implements region.Peers.
func (fx *fixture) Forward(_ context.Context, addr string, c forward.Call) (*forward.Response, error) {
	if fx.down.Load() {
		return nil, errDown
	}
	call := &kmsapi.Call{
		RequestID: c.RequestID, InvocationID: c.Header.Get("X-Invocation"), Forwarded: true, Consistency: c.Header.Get("X-Level"),
		Caller: kmsapi.Principal{Account: "000000000000", ARN: "arn:aws:iam::000000000000:root", AccessKeyID: "test"},
		Raw:    kmsapi.Raw{Header: c.Header, Body: c.Body},
	}
	out, err := fx.dispatch(context.Background(), fx.index(addr), c.Header.Get("X-Operation"), call)
	a := &forward.Response{Status: http.StatusOK, Header: http.Header{}}
	for _, h := range call.Reply {
		a.Header.Set(h.Name, h.Value)
	}
	var apiErr *kmsapi.Error
	switch {
	case errors.As(err, &apiErr):
		a.Status = apiErr.StatusCode()
		a.Body, err = json.Marshal(map[string]string{"__type": apiErr.Code, "message": apiErr.Message})
	case err == nil && out != nil:
		a.Body, err = json.Marshal(out)
	}
	return a, err
}

// Position implements region.Peers.
func (fx *fixture) Position(ctx context.Context, addr string) (forward.Position, error) {
	if fx.down.Load() {
		return forward.Position{}, errDown
	}
	return fx.nodes[fx.index(addr)].Position(ctx)
}

// Clock implements region.Peers.
func (fx *fixture) Clock(_ context.Context, addr string) (int64, error) {
	if fx.down.Load() {
		return 0, errDown
	}
	return fx.nodes[fx.index(addr)].WallClock(), nil
}

// ReportUses implements region.Peers.
func (fx *fixture) ReportUses(ctx context.Context, addr string, uses []keyengine.Use) error {
	if fx.down.Load() {
		return errDown
	}
	return fx.nodes[fx.index(addr)].RecordUses(ctx, uses)
}

// index converts a node address (n1, n2 or n3) to an index into the fixture's nodes.
func (fx *fixture) index(addr string) int { return int(addr[1] - '1') }
