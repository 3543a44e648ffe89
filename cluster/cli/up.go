package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster/internal/faults/linkfault"
	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/internal/view/waitcause"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/operate/clusterflags"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/peer/fault"
)

// upFlags holds the flags of `up`.
type upFlags struct {
	clusterflags.Flags
	processFlags
	timeout time.Duration
}

func (a *app) up() *cobra.Command {
	var o upFlags
	cmd := a.declare(traits{
		standalone:         true,
		ownsDataDir:        true,
		runsCluster:        true,
		handlesSignal:      true,
		survivesClosedPipe: true,
		noWaitWatcher:      true,
		flagGroups:         clusterFlagGroups(),
	}, &cobra.Command{
		Use:   "up",
		Short: "Start a cluster and wait until every Region is ready",
		Long: `Starts the cluster in --data, creating it first if necessary. If the cluster is already running,
starts only its stopped nodes. A node that fails to start does not stop the others; the command
reports it and suggests a fix.

By default the command stays in the foreground, shows status changes, and stops the cluster on
Ctrl-C. With --detach it returns once the cluster is ready.

With --exit-with, the cluster stops when that process ends, or if it does not become ready. With
--port 0 too, and without --data, it runs in a temporary directory that is then deleted.

While the cluster is stopped, --regions can add Regions. Other settings carry over from the
first start. With --host, a node runs on another machine (see ` + "`meridian join`" + `), and the cluster
is ready once all such machines have joined.

--seed-file creates keys with the IDs, key material, aliases, policies, tags and replicas given
in a YAML file. Seed files of local-kms also work.

--identity defines the principals and their access keys; ` + "`meridian identity`" + ` changes them later.
Without it, only the access key "test" and 12-digit account IDs are accepted.

Exit codes:
  0  the cluster is ready (--detach) or was shut down on request
  1  a Region cannot start (--detach, --exit-with), the gateway cannot, or nothing could be started
  2  usage error; retrying will not help
  3  the cluster was not ready within --timeout (--detach, --exit-with)`,
		Example: `  meridian up
  meridian up --detach --regions us-east-1,eu-west-1 --nodes 3 --port 4600
  meridian up --consistency eventual
  meridian up --detach --listen-peers 10.0.0.1
  meridian up --listen 0.0.0.0 --identity identity.yaml
  meridian up --regions us-east-1 --listen-peers home.example.com --host us-east-1/2=b.example.com --host us-east-1/3=c.example.com
  meridian up --detach --lag aws-like
  meridian up --grant-delay 5m --explain
  meridian up --log-format json --log-level debug
  meridian up --authorization soft
  meridian up --detach --seed-file keys.yaml
  meridian up --throttle aws
  meridian up --attestation-roots roots.pem
  meridian up --detach --identity identity.yaml`,
		Args: exactly(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if o.exitWith != 0 {
				return a.runUpOwned(cmd, &o)
			}
			err := a.runUp(cmd.Context(), &o.Flags, o.detach, o.timeout)
			// A flag can be rejected after others were stored in the data directory. Undo those if so.
			return revertIfRejected(cmd.Context(), err)
		},
	})
	o.Register(cmd.Flags())
	f := cmd.Flags()
	f.StringVar(&o.ListenPeers, "listen-peers", "",
		"host name or IP address at which nodes on other machines reach this one; "+
			"see invite and join (default "+operate.DefaultHost+")")
	f.StringToStringVar(&o.Hosts, "host", nil,
		"place a node of a new Region on another machine, as NODE=HOST, such as us-east-1/2=b.example.com (repeatable)")
	f.IntVar(&o.Nodes, "nodes", 0, fmt.Sprintf("number of nodes per Region (default %d)", operate.DefaultNodes))
	o.processFlags.register(f, "cluster")
	f.DurationVar(&o.timeout, "timeout", 0,
		"how long to wait for the cluster to become ready; without --detach or --exit-with, it keeps running "+
			"after the timeout (default 1m, plus the time that --seed-file takes)")
	return cmd
}

// readyTimeout is how long `meridian up` waits for the Regions without --timeout.
const readyTimeout = time.Minute

// runUp starts the cluster in --data. Without detach, this process becomes the cluster's supervisor,
// unless the cluster already has one.
func (a *app) runUp(ctx context.Context, flags *clusterflags.Flags, detach bool, timeout time.Duration) error {
	c, err := a.prepare(ctx, flags)
	if err != nil {
		return err
	}
	if detach {
		return a.upDetached(ctx, c, timeout, flags)
	}
	err = c.ClaimSupervision()
	if errors.Is(err, operate.ErrSupervised) {
		return a.upDetached(ctx, c, timeout, flags)
	}
	if err != nil {
		return err
	}
	return a.upForeground(ctx, c, cmp.Or(timeout, readyTimeout), flags)
}

