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
	"github.com/meridian-kms/meridian/region/forward"
	"github.com/meridian-kms/meridian/region/keystore"
	"github.com/meridian-kms/meridian/replication"
)

// world is one Region of three nodes on a modelled log.
type world struct {
	t     testing.TB
	group *memlog.Group
	nodes []*region.Region
	down  atomic.Bool // calls between nodes fail
	calls atomic.Int64
	skew  [3]atomic.Int64 // of the nodes' wall clocks, in ns
	lies  atomic.Int64    // how often node 1 still hears that it leads term 1
	made  atomic.Int64    // materials
	maker atomic.Int32    // node that made the newest
	gate  chan struct{}   // if there is one, HMAC_224 is not made before it is closed
	// plant, if set, makes the material of keys.
	plant func(spec string) (primitive.Material, error)
}

// setting is where and of what a world is.
type setting struct {
	place   keyengine.Place
	regions []string // of the cluster
	logger  *slog.Logger
	plant   func(spec string) (primitive.Material, error)
	// ring, if set, is the key ring of node i, and save what puts it on a disk. Without, nodes share one.
	ring func(i int) *keyring.Ring
	save func(i int) error
	able func(context.Context) (uint32, error)
	// wrap, if set, puts something between a node and its log.
	wrap  func(eventlog.Log) eventlog.Log
	relay func(replication.Region) region.Relay // nil: nothing goes to other Regions
	// reads, if set, puts something between node i and its state, and applied hears what changed there.
	reads   func(i int, s region.Store) region.Store
	applied func(i int, c keystore.Change)
	// managers, if set, has the key managers of custom key stores.
	managers *managers
	// log, if set, opens node i's part of a log in place of the modelled one.
	log func(i int, state eventlog.StateMachine) eventlog.Log
}

func (w *world) wall(i int) func() time.Time {
	return func() time.Time { return time.Now().Add(time.Duration(w.skew[i].Load())) }
}

var place = keyengine.Place{Partition: "aws", Region: "us-east-1"}

func newWorld(t testing.TB, skew ...time.Duration) *world {
	return newWorldIn(t, setting{place: place, regions: []string{place.Region}, logger: slog.New(slog.DiscardHandler)}, skew...)
}

