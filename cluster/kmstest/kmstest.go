// Package kmstest runs KMS in a Go test, and uses it as applications do.
//
//	func TestAnotherRegionReadsTheOrder(t *testing.T) {
//		kms := kmstest.Start(t)
//		home, away := kms.In("us-east-1"), kms.In("eu-west-1")
//		key := home.Make(true)
//		home.Replicate(key, away)
//		away.Opens(home.Seal(key, "a book"), "a book")
//	}
//
// The code under test gets [KMS.Config], or [KMS.URL] where it has a setting for the endpoint. The methods of [User] are for the test itself.
//
// What fails where it must succeed ends the test. Waits have no time limits of their own: the one bound is for tests that hang.
//
// The package is for users, so what compiles with it today goes on to compile, and to mean the same.
package kmstest

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/credentials"

	"github.com/meridian-kms/meridian/cluster"
	"github.com/meridian-kms/meridian/cluster/frontdoor"
	"github.com/meridian-kms/meridian/cluster/inprocess"
	"github.com/meridian-kms/meridian/cluster/process"
	"github.com/meridian-kms/meridian/cluster/seed"
	"github.com/meridian-kms/meridian/cluster/view"
	"github.com/meridian-kms/meridian/keyengine/primitive/builtin"
	"github.com/meridian-kms/meridian/keyengine/textfile"
	"github.com/meridian-kms/meridian/region/fault"
	"github.com/meridian-kms/meridian/region/forward"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/network/memnet"
	"github.com/meridian-kms/meridian/region/node"
)

// KMS is a key service of several Regions, for one test. Subtests may share it, each with [User.As] and an account of its own.
type KMS struct {
	URL string // the endpoint of every Region: http://127.0.0.1 and a port

	t    testing.TB
	addr string // of the front door

	mu      sync.Mutex // guards cluster, whose File is replaced by Advance and Reset
	cluster *inprocess.Cluster
}

// Option is what [Start] may be told.
type Option func(*options)

type options struct {
	regions  []string
	seedFile string
}

// Regions names the Regions, the first of which is the seed file's default. Without it they are us-east-1, eu-west-1 and ap-southeast-2.
func Regions(names ...string) Option { return func(o *options) { o.regions = names } }

// SeedFile makes the keys that a YAML file lists, with their ids: the file of `meridian serve --seed-file`.
func SeedFile(path string) Option { return func(o *options) { o.seedFile = path } }

// Start starts every Region in this process, and returns when all answer. They keep everything in memory, listen on a free port of
// 127.0.0.1, and end with the test.
func Start(t testing.TB, with ...Option) *KMS {
	t.Helper()
	var o options
	for _, set := range with {
		set(&o)
	}
	keys, err := o.seeds()
	OK(t, err)
	k := &KMS{t: t}
	output := &testOutput{w: t.Output()}
	t.Cleanup(output.detach)
	inside, near, quiet := memnet.New(), new(forward.Near), func(string, ...any) {}
	prepare := func(folder string) (*cluster.Cluster, error) {
		port, err := freePort()
		if err != nil {
			return nil, err
		}
		way := doorway{inside.Host(), fmt.Sprintf("%s:%d", cluster.DefaultHost, port)}
		k.addr, k.URL = way.addr, "http://"+way.addr
		return cluster.Prepare(folder, cluster.Options{Regions: o.regions, Nodes: 1, Port: port, Fleeting: true, Check: keys.Place}, process.Program{Network: way}, quiet)
	}
	k.cluster, err = inprocess.Start(context.Background(), prepare, inprocess.Options{
		Run: func(ctx context.Context, dir layout.Dir, name string, log *slog.Logger) error {
			return run(ctx, dir, name, node.Machine{Network: inside.Host(), Near: near}, log)
		},
		Door: frontdoor.Config{Near: near},
		Log: func(*layout.Cluster) *slog.Logger {
			return slog.New(slog.NewTextHandler(output, &slog.HandlerOptions{Level: slog.LevelWarn}))
		},
		Fill: func(ctx context.Context, c *cluster.Cluster) error {
			_, err := keys.Plant(ctx, c.Client())
			return err
		},
	})
	OK(t, err)
	t.Cleanup(func() { OK(t, k.cluster.Close()) })
	return k
}

// testOutput drops log lines after the test has ended, when writing them could panic. A rate-limited
// logger reports its suppressed messages up to a minute late.
type testOutput struct {
	mu sync.Mutex
	w  io.Writer
}

func (o *testOutput) Write(p []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.w.Write(p)
}

func (o *testOutput) detach() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.w = io.Discard
}