// nodeProgram returns the means of starting the nodes of the cluster in --data. Normally each node is a
// new process of this binary. But if `meridian serve` is running the cluster, with all nodes in its one
// process, the result asks that process to start them.
func (a *app) nodeProgram() (process.Program, error) {
	thisBinary, err := process.ThisProgram()
	if err != nil {
		return process.Program{}, err
	}
	supervisor, _ := process.Supervisor(layout.Dir(a.data)).Find()
	runByServe := supervisor.WholeCluster
	if !runByServe {
		return thisBinary, nil
	}
	running, err := a.open()
	if err != nil {
		return process.Program{}, err
	}
	return running.Program, nil
}

// prepare creates or opens the cluster in --data and applies the flags to it. It does not start the
// cluster.
func (a *app) prepare(ctx context.Context, flags *clusterflags.Flags) (*operate.Cluster, error) {
	if err := flags.Load(); err != nil { // validates the flags and reads the files that they name
		return nil, err
	}
	program, err := a.nodeProgram() // determines how the cluster will start its nodes
	if err != nil {
		return nil, err
	}
	if err := a.ensurePassphrase(a.data, flags.RootKey); err != nil {
		return nil, err
	}
	c, err := operate.Prepare(a.data, flags.Options, program, a.note)
	if err != nil {
		return nil, err
	}
	for _, text := range flags.Warnings(c.File) {
		a.note("warning: %s", text)
	}
	if err := flags.Apply(ctx, c); err != nil { // stores the remaining settings, such as fault rules
		// Prepare has already stored the other flags. This error type lets the caller revert them.
		return nil, rejection{err, c}
	}
	if process.CountAlive(c.Dir) == 0 {
		reportOwnServer(ctx)
	}
	return c, nil
}

// rejection is the failure of a flag that shows only after the other flags have been stored.
type rejection struct {
	error
	cluster *operate.Cluster
}

func (r rejection) Unwrap() error { return r.error }

// revertIfRejected returns err, after undoing the command's settings if err is a rejection.
func revertIfRejected(ctx context.Context, err error) error {
	if r, ok := errors.AsType[rejection](err); ok {
		return errors.Join(err, r.cluster.Revert(ctx))
	}
	return err
}

// upDetached starts the cluster under a background supervisor and waits until it is ready. On
// failure it leaves the processes running for inspection.
func (a *app) upDetached(
	ctx context.Context, c *operate.Cluster, timeout time.Duration, flags *clusterflags.Flags,
) error {
	releaseClients, err := flags.HoldClients(c)
	if err != nil {
		return err
	}
	wasRunning := process.CountAlive(c.Dir) > 0
	err = a.startWithin(ctx, c, timeout, flags, c.Detach)
	releaseClients()
	if err != nil {
		if n := process.CountAlive(c.Dir); n > 0 {
			a.note("%d cluster process(es) still running; stop them with `meridian down`", n)
		}
		return err
	}
	if wasRunning {
		a.checkBuilds(ctx, c.Client())
	}
	return a.printEndpoints(c, a.commandPrefix()+" env")
}

// startWithin calls launch to start the cluster's processes, and then finishStartup. timeout is that of
// --timeout, or 0 for the default.
func (a *app) startWithin(
	ctx context.Context, c *operate.Cluster, timeout time.Duration, flags *clusterflags.Flags,
	launch func(context.Context) error,
) error {
	limited, cancel := context.WithTimeout(ctx, cmp.Or(timeout, readyTimeout))
	defer cancel()
	if timeout > 0 { // by default, a seed file may take any time, because each of its keys has a timeout
		ctx = limited
	}
	err := a.watchStep(limited, c.Dir, waitcause.Startup, func() error {
		if err := launch(limited); err != nil {
			return err
		}
		return c.AwaitReady(limited)
	})
	if err != nil {
		return err
	}
	return a.finishStartup(ctx, c, flags)
}

