package inprocess

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/meridian-kms/meridian/cluster/gateway"
	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/operate/clusterflags"
	"github.com/meridian-kms/meridian/region/api/sigv4"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/node"
	"github.com/meridian-kms/meridian/region/peer/forward"
	"github.com/meridian-kms/meridian/region/peer/network"
	"github.com/meridian-kms/meridian/region/peer/nodenet"
)

// This file assembles the single-process server. `meridian serve`, the Go test library, `explore`, scenarios and
// virtual-time tests all start it here, so they run the same configuration.
//
// The gateway listens on TCP ports, the nodes communicate in memory, and CLI commands reach the nodes through a
// socket in the data directory.

// ServeConfig configures a server. The zero value is an in-memory server on free ports, with one node
// in each default Region, which starts any other AWS Region when it is first used.
type ServeConfig struct {
	clusterflags.Flags
	Dir         string // data directory; empty keeps the cluster in memory
	DefaultPort int    // a new cluster's port if no flag sets one; 0 picks a free port
	// WaitForReplicas delays ReplicateKey's response until the replica is usable. It replaces Gateway.Intercept.
	WaitForReplicas bool

	Output io.Writer            // receives logs and warnings; nil discards them
	Log    *slog.Logger         // if not nil, replaces the logger that the flags describe
	Note   func(string, ...any) // receives progress messages; may be nil

	// Serve sets Gateway.LocalNodes, and the fields that [Start] sets.
	Gateway gateway.Config
	Console func(ctx context.Context, dir layout.Dir, program process.Program) http.Handler // may be nil
	// OnPrepared, if not nil, is called when the data directory is taken, before any node starts.
	OnPrepared func(context.Context, *operate.Cluster) error

	// RunNode runs a node until ctx is canceled. Nil means [RunNode].
	RunNode func(ctx context.Context, dir layout.Dir, name string, on node.Machine, log *slog.Logger) error
	// EagerLinks sets [node.Config.EagerLinks], if RunNode is nil.
	EagerLinks bool
	// Network, if not nil, replaces TCP and the socket for commands. Virtual-time tests set it.
	Network network.Network

	clock, ids   string
	nodePorts    bool
	formerListen string           // the stored address that this start replaces with the default
	cluster      *operate.Cluster // set before the gateway starts
}

// Register adds the server's flags to f.
func (c *ServeConfig) Register(f *pflag.FlagSet) {
	c.Flags.Register(f)
	f.StringVar(&c.clock, FixedClock, "",
		"start Region time at this date or time, and freeze it except for clock advance")
	f.StringVar(&c.ids, FixedIDs, "",
		"seed string that makes the IDs of keys, key material, grants and requests reproducible")
	f.BoolVar(&c.nodePorts, "node-ports", false, "also open each node's own TCP ports; implied by --data")
	f.BoolVar(&c.WaitForReplicas, "wait-for-replicas", false,
		"unlike AWS, respond to ReplicateKey only when the replica is usable, or after "+
			replicaWait.String()+" (default $"+WaitForReplicasVar+")")
}

// Parse sets the flags in args, for a caller that has no command line of its own.
func (c *ServeConfig) Parse(args []string) error {
	f := pflag.NewFlagSet("", pflag.ContinueOnError)
	f.SetOutput(io.Discard)
	c.Register(f)
	if err := f.Parse(args); err != nil {
		var names []string
		f.VisitAll(func(f *pflag.Flag) { names = append(names, "--"+f.Name) })
		return fmt.Errorf("%w; the supported flags are %s", err, strings.Join(names, ", "))
	}
	if f.NArg() > 0 {
		return fmt.Errorf("unexpected argument %q", f.Arg(0))
	}
	return clusterflags.RejectEmpty(f)
}

