// Package bubbletest runs whole clusters in testing/synctest bubbles: real nodes behind the front door, and the commands that people use.
//
//	synctest.Test(t, func(t *testing.T) {
//		c := bubbletest.New(t, bubbletest.Options{Options: cluster.Options{Nodes: 3}})
//		err := c.Kill(t.Context(), "us-east-1/1")
//		time.Sleep(time.Hour) // which costs moments
//		err = c.Start(t.Context(), "us-east-1/1")
//	})
//
// Package nodetest says how time goes there, and what a test must not do.
package bubbletest

import (
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/cluster"
	"github.com/meridian-kms/meridian/cluster/inprocess"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/process"
	"github.com/meridian-kms/meridian/keyengine/primitive/rsa/rsatest"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/network"
	"github.com/meridian-kms/meridian/region/node"
	"github.com/meridian-kms/meridian/region/node/nodetest"
)

// Options say what a cluster is made of.
type Options struct {
	cluster.Options
	Folder    string             // of a cluster that is there; empty: a new one
	Crashable bool               // the states of nodes are in memory, and can lose their power
	Change    func(*node.Config) // changes the configuration of each node before it starts; nil: as it is
	// Rough makes nodes that are killed die in the middle of their work; nil: they die at once.
	Rough *Rough
	// Failed is called when a node stopped by itself, before it starts again; nil: the test fails.
	Failed func(name string, err error)
}

// Cluster is a cluster in a bubble. Its commands are those of package cluster.
type Cluster struct {
	*inprocess.Cluster
	Machines *nodetest.Machines // of the nodes
	HTTP     *http.Client       // of callers

	t       testing.TB
	options Options
	keys    rsatest.Generator
	ends    sync.WaitGroup // of nodes that were killed
}

// New makes a cluster and returns when every Region answers. It ends with the test.
func New(t testing.TB, o Options) *Cluster {
	t.Helper()
	dir := o.Folder
	if dir == "" {
		dir = nodetest.Folder(t)
	}
	nodetest.Host(t)
	c := &Cluster{Machines: nodetest.NewMachines(layout.Dir(dir), o.Crashable), t: t, options: o}
	callers := c.Machines.Net.Host()
	c.HTTP = &http.Client{Transport: network.HTTP(callers)}
	t.Cleanup(c.HTTP.CloseIdleConnections)
	if o.Port == 0 {
		o.Port = cluster.DefaultPort
	}
	prepare := func(folder string) (*cluster.Cluster, error) {
		return cluster.Prepare(folder, o.Options, process.Program{Network: callers}, c.note)
	}
	var err error
	c.Cluster, err = inprocess.Start(context.Background(), prepare, inprocess.Options{
		Folder: dir, Run: c.run, Kill: c.kill, Ended: c.ended, Log: func(*layout.Cluster) *slog.Logger { return nodetest.Log(t) },
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := c.Close(); err != nil {
			t.Error(err)
		}
		c.ends.Wait()
	})
	return c
}

func (c *Cluster) note(format string, args ...any) {
	if testing.Verbose() {
		c.t.Logf(format, args...)
	}
}

// run is the life of a node. One that cannot go on, or dies as the test wants, starts again a little later.
func (c *Cluster) run(ctx context.Context, dir layout.Dir, name string, log *slog.Logger) error {
	for {
		again, err := c.live(ctx, c.Machines, dir, name, log, func(*node.Config) {})
		if err != nil || !again {
			return err
		}
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(restart):
		}
	}
}

func (c *Cluster) kill(name string) error {
	if c.options.Rough != nil {
		return c.options.Rough.kill(c.Machines, name)
	}
	return c.Machines.Kill(name)
}

// restart is how long a node stays down after it died by itself.
const restart = 100 * time.Millisecond

// live runs a node from its start to its end. Again means that no command ended it, so it is to start again.
func (c *Cluster) live(ctx context.Context, machines *nodetest.Machines, dir layout.Dir, name string, log *slog.Logger, change func(*node.Config)) (again bool, err error) {
	on, err := machines.Start(name)
	if err != nil {
		return false, err
	}
	config, err := node.Load(dir, name, on.Machine, log.With("node", name))
	if err != nil {
		return false, err
	}
	failed := make(chan error, 1)
	config.Fatal = func(err error) {
		if !on.Ended() {
			on.Crash()
			failed <- err
		}
	}
	config.Generator = &c.keys
	change(&config)
	if c.options.Change != nil {
		c.options.Change(&config)
	}
	if c.options.Rough != nil {
		go c.options.Rough.dieAgain(machines, on, name)
	}
	n, err := node.Start(config)
	if err != nil && !on.Ended() {
		return false, err
	}
	end := func() {
		if n != nil {
			c.ends.Go(n.Close)
		}
	}
	select {
	case <-ctx.Done():
		if on.Ended() {
			end()
		} else {
			n.Close()
		}
		return false, nil
	case err := <-failed:
		c.failed(name, err)
		err = machines.Kill(name)
		end()
		return true, err
	case <-on.Gone: // by a command, which ends ctx in the same moment, or by Rough
		end()
		return true, nil
	}
}

func (c *Cluster) failed(name string, err error) {
	if c.options.Failed == nil {
		c.t.Errorf("node %s stopped by itself: %v", name, err)
		return
	}
	c.options.Failed(name, err)
}

// ended writes what the process of a node that cannot start would leave: a pid file, an exit code, and the error in its log.
func (c *Cluster) ended(name string, err error) error {
	code := 1
	if errors.As(err, new(node.Unusable)) {
		code = node.ExitUnusable
	}
	if err := process.Node(c.Dir, name).Fail(code); err != nil {
		return err
	}
	return os.WriteFile(c.Dir.Node(name).Log(), []byte(err.Error()), 0o600)
}

// CutPower ends nodes as a power loss does, all at once. When they start again, kept percent of what they had not synced is there. The
// cluster must be crashable.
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

// KMS returns a user of a Region, through the front door.
func (c *Cluster) KMS(region string) kmstest.User {
	return kmstest.At(c.t, c.HTTP, region, c.File.Addr(c.File.Port))
}

// At returns a user of one node, without retries.
func (c *Cluster) At(name string) kmstest.User {
	file, err := layout.ReadCluster(c.Dir) // which commands change
	kmstest.OK(c.t, err)
	n, ok := file.Node(name)
	if !ok {
		c.t.Fatalf("there is no node %s", name)
	}
	return kmstest.At(c.t, c.HTTP, layout.RegionOf(name), n.KMS).Trying(1)
}

// Leader waits until a Region has a leader, and returns its name.
func (c *Cluster) Leader(region string) (name string) {
	c.t.Helper()
	kmstest.Eventually(c.t, region+" has a leader", func() (err error) {
		name, err = c.Client().Place(c.t.Context(), region+"/leader")
		return err
	})
	return name
}

// Sound waits until the Regions agree. Then every node's log must lead to its state, and no invariant may have been broken.
func (c *Cluster) Sound() {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), 5*time.Minute)
	defer cancel()
	_, err := c.Client().AwaitConverged(ctx)
	kmstest.OK(c.t, err)
	v, err := c.Client().Verify(c.t.Context())
	if err != nil || !v.OK {
		c.t.Errorf("verify: %v\n%s", err, v.Text())
	}
	report, err := c.Client().NewInspection().Settle(c.t.Context())
	if err != nil || len(report.Findings) > 0 || report.Checked == 0 {
		c.t.Errorf("verify --invariants: %v, %+v", err, report)
	}
}
