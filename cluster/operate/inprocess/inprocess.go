// Package inprocess runs a whole cluster in the current process: its nodes and the gateway, which
// routes requests to Regions.
//
//	c, err := inprocess.Start(ctx, prepare, inprocess.Options{Run: run, Log: log})
//	defer c.Close()
//	err = c.Wait(ctx) // until ctx is canceled or a component fails
//
// [Serve] builds on [Start]. It assembles the server of `meridian serve`, which the Go test library,
// `explore` and scenarios also run.
//
// The nodes and the gateway use the same files and ports as the processes that package operate
// starts, so all CLI commands work on such a cluster. There are two differences: killing a node
// shuts it down gracefully, and a single node cannot be paused.
//
// Start returns when every Region is ready. Close stops all goroutines and closes all files.
package inprocess

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"net/url"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/google/uuid"

	"github.com/meridian-kms/meridian/cluster/gateway"
	"github.com/meridian-kms/meridian/cluster/internal/faults/faultlog"
	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/cluster/internal/process/startfail"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/operate/controlapi"
	"github.com/meridian-kms/meridian/cluster/operate/lifecycle"
	"github.com/meridian-kms/meridian/region"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/peer/nodenet"
)

// Options configures an in-process cluster.
type Options struct {
	DataDir string // empty means a temporary one, removed on Close
	// Run runs the named node until ctx is canceled.
	Run func(ctx context.Context, dir layout.Dir, name string, log *slog.Logger) error
	// Kill stops a node abruptly, before the context passed to Run is canceled. If Kill is nil,
	// killed nodes shut down gracefully.
	Kill func(name string) error
	// OnNodeExit is called when a node stops on its own, and must release the node's pid file. If it
	// is nil, such a stop fails the whole cluster.
	OnNodeExit func(name string, err error) error
	Gateway    gateway.Config // Start sets its File, Dir, Log and Console fields
	// Console returns the web console handler for the gateway. Nil disables the console.
	Console func(ctx context.Context, dir layout.Dir, program process.Program) http.Handler
	// SeedCluster, if not nil, creates the initial data after Start and after each Reset. Client
	// requests wait until it returns.
	SeedCluster func(ctx context.Context, c *operate.Cluster) error
	Log         func(*layout.Cluster) *slog.Logger
	// OnDemand starts any other AWS Region when a request needs it; see [Cluster.StartRegions]. Run
	// must set node.Machine.Colocated, and the nodes' addresses must be in memory.
	OnDemand bool
	// SeedRegions, if not nil, returns the Regions to start on demand before SeedCluster.
	SeedRegions func() []string
	// Maintain runs [operate.Cluster.Maintain], as a supervisor does.
	Maintain bool
	// OnPrepared, if not nil, is called when the data directory is taken, before any node starts.
	OnPrepared func(ctx context.Context, c *operate.Cluster) error
	// OnClose, if not nil, is called at the end of Close, to release what the nodes shared. It is not
	// called if Start fails.
	OnClose func()
}

// Cluster is a cluster that runs in the current process.
type Cluster struct {
	*operate.Cluster
	options         Options
	gateway         *gateway.Gateway
	unexpose        func() error // closes the socket for commands, if any
	stopMaintenance func()       // stops the tasks of Options.Maintain, if any, and waits for them
	releaseClients  func()       // opens the gateway's gate at the end of the start
	close           func() error // calls shutDown once
	log             *slog.Logger
	removeTemp      func() error    // removes the temporary data directory, if any
	runCtx          context.Context // canceled with the error of the first component to fail
	fail            context.CancelCauseFunc
	fixed           layout.Fixed       // fixed clock and ID seed at startup
	owner           *lifecycle.Owner   // serializes everything that starts or stops nodes
	api             *controlapi.Server // nil until the gateway starts

	requestIDs atomic.Pointer[func(string, []byte)] // seeded request ID generator; nil for random IDs

	mu         sync.Mutex
	components map[string]*component // running nodes and the gateway, by name
}

// component is a node or the gateway, running in its own goroutine.
type component struct {
	role    process.Role
	ctx     context.Context
	cancel  context.CancelFunc
	done    chan struct{} // closed when the goroutine has returned
	removed chan struct{} // closed when the component is removed from Cluster.components
}

const gatewayComponent = "the gateway"

// maxStartAttempts limits how often Start tries to create a temporary cluster. Another process may
// bind a port between the check that it is free and its use.
const maxStartAttempts = 5