// load validates the configuration and fills in its defaults.
func (c *ServeConfig) load() (err error) {
	// Without a list of Regions, start any Region when a request first needs it.
	c.OnDemand = c.OnDemand || len(c.Regions) == 0
	c.Exclusive = true // this process runs the whole cluster, and fails if another one does

	if err := c.Load(); err != nil { // the flags shared with `meridian up`
		return err
	}
	c.Fixed, err = operate.ParseFixed(c.clock, c.ids)
	if err != nil {
		return fmt.Errorf("%w: %w", operate.ErrUsage, err)
	}
	if c.Dir != "" && c.Fixed != (layout.Fixed{}) {
		return fmt.Errorf("%w: --%s and --%s require an in-memory cluster and cannot be used with --data",
			operate.ErrUsage, FixedClock, FixedIDs)
	}
	c.Ephemeral = c.Dir == ""
	stored := storedCluster(c.Dir)
	c.chooseLayout(stored)
	if c.Listen == nil { // listen on loopback, even if an earlier start stored another address
		c.Listen = new(operate.DefaultHost)
		if stored != nil {
			c.formerListen = stored.Listen // for a warning that the address changes
		}
	}
	// The gateway reaches the nodes in this process without a socket.
	c.Gateway.LocalNodes = new(forward.LocalNodes)
	if c.WaitForReplicas {
		c.Gateway.Intercept = c.waitForReplicas
	}
	if c.Output == nil {
		c.Output = io.Discard
	}
	if c.Note == nil {
		c.Note = func(string, ...any) {}
	}
	if c.RunNode == nil {
		c.RunNode = RunNode(func(config *node.Config) { config.EagerLinks = c.EagerLinks })
	}
	return nil
}

// chooseLayout applies the defaults for nodes, Regions and the port. They never contradict an existing cluster, whose
// layout is stored. A port that stays 0 means its stored port, or any free port for a new cluster.
func (c *ServeConfig) chooseLayout(stored *layout.Cluster) {
	if stored == nil {
		c.Nodes = max(c.Nodes, 1)
		if !c.AnyPort {
			c.Port = cmp.Or(c.Port, c.DefaultPort)
		}
	} else if c.OnDemand && len(c.Regions) > 0 { // the list is only a minimum
		for _, r := range stored.Regions {
			if !r.OnDemand && !slices.Contains(c.Regions, r.Name) {
				c.Regions = append(c.Regions, r.Name)
			}
		}
	}
	c.AnyPort = c.Port == 0
}

// storedCluster returns the layout of the cluster in dir, or nil if there is none.
func storedCluster(dir string) *layout.Cluster {
	if dir == "" {
		return nil
	}
	file, err := layout.ReadCluster(layout.Dir(dir))
	if err != nil { // Prepare reports a file that cannot be read
		return nil
	}
	return file
}

// Serve starts a server and returns when all Regions are ready. It modifies c, which must not be used
// for another server. If the start fails without being canceled, it reverts its changes to the cluster's
// stored settings.
func Serve(ctx context.Context, c *ServeConfig) (*Cluster, error) {
	if err := c.load(); err != nil {
		return nil, err
	}
	// All nodes share one pool of pregenerated RSA keys, which outlives resets and outages.
	var shared node.Machine
	releaseKeys := shared.ShareKeyPool()
	// prepare creates or opens the data directory. [Start] calls it once per attempt to start, and
	// these two variables hold the results of the latest call.
	var baseMachine node.Machine // the network and key pool that all nodes get
	var prepared *operate.Cluster
	prepare := func(dataDir string) (*operate.Cluster, error) {
		dir, err := client.CanonicalDir(dataDir)
		if err != nil {
			return nil, err
		}
		baseMachine = c.machine(dir)
		baseMachine.Generator = shared.Generator
		// program says how to reach the nodes: their network, and the list of those in this process (Near).
		program := process.Program{Network: baseMachine.Network, LocalNodes: baseMachine.LocalNodes}
		prepared, err = operate.Prepare(dataDir, c.Options, program, c.Note)
		return prepared, err
	}
	var ids idSources // generators of reproducible IDs, for --fixed-ids
	o := Options{
		DataDir:     c.Dir,
		Gateway:     c.Gateway,
		Console:     c.Console,
		OnDemand:    c.OnDemand,
		Maintain:    true,
		Log:         c.logger,
		OnPrepared:  c.prepared, // applies the remaining flags, before any node starts
		SeedCluster: c.Finish,   // creates the seed file's keys, before any client is served
		OnClose:     releaseKeys,
		Run: func(ctx context.Context, dir layout.Dir, name string, log *slog.Logger) error {
			generateID, err := ids.forNode(dir, name)
			if err != nil {
				return err
			}
			machine := baseMachine
			machine.GenerateID = generateID
			return c.RunNode(ctx, dir, name, machine, log)
		},
	}
	if c.Seeds != nil { // the Regions of the seed file's keys must be started first
		o.SeedRegions = c.Seeds.Regions
	}
	server, err := Start(ctx, prepare, o)
	if err != nil {
		releaseKeys() // a failed start does not call o.Closed
	}
	if err != nil && prepared != nil && ctx.Err() == nil {
		err = errors.Join(err, prepared.Revert(ctx))
	}
	return server, err
}

