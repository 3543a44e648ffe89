package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/operate/datadir"
	"github.com/meridian-kms/meridian/cluster/operate/dropin"
	"github.com/meridian-kms/meridian/cluster/operate/inprocess"
	"github.com/meridian-kms/meridian/cluster/study/console"
)

// serveFlags holds the flags of `serve`. Those of the embedded configuration describe the server, and
// the others concern its process.
type serveFlags struct {
	inprocess.ServeConfig
	processFlags
	upstream    forwarding
	dropIn      bool
	fullDropIn  bool
	emulator    dropin.Settings // from the environment, with --drop-in
	healthCheck bool
}

// serve builds `meridian serve`, which runs a whole cluster in one process.
func (a *app) serve() *cobra.Command {
	var o serveFlags
	cmd := a.declare(traits{
		standalone:  true,
		ownsDataDir: true,
		runsCluster: true,
		daemon:      true,
		flagGroups:  clusterFlagGroups(),
	}, &cobra.Command{
		Use:   "serve",
		Short: "Run all Regions in one process, in memory by default",
		Long: `Runs all Regions, with one node each, and the gateway in this process until interrupted. Prints
"Ready." when every Region is serving. With --detach it then returns, and ` + "`meridian down`" + ` stops the
server. Use this for tests and containers; use ` + "`meridian up`" + ` to run nodes as separate processes.

Without --regions, three Regions start at once and any other AWS Region starts when it is first used.

By default the cluster is in memory and is discarded on exit. With --data it is stored in that
directory, which ` + "`up`" + ` can also use. All other commands work with it except ` + "`pause`" + `, because the
nodes share a process. Without --data, they find the cluster at AWS_ENDPOINT_URL_KMS or on the
default port.

--fixed-clock and --fixed-ids make responses reproducible, for snapshot tests. POST
/_meridian/reset returns an in-memory cluster to its initial state, including the fixed clock
and IDs.

--drop-in replaces LocalStack, floci, MiniStack or local-kms. It accepts any access key and unsigned
requests, runs init scripts, and reads those emulators' variables. --full-drop-in also follows the
defaults of their container images, such as listening on all interfaces. See docs/drop-in.md.`,
		Example: `  meridian serve
  meridian serve --detach --port 4600
  meridian serve --listen 0.0.0.0:4566 --public-credentials --data /data --seed-file keys.yaml
  meridian serve --listen 127.0.0.1:0 --regions us-east-1 -o json
  meridian serve --fixed-clock 2026-01-31 --fixed-ids orders`,
		Args: exactly(0),
		RunE: func(cmd *cobra.Command, _ []string) error { return a.runServe(cmd, &o) },
	})
	f := cmd.Flags()
	o.Register(f)
	o.upstream.register(cmd)
	f.BoolVar(&o.dropIn, "drop-in", false, "enable compatibility with LocalStack, floci, MiniStack and local-kms")
	f.BoolVar(&o.fullDropIn, "full-drop-in", false,
		"like --drop-in, and also follow the defaults of those emulators' container images")
	f.BoolVar(&o.healthCheck, "health-check", false,
		"do not serve, but exit with 0 if a --drop-in server with the same settings is ready")
	o.processFlags.register(f, "server")
	return cmd
}

// runServe starts the server and blocks until it is told to stop. With --detach it instead starts this
// command again in the background, and with --health-check it only probes a running server.
//
// With --drop-in, which --full-drop-in implies, the server stands in for the emulators LocalStack and
// local-kms: it obeys their environment variables and runs the user's init scripts.
func (a *app) runServe(cmd *cobra.Command, f *serveFlags) error {
	ctx, stopWatching, err := exitWith(cmd.Context(), f.exitWith) // canceled when the --exit-with process ends
	if err != nil {
		return err
	}
	defer stopWatching()
	isDetachedChild := f.readyFD != 0 // the parent passes a pipe on which to report readiness
	if f.detach && !isDetachedChild && !f.healthCheck {
		return a.detach(cmd, a.serveDataDir(cmd, f), f.RootKey)
	}
	if isDetachedChild {
		f.beginDetached()
	}
	f.dropIn = f.dropIn || f.fullDropIn
	if f.healthCheck {
		// Take only the address from the environment: the server's flags may override any other variable.
		if err := setUnsetFlags(cmd.Flags(), dropin.Settings{Listen: a.emulatorSettings(f).Listen}); err != nil {
			return err
		}
		return checkDropInHealth(ctx, &f.Flags)
	}
	if f.dropIn {
		if err := a.applyEmulatorEnv(cmd, f); err != nil {
			return err
		}
	}
	if err := a.completeServeConfig(cmd, f); err != nil {
		return err
	}
	// Forward requests for other AWS services to another emulator: the one at --forward-to, or else moto.
	startMoto := f.fullDropIn
	if err := f.upstream.attach(a, &f.ServeConfig, startMoto); err != nil {
		return err
	}
	defer f.upstream.close()
	var stages *dropin.Stages // the user's init scripts
	if f.dropIn {
		stages, err = a.startDropIn(ctx, f)
		if err != nil {
			return err
		}
	}
	c, err := inprocess.Serve(ctx, &f.ServeConfig)
	if err != nil {
		return err
	}
	reportOwnServer(ctx)
	// Messages suggest further commands, with a.data as their --data. Set it if such a command would not
	// otherwise find this cluster.
	if dir := string(c.Dir); a.dataDir() != dir || (!a.dataSelectsTarget() && a.projectDataDir() != "") {
		a.data = dir
	}
	if f.dropIn {
		return errors.Join(a.serveDropIn(ctx, c, f, stages), c.Close())
	}
	return errors.Join(a.serveUntilDone(ctx, c, f), c.Close())
}

// serveDataDir returns the server's data directory, or "" if it keeps its data in memory.
func (a *app) serveDataDir(cmd *cobra.Command, f *serveFlags) string {
	if cmd.Flags().Changed("data") {
		return a.data
	}
	if f.dropIn || f.fullDropIn {
		return a.emulatorSettings(f).Data
	}
	return ""
}

// completeServeConfig fills in the parts of the server's configuration that serve's own flags do not set.
func (a *app) completeServeConfig(cmd *cobra.Command, f *serveFlags) error {
	f.Dir = a.serveDataDir(cmd, f)
	if err := a.ensurePassphrase(f.Dir, f.RootKey); err != nil {
		return err
	}
	wait, err := a.boolVar(inprocess.WaitForReplicasVar)
	if err != nil {
		return err
	}
	f.WaitForReplicas = f.WaitForReplicas || wait
	f.DefaultPort = operate.DefaultPort
	f.Output = a.err
	f.Note = a.note
	f.Console = console.New
	f.RunNode = a.runNode
	f.Gateway.Version = buildVersion()
	return nil
}

// boolVar returns the value of a Boolean environment variable, which is false if it is not set.
func (a *app) boolVar(name string) (bool, error) {
	text := cmp.Or(a.env(name), "0")
	value, err := strconv.ParseBool(text)
	if err != nil {
		return false, fmt.Errorf("%w: %s must be 1 or 0, not %.20q", operate.ErrUsage, name, text)
	}
	return value, nil
}

// serveUntilDone prints the endpoints and "Ready.", then blocks until ctx is canceled.
func (a *app) serveUntilDone(ctx context.Context, c *inprocess.Cluster, f *serveFlags) error {
	if err := a.printEndpoints(c.Cluster, a.commandPrefix()+" env"); err != nil {
		return err
	}
	if err := datadir.MarkFinished(c.Dir); err != nil {
		return err
	}
	a.note("Ready.")
	return f.awaitShutdown(ctx, c)
}