// Start starts the cluster that prepare creates or opens in a data directory, and returns when
// every Region is ready.
func Start(ctx context.Context, prepare func(dataDir string) (*operate.Cluster, error), o Options) (*Cluster, error) {
	for attempt := 1; ; attempt++ {
		c, err := startOnce(ctx, prepare, o)
		if err == nil || o.DataDir != "" || attempt == maxStartAttempts || !errors.Is(err, syscall.EADDRINUSE) {
			return c, err
		}
	}
}

// startOnce makes one attempt to start a cluster in this process. It calls prepare to create or open the
// cluster in o.Folder or a temporary directory, registers this process as its supervisor, and starts the
// nodes and the gateway. ctx bounds only the start. On failure, it stops what it has started and removes
// the temporary directory.
func startOnce(ctx context.Context, prepare func(string) (*operate.Cluster, error), o Options) (*Cluster, error) {
	// The cleanup functions do nothing until there is something to undo.
	nothing := func() error { return nil }
	c := &Cluster{
		options:         o,
		owner:           lifecycle.New(),
		removeTemp:      nothing,
		unexpose:        nothing,
		components:      make(map[string]*component),
		stopMaintenance: func() {},
	}
	c.close = sync.OnceValue(c.shutDown)
	dataDir := o.DataDir
	if dataDir == "" {
		temp, remove, err := newTempDir()
		if err != nil {
			return nil, err
		}
		dataDir, c.removeTemp = temp, remove
	}
	var err error
	if c.Cluster, err = prepare(dataDir); err != nil {
		return nil, errors.Join(err, c.removeTemp())
	}
	if err := claim(c.Dir); err != nil { // fails if another process supervises the cluster
		return nil, errors.Join(err, c.removeTemp())
	}
	c.Program.Runner = c // c starts and stops the nodes, as goroutines instead of processes
	// Starting a Region when a request first needs it requires that the nodes' network can be in memory.
	c.options.OnDemand = o.OnDemand && nodenet.Supports(c.File)
	c.fixed = c.File.Fixed
	c.seedRequestIDs(c.fixed)
	c.log = o.Log(c.File)
	// runCtx outlives ctx, and is canceled if a node or the gateway fails.
	c.runCtx, c.fail = context.WithCancelCause(context.WithoutCancel(ctx))
	if err := c.owner.Do(ctx, c.start); err != nil { // owner serializes all starts and stops of nodes
		return nil, errors.Join(err, c.Close())
	}
	if o.OnClose != nil { // add this callback to Close only now, because a failed start must not call it
		c.close = sync.OnceValue(func() error {
			defer o.OnClose()
			return c.shutDown()
		})
	}
	return c, nil
}

// claim makes this process the supervisor of the cluster in dir, unless another process is.
func claim(dir layout.Dir) error {
	unlock, err := dir.Lock()
	if err != nil {
		return err
	}
	defer unlock()
	return process.Supervisor(dir).Share()
}

// start starts the nodes, the gateway and the maintenance tasks, waits until every Region is ready, and
// creates the initial data with Options.SeedCluster. The gateway delays client requests until start returns. After
// an error, the caller must close the cluster.
func (c *Cluster) start(ctx context.Context) error {
	if c.options.OnPrepared != nil {
		if err := c.options.OnPrepared(ctx, c.Cluster); err != nil {
			return err
		}
	}
	if nodes, ok := c.Program.Network.(*nodenet.Server); ok {
		// The nodes' network is in memory, so open a socket through which CLI commands can reach them.
		stop, err := nodes.Expose()
		if err != nil {
			return err
		}
		c.unexpose = sync.OnceValue(stop) // closes the socket at shutdown
	}
	if err := c.startNodes(ctx, c.File.LocalNodes()); err != nil {
		return err
	}
	config := c.options.Gateway
	config.File = c.File
	config.Network = c.Program.Network
	config.Dir = c.Dir
	config.Log = c.log
	config.RequestID = c.requestID
	config.ExtraRoutes = func(mux *http.ServeMux) { // extra routes: the nodes' metrics, and the caller's own
		mux.HandleFunc("GET /_meridian/nodes/{region}/{number}/metrics", c.serveNodeMetrics)
		if c.options.Gateway.ExtraRoutes != nil {
			c.options.Gateway.ExtraRoutes(mux)
		}
	}
	if c.options.OnDemand {
		config.StartRegions = c.StartRegions
	}
	if err := c.startGateway(config); err != nil {
		return err
	}
	c.startMaintenance()
	defer c.releaseClients()
	if err := c.unlessFailed(ctx, c.AwaitReady); err != nil { // stops waiting if a node or the gateway fails
		return err
	}
	return c.seed(ctx)
}

