// Package kmstest runs a multi-Region KMS inside a Go test and provides client helpers for it.
//
//	func TestAnotherRegionReadsTheOrder(t *testing.T) {
//		kms := kmstest.Start(t)
//		home, away := kms.In("us-east-1"), kms.In("eu-west-1")
//		key := home.Make(true)
//		home.Replicate(key, away)
//		away.Opens(home.Seal(key, "a book"), "a book")
//	}
//
// Give the code under test [KMS.Config], or [KMS.URL] if it has an endpoint setting. The methods of
// [User] are helpers for the test itself.
//
// Helpers that do not return an error fail the test instead. Helpers that poll share one
// five-minute timeout, which is meant only to catch a hung test.
//
// This is a public package: its API and behavior stay backward compatible.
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

// KMS is a multi-Region key service for one test. Subtests can share it by using separate accounts
// through [User.As].
type KMS struct {
	URL string // endpoint for all Regions: http://127.0.0.1:PORT

	t    testing.TB
	addr string // host:port of the front door (the gateway to all Regions)

	mu      sync.Mutex // guards cluster, whose File is replaced by Advance and Reset
	cluster *inprocess.Cluster
}

// Option configures [Start].
type Option func(*options)

type options struct {
	regions  []string
	seedFile string
}

// Regions sets the Regions to run. The first is the seed file's default Region. The default is
// us-east-1, eu-west-1 and ap-southeast-2.
func Regions(names ...string) Option { return func(o *options) { o.regions = names } }

// SeedFile creates the keys listed in a YAML file, with the given key IDs. The format is that of
// `meridian serve --seed-file`.
func SeedFile(path string) Option { return func(o *options) { o.seedFile = path } }

// Start runs all Regions in the current process and returns when they are ready. The service uses
// temporary storage, listens on a free port of 127.0.0.1 and stops when the test ends.
func Start(t testing.TB, opts ...Option) *KMS {
	t.Helper()
	var o options
	for _, set := range opts {
		set(&o)
	}
	keys, err := o.seeds()
	OK(t, err)
	k := &KMS{t: t}
	output := &testOutput{w: t.Output()}
	t.Cleanup(output.detach)
	mem, near, quiet := memnet.New(), new(forward.LocalNodes), func(string, ...any) {}
	prepare := func(dataDir string) (*cluster.Cluster, error) {
		port, err := freePort()
		if err != nil {
			return nil, err
		}
		hybrid := hybridNetwork{mem.Host(), fmt.Sprintf("%s:%d", cluster.DefaultHost, port)}
		k.addr, k.URL = hybrid.addr, "http://"+hybrid.addr
		return cluster.Prepare(dataDir, cluster.Options{Regions: o.regions, Nodes: 1, Port: port, Fleeting: true, Check: keys.AssignRegions}, process.Program{Network: hybrid}, quiet)
	}
	k.cluster, err = inprocess.Start(context.Background(), prepare, inprocess.Options{
		Run: func(ctx context.Context, dir layout.Dir, name string, log *slog.Logger) error {
			return runNode(ctx, dir, name, node.Machine{Network: mem.Host(), Near: near}, log)
		},
		Door: frontdoor.Config{Near: near},
		Log: func(*layout.Cluster) *slog.Logger {
			return slog.New(slog.NewTextHandler(output, &slog.HandlerOptions{Level: slog.LevelWarn}))
		},
		Fill: func(ctx context.Context, c *cluster.Cluster) error {
			_, err := keys.Apply(ctx, c.Client())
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

// seeds parses the seed file. It returns an empty seed.File if none was configured.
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

// runNode runs a node until ctx is canceled or the node reports a fatal error.
func runNode(ctx context.Context, dir layout.Dir, name string, on node.Machine, log *slog.Logger) error {
	c, err := node.Load(dir, name, on, log)
	if err != nil {
		return err
	}
	failed := make(chan error, 1)
	c.Fatal = func(err error) {
		select {
		case failed <- err:
		default: // keep only the first error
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
		log.Error("node stopped on a fatal error", "node", name, "err", err)
		return err
	}
}

// hybridNetwork is an in-memory network in which one address, the front door's, uses real TCP so
// that ordinary clients can connect.
type hybridNetwork struct {
	*memnet.Host
	addr string
}

// Listen implements network.Network.
func (d hybridNetwork) Listen(addr string) (net.Listener, error) {
	if addr == d.addr {
		return net.Listen("tcp", addr)
	}
	return d.Host.Listen(addr)
}

// DialContext implements network.Network.
func (d hybridNetwork) DialContext(ctx context.Context, network, addr string) (net.Conn, error) {
	if addr == d.addr {
		return new(net.Dialer).DialContext(ctx, network, addr)
	}
	return d.Host.DialContext(ctx, network, addr)
}

// highestPort caps the front door's port. Node ports are derived by adding offsets to it, and must
// be valid port numbers even though they are never opened.
const highestPort = 60000

// freePort returns an unused TCP port. If another process binds it before the front door does,
// inprocess.Start retries.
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

// Config returns an AWS SDK configuration for KMS and STS clients in a Region. The credentials are
// those of the root user of account 000000000000.
func (k *KMS) Config(region string) aws.Config {
	return aws.Config{
		Region: region, BaseEndpoint: &k.URL, Credentials: credentials.NewStaticCredentialsProvider(view.DevAccessKey, view.DevSecretKey, ""),
	}
}

// In returns a test client for a Region.
func (k *KMS) In(region string) User {
	return At(k.t, nil, region, k.addr)
}

// Reset deletes all keys, heals partitions, undoes clock advances and reapplies the seed file,
// leaving the service as it was after Start.
func (k *KMS) Reset() {
	k.t.Helper()
	k.mu.Lock()
	defer k.mu.Unlock()
	OK(k.t, k.cluster.Reset(k.t.Context(), layout.Fixed{}))
}

// Advance moves every Region's clock forward by d, a whole number of seconds. Key deletions,
// rotations and expirations that fall due happen in order. Only Reset moves the clock back.
func (k *KMS) Advance(d time.Duration) {
	k.t.Helper()
	d, err := cluster.ParseSpan(d.String())
	OK(k.t, err)
	k.mu.Lock()
	defer k.mu.Unlock()
	OK(k.t, k.cluster.AdvanceClock(k.t.Context(), d, func(view.DueEvent) error { return nil }))
}

// Cut partitions two Regions from each other until Heal is called. Clients can still reach both.
func (k *KMS) Cut(a, b string) {
	k.t.Helper()
	k.mu.Lock()
	defer k.mu.Unlock()
	OK(k.t, k.cluster.AddFault(k.t.Context(), fault.Rule{Kind: fault.Partition, A: a, B: b}))
}

// Heal removes all partitions created by Cut.
func (k *KMS) Heal() {
	k.t.Helper()
	k.mu.Lock()
	defer k.mu.Unlock()
	OK(k.t, k.cluster.Heal(k.t.Context(), "", ""))
}

// Converge waits until all pending cross-Region replication has finished, so that new replicas are
// usable and every Region knows the current primary. It blocks while a partition delays an update.
func (k *KMS) Converge() {
	k.t.Helper()
	k.mu.Lock()
	c := k.cluster.Client()
	k.mu.Unlock() // do not hold the lock while waiting: another subtest may need to call Heal
	_, err := c.AwaitConverged(k.t.Context())
	OK(k.t, err)
}