// seeds reads the seed file; without one there are no keys to make.
func (o *options) seeds() (*seed.File, error) {
	if o.seedFile == "" {
		return new(seed.File), nil
	}
	text, err := textfile.ReadFile(os.Open, o.seedFile, seed.MaxBytes)
	if err != nil {
		return nil, err
	}
	f, err := seed.Parse(text, builtin.Set())
	if err != nil {
		return nil, fmt.Errorf("%s: %w", o.seedFile, err)
	}
	return f, nil
}

// run is the life of a node.
func run(ctx context.Context, dir layout.Dir, name string, on node.Machine, log *slog.Logger) error {
	c, err := node.Load(dir, name, on, log)
	if err != nil {
		return err
	}
	failed := make(chan error, 1)
	c.Fatal = func(err error) {
		select {
		case failed <- err:
		default: // it has failed already
		}
	}
	n, err := node.Start(c)
	if err != nil {
		return err
	}
	defer n.Close()
	select {
	case <-ctx.Done():
		return nil
	case err := <-failed:
		log.Error("the node stops", "node", name, "err", err)
		return err
	}
}

// doorway is the one port through which callers reach a network in memory.
type doorway struct {
	*memnet.Host
	addr string
}

// Listen implements network.Network.
func (d doorway) Listen(addr string) (net.Listener, error) {
	if addr == d.addr {
		return net.Listen("tcp", addr)
	}
	return d.Host.Listen(addr)
}

// DialContext implements network.Network.
func (d doorway) DialContext(ctx context.Context, network, addr string) (net.Conn, error) {
	if addr == d.addr {
		return new(net.Dialer).DialContext(ctx, network, addr)
	}
	return d.Host.DialContext(ctx, network, addr)
}

// highestPort leaves room above it for the ports of the nodes, which are never opened but have to be numbers of ports.
const highestPort = 60000

// freePort asks the system for a port. Another program may take it before the front door does: then inprocess.Start tries again.
func freePort() (int, error) {
	for {
		l, err := net.Listen("tcp", cluster.DefaultHost+":0")
		if err != nil {
			return 0, err
		}
		if err := l.Close(); err != nil {
			return 0, err
		}
		if port := l.Addr().(*net.TCPAddr).Port; port <= highestPort {
			return port, nil
		}
	}
}

// Config returns what AWS's SDK makes clients of a Region from: clients of KMS and of STS, as root of the account 000000000000.
func (k *KMS) Config(region string) aws.Config {
	return aws.Config{
		Region: region, BaseEndpoint: &k.URL, Credentials: credentials.NewStaticCredentialsProvider(view.DevAccessKey, view.DevSecretKey, ""),
	}
}

// In returns a user of a Region.
func (k *KMS) In(region string) User {
	return At(k.t, nil, region, k.addr)
}

// Reset forgets all keys, faults and moved time. Then all is as after Start, with the keys of the seed file.
func (k *KMS) Reset() {
	k.t.Helper()
	k.mu.Lock()
	defer k.mu.Unlock()
	OK(k.t, k.cluster.Reset(k.t.Context(), layout.Fixed{}))
}

// Advance moves the time of every Region ahead, in whole seconds. What falls due meanwhile happens in its order: deletions, rotations,
// expiries. Time never goes back, but for Reset.
func (k *KMS) Advance(d time.Duration) {
	k.t.Helper()
	d, err := cluster.ParseSpan(d.String())
	OK(k.t, err)
	k.mu.Lock()
	defer k.mu.Unlock()
	OK(k.t, k.cluster.AdvanceClock(k.t.Context(), d, func(view.FellDue) error { return nil }))
}

// Cut cuts two Regions off from each other, until Heal. Callers still reach both.
func (k *KMS) Cut(a, b string) {
	k.t.Helper()
	k.mu.Lock()
	defer k.mu.Unlock()
	OK(k.t, k.cluster.AddFault(k.t.Context(), fault.Rule{Kind: fault.Partition, A: a, B: b}))
}

// Heal ends what Cut began.
func (k *KMS) Heal() {
	k.t.Helper()
	k.mu.Lock()
	defer k.mu.Unlock()
	OK(k.t, k.cluster.Heal(k.t.Context(), "", ""))
}

// Converge waits until every Region knows what the others have to tell it: new replicas are usable then, and a new primary is known
// everywhere. It waits for ever while Regions that have something to say are cut off.
func (k *KMS) Converge() {
	k.t.Helper()
	k.mu.Lock()
	c := k.cluster.Client()
	k.mu.Unlock() // another subtest may have to call Heal
	_, err := c.AwaitConverged(k.t.Context())
	OK(k.t, err)
}