func (c *Cluster) startMaintenance() {
	if !c.options.Maintain {
		return
	}
	ctx, cancel := context.WithCancel(c.runCtx)
	var tasks sync.WaitGroup
	tasks.Go(func() { c.Maintain(ctx) })
	c.stopMaintenance = func() {
		cancel()
		tasks.Wait()
	}
}

// startGateway starts the gateway with its control API and console. The console stops with it.
func (c *Cluster) startGateway(config gateway.Config) (err error) {
	consoleCtx, stopConsole := context.WithCancel(context.WithoutCancel(c.runCtx))
	defer func() {
		if err != nil {
			stopConsole()
		}
	}()
	if c.options.Console != nil {
		config.Console = c.options.Console(consoleCtx, c.Dir, c.Program)
	}
	server, api, err := controlapi.NewGateway(config, c.Program, c.owner, c.resetOnRequest)
	if err != nil {
		c.recordGatewayFailure(err)
		return err
	}
	c.gateway, c.api = server, api
	c.releaseClients = server.Gate().Hold()
	return c.startComponent(gatewayComponent, process.Gateway(c.Dir), func(ctx context.Context) error {
		context.AfterFunc(ctx, stopConsole)
		err := server.Run(ctx)
		if err != nil && ctx.Err() == nil {
			c.recordGatewayFailure(err)
		}
		return err
	})
}

// recordGatewayFailure keeps the error that ends the cluster, for `meridian status` and `meridian logs`.
func (c *Cluster) recordGatewayFailure(err error) {
	startfail.LogGatewayError(c.Dir, err)
	startfail.RecordFinal(c.Dir, startfail.Gateway, err.Error())
}

// seed runs Options.SeedCluster on a ready cluster.
func (c *Cluster) seed(ctx context.Context) error {
	if c.options.SeedCluster == nil {
		return nil
	}
	if c.options.SeedRegions != nil {
		if err := c.StartRegions(ctx, c.options.SeedRegions()...); err != nil {
			return err
		}
	}
	return c.options.SeedCluster(ctx, c.Cluster)
}

// seedRequestIDs makes request IDs deterministic if fixed has an ID seed, and random otherwise.
func (c *Cluster) seedRequestIDs(fixed layout.Fixed) {
	c.requestIDs.Store(nil)
	if fixed.IDs != "" {
		c.requestIDs.Store(new(region.SeededIDs(fixed.IDs)))
	}
}

// requestID generates the next request ID.
func (c *Cluster) requestID() string {
	generate := c.requestIDs.Load()
	if generate == nil {
		return uuid.NewString()
	}
	var b [16]byte
	(*generate)("", b[:])
	id, _ := uuid.NewRandomFromReader(bytes.NewReader(b[:])) // cannot fail: a UUID needs exactly 16 bytes
	return id.String()
}

// Reset deletes all data and returns when the cluster is back in its initial state, with fixed as
// its new fixed clock and ID seed. On-demand Regions are removed, while added and removed nodes
// stay as they are. Concurrent calls wait.
func (c *Cluster) Reset(ctx context.Context, fixed layout.Fixed) error {
	return c.owner.Do(ctx, func(ctx context.Context) error { return c.reset(ctx, fixed) })
}

func (c *Cluster) reset(ctx context.Context, fixed layout.Fixed) (err error) {
	end := faultlog.Open(c.Dir, c.Note).During(faultlog.Action(faultlog.Reset, "", "the cluster is reset"))
	defer func() { end(err) }()
	c.stopMaintenance() // a backup must not combine the old log with the new key ring
	defer c.startMaintenance()
	releaseClients := c.gateway.Gate().Hold()
	defer releaseClients()
	resumeRecording := c.gateway.BeginReset(ctx)
	defer resumeRecording()
	if err := c.restartEmpty(ctx, fixed); err != nil {
		return err
	}
	fillErr := c.seed(ctx)
	if fillErr == nil || c.runCtx.Err() != nil {
		return fillErr
	}
	if err := c.restartEmpty(ctx, fixed); err != nil { // clients must not see a part of the data
		return errors.Join(fillErr, err)
	}
	return fmt.Errorf("%w: %w", errLeftEmpty, fillErr)
}