// upForeground runs `meridian up` without --detach. It starts the supervisor, which runs the cluster's
// processes, waits for startup, prints the endpoints, and shows the status until ctx is canceled. The
// caller must have registered this process as the only supervisor, with ClaimSupervision.
//
// A cluster that is only partly up, or not ready within timeout, keeps running. Any other startup error
// stops it.
func (a *app) upForeground(
	ctx context.Context, c *operate.Cluster, timeout time.Duration, flags *clusterflags.Flags,
) error {
	a.data = string(c.Dir) // an absolute path keeps printed commands valid in any directory
	screen := a.screen()   // a status view that is redrawn in place; nil without a terminal
	if screen != nil {
		a.err = screen // so that messages appear below the status
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	// Startup creates the keys of --seed-file, if given. Until then the gateway delays client requests, so
	// that no client takes a name that the file needs.
	releaseClients, err := flags.HoldClients(c)
	if err != nil {
		return err
	}
	supervised := make(chan error, 1)
	go func() {
		supervised <- c.Supervise(ctx)
		cancel() // if the supervisor fails, end the waits below
	}()
	err = a.awaitStartup(ctx, c, timeout, flags)
	// Let clients in even after a timeout. Startup then continues in the background, and delays requests
	// again while it creates the keys.
	releaseClients()
	if errors.Is(err, operate.ErrIncomplete) { // only some Regions are up
		a.note("%v", err)
		err = nil
	}
	if err == nil {
		err = a.printEndpoints(c, a.commandPrefix()+" env")
	}
	if err == nil {
		err = a.followStatus(ctx, c, screen) // blocks while the cluster runs
	}

	// Stop the supervisor, and return the error that best explains why the cluster ended.
	canceled := ctx.Err() != nil // by a signal, or because the supervisor returned
	cancel()
	superviseErr := <-supervised
	// If the data directory was deleted, any step above may have failed before the supervisor noticed.
	if removed := checkNotRemoved(c.Dir); removed != nil {
		return removed
	}
	if superviseErr != nil || canceled {
		return superviseErr // err is then only a symptom of the supervisor's failure, or of the shutdown
	}
	return err
}

// awaitStartup returns the result of finishStartup. After timeout, or if injected faults prevent an election, it
// returns nil instead: startup then continues in the background, and its result is only printed.
func (a *app) awaitStartup(
	ctx context.Context, c *operate.Cluster, timeout time.Duration, flags *clusterflags.Flags,
) error {
	faults, _ := c.Client().Faults() // the nodes report an unreadable table
	started := make(chan error, 1)
	go func() { started <- a.finishStartup(ctx, c, flags) }()
	select {
	case err := <-started:
		if !blockedByFaults(err) {
			return err
		}
		a.note("%s", message(err))
		started <- err
	case <-time.After(timeout):
		a.note("the cluster is not fully ready after %v; leaving it running", timeout)
	}

	go func() {
		err := <-started
		for blockedByFaults(err) {
			faults = awaitOtherFaults(ctx, c, faults)
			if ctx.Err() != nil {
				return
			}
			err = a.finishStartup(ctx, c, flags)
		}
		if ctx.Err() != nil {
			return
		}
		if err != nil {
			a.note("%v", err)
			return
		}
		a.note("the cluster is now ready")
	}()
	return nil
}

// blockedByFaults reports whether an error of AwaitReady is one that `meridian heal` can end.
func blockedByFaults(err error) bool {
	return errors.Is(err, operate.ErrIncomplete) && errors.Is(err, operate.ErrUnknown)
}

// awaitOtherFaults returns the network faults once they differ from known, or ctx is done.
func awaitOtherFaults(ctx context.Context, c *operate.Cluster, known []fault.Rule) []fault.Rule {
	const interval = 200 * time.Millisecond
	sameID := func(a, b fault.Rule) bool { return a.ID() == b.ID() }
	for {
		select {
		case <-ctx.Done():
			return known
		case <-time.After(interval):
		}
		active, _ := c.Client().Faults()
		if !slices.EqualFunc(active, known, sameID) {
			return active
		}
	}
}

// finishStartup waits until the cluster is ready and any requested recording has started, then
// creates the seed file's keys.
func (a *app) finishStartup(ctx context.Context, c *operate.Cluster, flags *clusterflags.Flags) error {
	awaitReady := func() error { return c.AwaitReady(ctx) }
	if err := a.watchStep(ctx, c.Dir, waitcause.Startup, awaitReady); err != nil {
		return err
	}
	if faults, _ := c.Client().Faults(); len(faults) > 0 && !a.json { // the nodes report an unreadable table
		a.note("still injected: %s; `meridian heal` removes network faults", linkfault.Faults(faults))
	}
	err := a.watchStep(ctx, c.Dir, waitcause.Delivered, func() error { return flags.Finish(ctx, c) })
	if err != nil && ctx.Err() == nil {
		return rejection{err, c}
	}
	return err
}

// followStatus displays the cluster's status until ctx is canceled: full-screen if screen is not
// nil, otherwise as one line per change.
func (a *app) followStatus(ctx context.Context, c *operate.Cluster, screen *screen) error {
	const hint = "press Ctrl-C to stop the cluster"
	if screen != nil {
		defer screen.close()
		return a.watch(ctx, c.Client(), func(s *view.Status) { screen.show(s.Text() + "\n" + hint) })
	}
	a.note("running; %s", hint)
	last := make(map[string]string)
	printIfChanged := func(subject, line string) {
		if last[subject] != line {
			last[subject] = line
			a.note("%s  %s", time.Now().Format(time.TimeOnly), line)
		}
	}
	return a.watch(ctx, c.Client(), func(s *view.Status) {
		for _, r := range s.Regions {
			printIfChanged(r.Region, r.Line())
		}
		for _, advice := range s.Advice() {
			printIfChanged(advice.About+" ", advice.Text("meridian"))
		}
	})
}
