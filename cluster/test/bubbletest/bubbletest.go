// Package bubbletest runs whole clusters in the virtual time of a testing/synctest bubble, with
// real nodes, the gateway and the management commands of package operate.
//
//	synctest.Test(t, func(t *testing.T) {
//		c := bubbletest.New(t, bubbletest.Options{Options: operate.Options{Nodes: 3}})
//		err := c.Kill(t.Context(), "us-east-1/1")
//		time.Sleep(time.Hour) // virtual time
//		err = c.Start(t.Context(), "us-east-1/1")
//	})
//
// See package nodetest for how virtual time advances and the restrictions that it places on tests.
package bubbletest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/cluster/gateway"
	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/operate/inprocess"
	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/internal/fileerr"
	"github.com/meridian-kms/meridian/keyengine/primitive/rsa/rsatest"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/node"
	"github.com/meridian-kms/meridian/region/node/nodetest"
	"github.com/meridian-kms/meridian/region/peer/network"
)

// Options configures a test cluster.
type Options struct {
	operate.Options
	DataDir   string             // existing cluster directory; empty creates a new one
	Crashable bool               // use in-memory disks that can simulate power loss
	Change    func(*node.Config) // optional hook to edit each node's config before it starts
	Gateway   gateway.Config     // see inprocess.Options.Gateway
	// Crasher, if non-nil, makes killed nodes crash in the middle of a write instead of immediately.
	Crasher *Crasher
	// Failed is called when a node hits a fatal error, before the node restarts. If nil, a fatal
	// error fails the test.
	Failed func(name string, err error)
	Log    *slog.Logger // receives the logs of the nodes and the gateway; nil means the test's log
	// Halt makes a fatal error end a node as an exit would: the goroutine that reports it never
	// continues, and the node logs nothing more. Those goroutines leak; see [Cluster.Halted].
	Halt bool

	// StartFailed, if set, is called when a node cannot start.
	StartFailed func(name string, err error)
	OnCrash     func(nodetest.Crash) error // see nodetest.Machines.OnCrash
	// Network, if set, wraps the network of the gateway and the commands.
	Network func(network.Network) network.Network
}

// Cluster is an in-process cluster running in a synctest bubble. It embeds the management commands
// of package operate.
type Cluster struct {
	*inprocess.Cluster
	Machines *nodetest.Machines // the nodes' simulated machines
	HTTP     *http.Client       // client on the simulated network

	t       testing.TB
	dir     layout.Dir // unlike Dir, already set while the nodes first start
	log     *slog.Logger
	options Options
	keys    rsatest.Generator
	closing sync.WaitGroup // tracks the shutdown of killed nodes
	halted  atomic.Bool
}

// Halted reports whether Options.Halt has taken effect. If so, synctest.Test ends with a panic about
// blocked goroutines, which the caller may recover.
func (c *Cluster) Halted() bool { return c.halted.Load() }

// New starts a cluster and waits until every Region serves requests. The cluster is closed when the test
// ends. Call New inside a synctest bubble: each node runs in this process, on a simulated machine and
// network.
func New(t testing.TB, o Options) *Cluster {
	t.Helper()
	dir := o.DataDir
	if dir == "" {
		dir = nodetest.TempDir(t)
	}
	nodetest.PrepareBubble(t)
	c := &Cluster{Machines: nodetest.NewMachines(layout.Dir(dir), o.Crashable), t: t, options: o}
	c.dir = layout.Dir(dir)
	c.Machines.OnCrash = o.OnCrash
	c.log = cmp.Or(o.Log, nodetest.Log(t))
	clientHost := c.Machines.Net.Host()
	c.HTTP = &http.Client{Transport: network.HTTP(clientHost)}
	t.Cleanup(c.HTTP.CloseIdleConnections)
	if o.Port == 0 {
		o.Port = operate.DefaultPort
	}
	program := process.Program{Network: clientHost}
	if o.Network != nil {
		program.Network = o.Network(clientHost)
	}
	prepare := func(dataDir string) (*operate.Cluster, error) {
		return operate.Prepare(dataDir, o.Options, program, c.logf)
	}
	var err error
	c.Cluster, err = inprocess.Start(context.Background(), prepare, inprocess.Options{
		DataDir:    dir,
		Gateway:    o.Gateway,
		Run:        c.run,
		Kill:       c.kill,
		OnNodeExit: c.recordStartFailure,
		Log:        func(*layout.Cluster) *slog.Logger { return c.log },
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := c.Close(); err != nil {
			t.Error(err)
		}
		c.closing.Wait()
	})
	return c
}