// errLeftEmpty means that a reset could not seed the cluster, which is usable nevertheless.
var errLeftEmpty = errors.New("the cluster is empty, because its seed file could not be applied")

// restartEmpty deletes all data, and returns when every Region is ready again.
func (c *Cluster) restartEmpty(ctx context.Context, fixed layout.Fixed) error {
	if err := c.stopNodes(); err != nil {
		return err
	}
	if err := c.gateway.Gate().AwaitEmpty(ctx); err != nil {
		return err
	}
	if err := c.Empty(fixed); err != nil {
		return err
	}
	if err := c.unlessFailed(ctx, c.gateway.Reload); err != nil {
		return err
	}
	if err := c.api.Forget(ctx, c.Cluster); err != nil {
		return err
	}
	c.seedRequestIDs(fixed)
	if err := c.startNodes(ctx, c.File.LocalNodes()); err != nil {
		return err
	}
	return c.unlessFailed(ctx, c.AwaitReady)
}

// Query parameters of [controlapi.ResetPath], which are also flags of `meridian serve`. They override the
// startup values of the fixed clock and ID seed until the next reset.
const (
	FixedClock = "fixed-clock"
	FixedIDs   = "fixed-ids"
)

// parseResetQuery parses a reset request's parameters. Missing ones default to their startup
// values.
func (c *Cluster) parseResetQuery(q url.Values) (layout.Fixed, error) {
	for name := range q {
		if name != FixedClock && name != FixedIDs {
			return layout.Fixed{}, fmt.Errorf("reset accepts only the parameters %s and %s, got %.40q",
				FixedClock, FixedIDs, name)
		}
	}
	f, err := operate.ParseFixed(q.Get(FixedClock), q.Get(FixedIDs))
	if !q.Has(FixedClock) {
		f.Clock = c.fixed.Clock
	}
	if !q.Has(FixedIDs) {
		f.IDs = c.fixed.IDs
	}
	return f, err
}

// resetOnRequest serves both of the control API's routes for a reset. Every error is a [*controlapi.Error].
func (c *Cluster) resetOnRequest(ctx context.Context, query url.Values) error {
	if c.options.DataDir != "" {
		message := "Nothing was reset: this cluster stores its data in " + c.options.DataDir +
			". Only a cluster started without --data can be reset."
		return &controlapi.Error{Status: http.StatusConflict, Message: message}
	}
	fixed, err := c.parseResetQuery(query)
	if err != nil {
		return &controlapi.Error{Status: http.StatusBadRequest, Message: "Nothing was reset: " + err.Error()}
	}
	// An interrupted reset would leave the cluster unusable, so ignore client disconnects.
	err = c.Reset(context.WithoutCancel(ctx), fixed)
	if errors.Is(err, errLeftEmpty) {
		return &controlapi.Error{Status: http.StatusInternalServerError, Message: "The reset failed: " + err.Error()}
	}
	if err != nil {
		c.fail(fmt.Errorf("reset: %w", err))
		message := "The reset failed and the cluster is shutting down: " + err.Error()
		return &controlapi.Error{Status: http.StatusInternalServerError, Message: message}
	}
	return nil
}

// startNodes starts the named nodes and waits until each one responds.
func (c *Cluster) startNodes(ctx context.Context, names []string) error {
	return c.unlessFailed(ctx, func(ctx context.Context) error { return c.Start(ctx, names...) })
}

// StartNode implements [process.NodeRunner].
func (c *Cluster) StartNode(ctx context.Context, name string) error {
	return c.owner.Do(ctx, func(context.Context) error {
		// The caller may have read cluster.json before a reset removed the node's Region.
		file, err := layout.ReadCluster(c.Dir)
		if err != nil {
			return err
		}
		if _, ok := file.Node(name); !ok {
			return fmt.Errorf("%w: node %s is not in the cluster", operate.ErrUsage, name)
		}
		return c.startComponent(name, process.Node(c.Dir, name), func(ctx context.Context) error {
			return c.options.Run(ctx, c.Dir, name, c.log)
		})
	})
}

// EndNode stops or kills a node. It implements [process.NodeRunner].
func (c *Cluster) EndNode(ctx context.Context, name string, kill bool) error {
	return c.owner.Do(ctx, func(context.Context) error {
		if kill && c.options.Kill != nil && c.running(name) != nil {
			if err := c.options.Kill(name); err != nil {
				return err
			}
		}
		return c.stop(name)
	})
}