// newWorldIn is newWorld elsewhere, or of other parts.
func newWorldIn(t testing.TB, in setting, skew ...time.Duration) *world {
	w := &world{t: t, plant: in.plant}
	place := in.place
	for i, d := range skew {
		w.skew[i].Store(int64(d))
	}
	ring, err := keyring.New("cluster", place.Region, rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	var stores []*keystore.Store
	var machines []eventlog.StateMachine
	behind := make([]atomic.Pointer[region.Region], 3)
	for i := range 3 {
		s, err := keystore.Open(keystore.Config{
			Dir: "state", FS: vfs.NewMem(), ClusterID: "cluster", Region: place.Region, Domain: region.Domain{Place: place},
			Fatal: func(err error) { t.Errorf("store %d: %v", i, err) },
			OnApply: func(c keystore.Change) {
				if r := behind[i].Load(); r != nil {
					r.Changed(c.Keys, c.Erased, c.At, c.All)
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
	w.group = memlog.New(machines...)
	for i := range 3 {
		ring, save := ring, func() error { return nil }
		if in.ring != nil {
			ring, save = in.ring(i), func() error { return in.save(i) }
		}
		log := w.log(i)
		if in.log != nil {
			log = in.log(i, stores[i])
		}
		if in.wrap != nil {
			log = in.wrap(log)
		}
		var reads region.Store = keystore.Reads{Store: stores[i]}
		if in.reads != nil {
			reads = in.reads(i, reads)
		}
		r := region.New(region.Config{
			Place: place, Regions: in.regions, Node: fmt.Sprintf("%s/%d", place.Region, i+1), Nodes: 3, OtherNodes: others(i),
			Store: reads, Log: log, Ring: ring, SaveRing: save, Peers: w,
			Primitives: builtin.Set(), Generator: generator{w, i}, Random: rand.Reader, Wall: w.wall(i),
			Logger: in.logger, Able: in.able, NewRelay: in.relay, KeyManagers: in.managers.of(i),
		})
		behind[i].Store(r)
		r.Changed(nil, nil, 0, true)
		t.Cleanup(r.Close)
		w.nodes = append(w.nodes, r)
	}
	return w
}

// generator makes material for a world.
type generator struct {
	w    *world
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
	made := g.w.made.Add(1)
	g.w.maker.Store(int32(g.node))
	if strings.HasPrefix(spec, "RSA_") {
		der, err := rsatest.Key(spec, int(made%2))
		return primitive.NewMaterial(der), err
	}
	if g.w.plant != nil {
		return g.w.plant(spec)
	}
	return builtin.Set().Generate(spec, rand.Reader)
}

// log is node i's part of the log. Node 1 may hear late that it was deposed, as a real node does whose
// goroutines have not run yet.
func (w *world) log(i int) eventlog.Log {
	if i == 0 {
		return late{w.group.Node(0), &w.lies}
	}
	return w.group.Node(i)
}

type late struct {
	*memlog.Log
	lies *atomic.Int64
}

func (l late) Leadership() eventlog.Leadership {
	if l.lies.Add(-1) >= 0 {
		return eventlog.Leadership{Leader: true, Term: 1, ID: "n1", Addr: "n1"}
	}
	return l.Log.Leadership()
}

// others are the addresses of the nodes that are not node i.
func others(i int) (addrs []string) {
	for j, addr := range []string{"n1", "n2", "n3"} {
		if j != i {
			addrs = append(addrs, addr)
		}
	}
	return addrs
}

// lead has node i lead, and waits until it decides and every node that can hear it is ready.
func (w *world) lead(i int) {
	w.group.Elect(i)
	until(w.t.Context(), w.nodes[i].Decides)
	for _, r := range w.nodes {
		until(w.t.Context(), r.Ready)
	}
}

// until looks every millisecond until done, or ctx ends.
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
func (w *world) keepElecting(ctx context.Context, source *mathrand.Rand) {
	until(ctx, func() bool {
		if w.group.Leader() < 0 {
			w.group.Elect(source.IntN(3))
		}
		return false
	})
}

// call makes a call at node i as the account root.
func (w *world) call(i int, operation string, invocation string, body string) (any, *kmsapi.Call, error) {
	call := &kmsapi.Call{
		RequestID: "r-" + strconv.FormatInt(w.calls.Add(1), 10), InvocationID: invocation,
		Caller: kmsapi.Principal{Account: "000000000000", ARN: "arn:aws:iam::000000000000:root", AccessKeyID: "test"},
		Raw:    kmsapi.Raw{Header: map[string][]string{"X-Operation": {operation}, "X-Invocation": {invocation}}, Body: []byte(body)},
	}
	out, err := w.dispatch(context.Background(), i, operation, call)
	return out, call, err
}

// callAt is call at a level of consistency.
func (w *world) callAt(i int, operation, level, body string) (any, *kmsapi.Call, error) {
	call := &kmsapi.Call{
		RequestID: "r-" + strconv.FormatInt(w.calls.Add(1), 10), Consistency: level,
		Caller: kmsapi.Principal{Account: "000000000000", ARN: "arn:aws:iam::000000000000:root", AccessKeyID: "test"},
		Raw:    kmsapi.Raw{Header: map[string][]string{"X-Operation": {operation}, "X-Level": {level}}, Body: []byte(body)},
	}
	out, err := w.dispatch(context.Background(), i, operation, call)
	return out, call, err
}

func (w *world) dispatch(ctx context.Context, i int, operation string, call *kmsapi.Call) (any, error) {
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
	return w.nodes[i].Dispatch(ctx, op, call, in)
}

// do is call for a call that must work, decoded into out.
func (w *world) do(i int, operation, body string, out any) {
	w.t.Helper()
	got, _, err := w.call(i, operation, "", body)
	if err != nil {
		w.t.Fatalf("%s at node %d: %v", operation, i+1, err)
	}
	if out != nil {
		decode(w.t, got, out)
	}
}

// decode reads an answer: a structure, or JSON where it came from the leader.
func decode(t testing.TB, answer, into any) {
	t.Helper()
	b, err := json.Marshal(answer)
	if err == nil {
		err = json.Unmarshal(b, into)
	}
	if err != nil {
		t.Fatal(err)
	}
}

var errDown = errors.New("the network is down")

// Forward implements region.Peers.
func (w *world) Forward(_ context.Context, addr string, c forward.Call) (*forward.Answer, error) {
	if w.down.Load() {
		return nil, errDown
	}
	call := &kmsapi.Call{
		RequestID: c.RequestID, InvocationID: c.Header.Get("X-Invocation"), Forwarded: true, Consistency: c.Header.Get("X-Level"),
		Caller: kmsapi.Principal{Account: "000000000000", ARN: "arn:aws:iam::000000000000:root", AccessKeyID: "test"},
		Raw:    kmsapi.Raw{Header: c.Header, Body: c.Body},
	}
	out, err := w.dispatch(context.Background(), w.index(addr), c.Header.Get("X-Operation"), call)
	a := &forward.Answer{Status: http.StatusOK, Header: http.Header{}}
	for _, h := range call.Reply {
		a.Header.Set(h.Name, h.Value)
	}
	var fault *kmsapi.Fault
	switch {
	case errors.As(err, &fault):
		a.Status = fault.StatusCode()
		a.Body, err = json.Marshal(map[string]string{"__type": fault.Code, "message": fault.Message})
	case err == nil && out != nil:
		a.Body, err = json.Marshal(out)
	}
	return a, err
}

// Position implements region.Peers.
func (w *world) Position(ctx context.Context, addr string) (forward.Position, error) {
	if w.down.Load() {
		return forward.Position{}, errDown
	}
	return w.nodes[w.index(addr)].Position(ctx)
}

// Clock implements region.Peers.
func (w *world) Clock(_ context.Context, addr string) (int64, error) {
	if w.down.Load() {
		return 0, errDown
	}
	return w.nodes[w.index(addr)].WallClock(), nil
}

// ReportUses implements region.Peers.
func (w *world) ReportUses(ctx context.Context, addr string, uses []keyengine.Use) error {
	if w.down.Load() {
		return errDown
	}
	return w.nodes[w.index(addr)].RecordUses(ctx, uses)
}

// index is the node at an address of the modelled log: n1, n2, n3.
func (w *world) index(addr string) int { return int(addr[1] - '1') }