func (c *Cluster) logf(format string, args ...any) {
	c.log.Info(fmt.Sprintf(format, args...))
}

// run supervises a node until ctx is done, restarting it after a fatal error or injected crash.
func (c *Cluster) run(ctx context.Context, dir layout.Dir, name string, log *slog.Logger) error {
	for {
		again, err := c.runOnce(ctx, c.Machines, dir, name, log, func(*node.Config) {})
		if err != nil || !again {
			return err
		}
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(restartDelay):
		}
	}
}

func (c *Cluster) kill(name string) error {
	if c.options.Crasher != nil {
		return c.options.Crasher.kill(c.Machines, name)
	}
	return c.Machines.Kill(name)
}

// EndCrashes calls [Crasher.Stop] if the cluster has a Crasher.
func (c *Cluster) EndCrashes() {
	if c.options.Crasher != nil {
		c.options.Crasher.Stop()
	}
}

// restartDelay is how long a crashed node stays down before it is restarted.
const restartDelay = 100 * time.Millisecond

func (c *Cluster) failed(name string, err error) {
	if c.options.Failed == nil {
		c.t.Errorf("node %s hit a fatal error: %v", name, err)
		return
	}
	c.options.Failed(name, err)
}

// recordStartFailure writes the files that a real node process leaves when it fails to start: a pid
// file, an exit code and a log containing the error.
func (c *Cluster) recordStartFailure(name string, err error) error {
	if c.options.StartFailed != nil {
		c.options.StartFailed(name, err)
	}
	code := 1
	if errors.As(err, new(node.Unusable)) {
		code = adminapi.ExitUnusable
	} else if errors.Is(err, fileerr.ErrInaccessible) {
		code = adminapi.ExitFatal
	} else if errors.Is(err, eventlog.ErrContradicted) {
		code = adminapi.ExitContradicted
	}
	if err := process.Node(c.dir, name).Fail(code); err != nil {
		return err
	}
	return os.WriteFile(c.dir.Node(name).Log(), []byte(err.Error()), 0o600)
}

// CutPower simulates a simultaneous power loss on the named nodes. The kept argument is the
// approximate percentage of unsynced writes that survive. It requires Options.Crashable.
func (c *Cluster) CutPower(ctx context.Context, kept int, r *rand.Rand, names ...string) error {
	for _, name := range names {
		if err := c.Machines.CutPower(name, kept, r); err != nil {
			return err
		}
	}
	for _, name := range names {
		if err := c.EndNode(ctx, name, false); err != nil {
			return err
		}
	}
	return nil
}

// KMS returns a KMS client for a Region that connects through the gateway.
func (c *Cluster) KMS(region string) kmstest.User {
	file := c.Client().Layout
	return kmstest.At(c.t, c.HTTP, region, file.Addr(file.Port))
}

// At returns a KMS client that connects directly to the named node and does not retry.
func (c *Cluster) At(name string) kmstest.User {
	file, err := layout.ReadCluster(c.Dir) // reread, since membership commands rewrite the file
	kmstest.OK(c.t, err)
	n, ok := file.Node(name)
	if !ok {
		c.t.Fatalf("unknown node %s", name)
	}
	return kmstest.At(c.t, c.HTTP, layout.RegionOf(name), n.KMS).Trying(1)
}

// Leader waits until the Region has a Raft leader and returns the leader's node name.
func (c *Cluster) Leader(region string) (name string) {
	c.t.Helper()
	kmstest.Eventually(c.t, region+" has a leader", func() (err error) {
		name, err = c.Client().ResolveLeader(c.t.Context(), region+"/leader")
		return err
	})
	return name
}

// Verify waits for the Regions to converge. It then fails the test if replaying a node's event log
// does not reproduce its state, or if a protocol invariant was violated.
func (c *Cluster) Verify() {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), 5*time.Minute)
	defer cancel()
	_, err := c.Client().AwaitConverged(ctx)
	kmstest.OK(c.t, err)
	v, err := c.Client().Verify(c.t.Context())
	if err != nil || !v.OK {
		c.t.Errorf("verify: %v\n%s", err, v.Text())
	}
	report, err := c.Client().NewInspection().Finish(c.t.Context())
	if err != nil || len(report.Findings) > 0 || report.Checked == 0 {
		c.t.Errorf("verify --invariants: %v, %+v", err, report)
	}
}
