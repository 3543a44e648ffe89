package operate_test

import (
	"context"
	"errors"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/aws/aws-sdk-go-v2/service/kms/types"

	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/peer/fault"
	"github.com/meridian-kms/meridian/region/peer/network"
)

// faultyRegion is a cluster of one Region, into which a test injects faults that it does not heal.
type faultyRegion struct {
	*bubbletest.Cluster
	t       *testing.T
	names   map[string]string // L is the first leader, A to F follow it in the order of their Raft IDs, and * is all
	key     string
	gateway *fault.Layer // also carries the commands
	hidden  fault.Table  // of gateway
}

// dialingNetwork is a network with another way to dial.
type dialingNetwork struct {
	network.Network
	dial fault.Dial
}

func (n dialingNetwork) DialContext(ctx context.Context, kind, addr string) (net.Conn, error) {
	return n.dial(ctx, kind, addr)
}

func withFaultyRegion(t *testing.T, o operate.Options, test func(*testing.T, *faultyRegion)) {
	o.Regions = []string{east}
	synctest.Test(t, func(t *testing.T) {
		c := &faultyRegion{t: t, names: map[string]string{"*": east}}
		c.gateway = fault.New("gateway", func(addr string) string { return addr }, 1)
		wrap := func(n network.Network) network.Network { return dialingNetwork{n, c.gateway.Dialer(n.DialContext)} }
		c.Cluster = bubbletest.New(t, bubbletest.Options{Options: o, Network: wrap})
		time.Sleep(2 * time.Second)
		c.key = c.KMS(east).Make(false)

		byID := func(a, b layout.Node) int { return strings.Compare(a.ID, b.ID) }
		nodes := slices.SortedFunc(slices.Values(c.File.Regions[0].Nodes), byID)
		leader := c.Leader(east)
		first := slices.IndexFunc(nodes, func(n layout.Node) bool { return n.Name == leader })
		for i := range nodes {
			c.names["LABCDEF"[i:i+1]] = nodes[(first+i)%len(nodes)].Name
		}
		t.Logf("the nodes are %v", c.names)

		defer c.do("heal; wait 500ms") // ends the goroutines that hold back delayed bytes
		test(t, c)
	})
}

// do runs steps that are separated by semicolons, such as "cut L A; wait 2s; kill B".
func (f *faultyRegion) do(steps string) {
	for step := range strings.SplitSeq(steps, ";") {
		if words := strings.Fields(step); len(words) > 0 {
			must(f.t, f.step(append(words, "", "")))
		}
	}
}

func (f *faultyRegion) step(words []string) error {
	ctx := f.t.Context()
	a, b := f.names[words[1]], f.names[words[2]]
	duration := func(i int) time.Duration {
		d, err := time.ParseDuration(words[i])
		must(f.t, err)
		return d
	}
	switch words[0] {
	case "cut":
		return f.AddFaults(ctx, fault.Rule{Kind: fault.Partition, A: a, B: b})
	case "oneway": // a cannot connect to b
		return f.AddFaults(ctx, fault.Rule{Kind: fault.Partition, A: a, B: b, OneWay: true})
	case "delay": // in each direction
		return f.AddFaults(ctx, fault.Rule{Kind: fault.Delay, A: a, B: b, Latency: duration(3)})
	case "jitter": // a delay of up to twice the duration
		return f.AddFaults(ctx, fault.Rule{Kind: fault.Delay, A: a, B: b, Latency: duration(3), Jitter: duration(3)})
	case "drop":
		p, err := strconv.ParseFloat(words[3], 64)
		must(f.t, err)
		return f.AddFaults(ctx, fault.Rule{Kind: fault.Drop, A: a, B: b, P: p})
	case "disk":
		slowDown(f.Cluster, "", duration(2), a)
		f.t.Cleanup(func() { f.Machines.SetDisk(a, nil) })
	case "hide": // from the gateway, and from commands, so no network fault can follow
		n, _ := f.File.Node(a)
		f.hidden = f.hidden.With(fault.Rule{Kind: fault.Partition, A: "gateway", B: n.Internal}, time.Now())
		return f.gateway.Set(f.hidden)
	case "heal":
		f.hidden = f.hidden.Without("", "", time.Now())
		must(f.t, f.gateway.Set(f.hidden))
		return f.Heal(ctx, a, b)
	case "replica": // adds a read replica, and names it
		const readReplica = true
		name := east + "/9"
		f.names[words[1]] = name
		return second(f.Add(ctx, name, readReplica))
	case "kill":
		return f.Kill(ctx, a)
	case "restart":
		must(f.t, f.Kill(ctx, a))
		time.Sleep(time.Second)
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		_ = f.Start(ctx, a) // the node may never become ready
	case "wait":
		time.Sleep(duration(1))
	default:
		f.t.Fatalf("unknown step %q", words[0])
	}
	return nil
}

// term returns the highest Raft term of a node that is not hidden.
func (f *faultyRegion) term() (term uint64) {
	for _, s := range f.Client().Statuses(f.t.Context(), &f.File.Regions[0]) {
		term = max(term, s.Term)
	}
	return term
}

// probe creates an alias through the gateway, and then encrypts with it, without retries. It fails the test if the
// read is stale.
func (f *faultyRegion) probe(ctx context.Context) error {
	user := f.KMS(east).Trying(1)
	alias := "alias/" + strconv.FormatInt(time.Now().UnixNano(), 10)
	if _, err := user.CreateAlias(ctx, &kms.CreateAliasInput{AliasName: &alias, TargetKeyId: &f.key}); err != nil {
		return err
	}
	_, err := user.Encrypt(ctx, &kms.EncryptInput{KeyId: &alias, Plaintext: []byte("x")})
	if _, stale := errors.AsType[*types.NotFoundException](err); stale {
		f.t.Errorf("stale read: %v", err)
	}
	return err
}

const (
	probeInterval = 730 * time.Millisecond // not a multiple of the gateway's sticky interval
	probeTimeout  = 15 * time.Second
	// steadyProbes take longer than a node stays ready without its leader, and than a leader waits to hand over.
	steadyProbes = 11
)

// awaitService starts probes at a fixed pace until steadyProbes in a row have succeeded, the first of which must start
// within limit. It returns their durations in ascending order.
func (f *faultyRegion) awaitService(limit time.Duration) []time.Duration {
	type result struct {
		start time.Time
		took  time.Duration
		err   error
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, stop := context.WithCancel(f.t.Context())
	defer stop()
	began := time.Now()
	started := make(chan chan result, 2*probeTimeout/probeInterval)
	wg.Go(func() {
		for ctx.Err() == nil {
			done := make(chan result, 1)
			started <- done
			wg.Go(func() {
				ctx, cancel := context.WithTimeout(ctx, probeTimeout)
				defer cancel()
				start := time.Now()
				err := f.probe(ctx)
				done <- result{start, time.Since(start), err}
			})
			time.Sleep(probeInterval)
		}
	})

	var steady []time.Duration
	var outage time.Duration
	for len(steady) < steadyProbes {
		done := <-started
		r := <-done
		if r.err == nil {
			steady = append(steady, r.took)
			continue
		}
		steady = nil
		outage = r.start.Sub(began)
		if outage > limit {
			f.t.Fatalf("a request failed %v after the fault, want none after %v: %v", outage, limit, r.err)
		}
	}
	slices.Sort(steady)
	f.t.Logf("served after %v; probes took %v in the median, and up to %v",
		outage, steady[steadyProbes/2], slices.Max(steady))
	return steady
}