// running returns the named component, even if it is shutting down, or nil if it is stopped.
func (c *Cluster) running(name string) *component {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.components[name]
}

// startComponent runs a node or the gateway in a new goroutine, unless it is already running. If run
// returns before it is canceled, the whole cluster fails, unless the component is a node and
// Options.OnNodeExit handles its exit.
func (c *Cluster) startComponent(name string, role process.Role, run func(context.Context) error) error {
	if p := c.running(name); p != nil && p.ctx.Err() != nil {
		<-p.removed // the previous instance is still stopping
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.components[name] != nil {
		return nil
	}
	if err := role.Share(); err != nil { // writes the component's pid file
		return err
	}
	ctx, cancel := context.WithCancel(context.WithoutCancel(c.runCtx))
	p := &component{role: role, ctx: ctx, cancel: cancel, done: make(chan struct{}), removed: make(chan struct{})}
	c.components[name] = p
	go func() {
		defer close(p.done)
		err := run(ctx)
		if ctx.Err() != nil { // it was asked to stop
			return
		}
		if err == nil {
			err = errors.New("stopped by a shutdown request")
		}
		if isNode := name != gatewayComponent; isNode && c.options.OnNodeExit != nil {
			// Unregister the node and report its exit. The cluster then fails only if Ended returns an error.
			reportExit := func() error { return c.options.OnNodeExit(name, err) }
			err = c.removeComponent(name, p, reportExit)
		}
		if err != nil {
			c.fail(fmt.Errorf("%s: %w", name, err))
		}
	}()
	return nil
}

// unlessFailed calls wait with a context that is canceled if any component fails, and returns that
// failure in preference to wait's error.
func (c *Cluster) unlessFailed(ctx context.Context, wait func(context.Context) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(c.runCtx, cancel)()
	err := wait(ctx)
	if c.runCtx.Err() != nil {
		return context.Cause(c.runCtx)
	}
	return err
}

// Wait blocks until ctx is canceled or a node or the gateway fails, and returns the failure.
func (c *Cluster) Wait(ctx context.Context) error {
	return c.unlessFailed(ctx, func(ctx context.Context) error {
		<-ctx.Done()
		return nil
	})
}

// stop gracefully shuts down the named components in parallel and waits for them.
func (c *Cluster) stop(names ...string) error {
	stopping := map[string]*component{}
	for _, name := range names {
		if p := c.running(name); p != nil {
			p.cancel()
			stopping[name] = p
		}
	}
	var err error
	for name, p := range stopping {
		<-p.done
		err = errors.Join(err, c.removeComponent(name, p, p.role.Release))
	}
	return err
}

// removeComponent unregisters a stopped component and calls release. If several goroutines waited
// for the same component, only the first call has an effect.
func (c *Cluster) removeComponent(name string, component *component, release func() error) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.components[name] != component {
		return nil
	}
	delete(c.components, name)
	close(component.removed)
	return release()
}

// stopNodes stops all nodes, including those added after startup.
func (c *Cluster) stopNodes() error {
	c.mu.Lock()
	names := slices.Collect(maps.Keys(c.components))
	c.mu.Unlock()
	nodes := slices.DeleteFunc(names, func(name string) bool { return name == gatewayComponent })
	return c.stop(nodes...)
}

// Close gracefully shuts down the cluster and removes its data directory if that is temporary.
// Later calls do nothing.
func (c *Cluster) Close() error { return c.close() }

func (c *Cluster) shutDown() error {
	c.fail(net.ErrClosed) // also aborts an operation that ignores its caller's cancellation
	c.owner.Close()
	c.stopMaintenance()
	defer adminapi.Disconnect(c.Dir)
	if c.options.DataDir == "" && c.gateway != nil {
		c.finishRecording()
	}
	return errors.Join(
		c.stopNodes(),
		c.stop(gatewayComponent),
		c.unexpose(),
		process.Supervisor(c.Dir).Release(),
		c.removeTemp(),
	)
}

// finishRecording completes an active recording before a shutdown discards the Regions' logs. A cluster with a data
// directory keeps its logs for the part that continues the recording.
func (c *Cluster) finishRecording() {
	const timeout = 5 * time.Second // Docker kills a container ten seconds after SIGTERM
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	c.gateway.FinishRecording(ctx)
}