// machine returns the network of the cluster in dir, which need not exist yet.
func (c *ServeConfig) machine(dir layout.Dir) node.Machine {
	on := node.Machine{Network: c.Network, LocalNodes: c.Gateway.LocalNodes}
	file, err := layout.ReadCluster(dir)       // Prepare reports the error
	if err == nil && !nodenet.Supports(file) { // other machines connect to the nodes
		c.OnDemand = false
		return on
	}
	on.Colocated = true
	if c.Network != nil {
		return on
	}
	nodes := nodenet.NewServer(dir)
	if c.nodePorts || c.Dir != "" {
		nodes.OpenPorts(func(addr string, err error) {
			c.warn(fmt.Sprintf("the node port %s stays closed, which does not affect the gateway: %v", addr, err))
		})
	}
	on.Network = nodes
	return on
}

func (c *ServeConfig) prepared(ctx context.Context, cl *operate.Cluster) error {
	c.cluster = cl
	if err := c.Apply(ctx, cl); err != nil {
		return err
	}
	for _, text := range c.Warnings(cl.File) {
		c.warn(text)
	}
	if c.formerListen != "" {
		c.warn(fmt.Sprintf("the cluster now listens on %s instead of %s, also under `meridian up`: "+
			"give --listen %[2]s to keep that address", operate.DefaultHost, c.formerListen))
	}
	keys, err := cl.Client().DevelopmentKeys()
	if err == nil && keys.Enabled && keys.Reason != "" && nodenet.Supports(cl.File) { // otherwise the nodes report it
		c.warn("the access key " + sigv4.DevelopmentAccessKeyID + " works, although " + keys.Reason)
	}
	if c.OnPrepared != nil {
		return c.OnPrepared(ctx, cl)
	}
	return nil
}

func (c *ServeConfig) warn(text string) { fmt.Fprintln(c.Output, "warning:", text) }

// logger returns the server's logger. Its level defaults to warn, because the users of this server
// test their own application and do not need the nodes' info logs.
func (c *ServeConfig) logger(file *layout.Cluster) *slog.Logger {
	if c.Log != nil {
		return c.Log
	}
	settings := &layout.Cluster{LogFormat: file.LogFormat, LogLevel: cmp.Or(c.LogLevel, file.LogLevel, "warn")}
	return operate.Logger(settings, c.Output)
}

// RunNode returns a value for ServeConfig.RunNode that leaves the process's settings alone and returns a
// node's fatal error instead of exiting. change may edit each node's configuration.
func RunNode(change func(*node.Config)) func(context.Context, layout.Dir, string, node.Machine, *slog.Logger) error {
	return func(ctx context.Context, dir layout.Dir, name string, on node.Machine, log *slog.Logger) error {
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
		change(&c)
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
}
