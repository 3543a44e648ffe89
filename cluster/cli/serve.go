package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster"
	"github.com/meridian-kms/meridian/cluster/console"
	"github.com/meridian-kms/meridian/cluster/dropin"
	"github.com/meridian-kms/meridian/cluster/inprocess"
	"github.com/meridian-kms/meridian/cluster/internal/embedded"
	"github.com/meridian-kms/meridian/cluster/view"
)

// serveFlags holds the flags of `serve`. Those of the embedded configuration describe the server, and
// the others concern its process.
type serveFlags struct {
	embedded.Config
	upstream    forwarding
	dropIn      bool
	healthCheck bool
	detach      bool
	exitWith    int32
	readyFD     int // see detachServe; 0 unless this is the detached process
}

// serve builds `meridian serve`, which runs a whole cluster in one process.
func (a *app) serve() *cobra.Command {
	var o serveFlags
	cmd := &cobra.Command{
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

--drop-in enables compatibility with LocalStack and local-kms:
  - any access key is accepted, as are unsigned requests
  - the CreateKey tags _custom_id_ and _custom_key_material_ set a key's ID and material
  - scripts in ` + dropin.InitDir + `/ready.d run before "Ready."
  - /_localstack/health is served
  - variables such as PERSISTENCE and DEBUG provide defaults for unset flags`,
		Example: `  meridian serve
  meridian serve --detach --port 4600
  meridian serve --listen 0.0.0.0:4566 --public-credentials --data /data --seed-file keys.yaml
  meridian serve --listen 127.0.0.1:0 --regions us-east-1 -o json
  meridian serve --fixed-clock 2026-01-31 --fixed-ids orders`,
		Args: exactly(0),
		RunE: func(cmd *cobra.Command, _ []string) error { return a.runServe(cmd, &o) },
	}
	f := cmd.Flags()
	o.Register(f)
	o.upstream.register(cmd)
	f.BoolVar(&o.dropIn, "drop-in", false, "enable compatibility with LocalStack and local-kms")
	f.BoolVar(&o.healthCheck, "health-check", false, "do not serve, but exit with 0 if a --drop-in server with the same settings is ready")
	f.BoolVar(&o.detach, "detach", false, "run the server in the background and return when it is ready")
	f.Int32Var(&o.exitWith, "exit-with", 0, "stop when the process with this `PID` ends, even if it is killed")
	f.IntVar(&o.readyFD, readyFlag, 0, "")
	f.Lookup(readyFlag).Hidden = true
	return cmd
}

func (a *app) runServe(cmd *cobra.Command, o *serveFlags) error {
	ctx, stopWatching, err := exitWith(cmd.Context(), o.exitWith)
	if err != nil {
		return err
	}
	defer stopWatching()
	if o.detach && o.readyFD == 0 && !o.healthCheck {
		return a.detachServe(cmd, o)
	}
	if o.readyFD != 0 {
		syscall.CloseOnExec(o.readyFD) // an init script's child could keep it open
	}
	if o.dropIn || o.healthCheck {
		if err := a.applyEmulatorEnv(cmd, o); err != nil {
			return err
		}
	}
	if o.healthCheck {
		return checkDropInHealth(ctx, &o.Flags)
	}
	if cmd.Flags().Changed("data") {
		o.Dir = a.data
	}
	if err := a.ensurePassphrase(o.Dir, o.RootKey); err != nil {
		return err
	}
	o.DefaultPort = cluster.DefaultPort
	o.Output = a.err
	o.Note = a.note
	o.Console = console.New
	o.RunNode = a.runNode
	o.Door.Version = buildVersion()
	var stages *dropin.Stages
	if o.dropIn {
		stages = dropin.NewStages(dropin.InitDir, slog.New(slog.NewTextHandler(a.err, nil)))
		stages.Output = a.err
		stages.Run(ctx, dropin.Boot, nil)
		stages.Run(ctx, dropin.Start, nil)
		o.DropIn = &o.dropIn
		o.Door.Also = dropin.Routes(stages, buildVersion(), inprocess.ResetPath)
		o.Door.UnsignedRegion = cmp.Or(dropin.FromEnvironment(a.env).Region, cluster.DefaultRegions()[0])
	}
	if err := o.upstream.attach(a, &o.Config); err != nil {
		return err
	}
	c, err := embedded.Start(ctx, &o.Config)
	if err != nil {
		return err
	}
	return errors.Join(a.serveUntilDone(ctx, c, stages, o.readyFD), c.Close())
}

// serveUntilDone prints the endpoints and "Ready.", then blocks until ctx is canceled. In drop-in
// (LocalStack-compatible) mode it runs the ready scripts before "Ready.", and the shutdown scripts
// at the end.
func (a *app) serveUntilDone(ctx context.Context, c *inprocess.Cluster, stages *dropin.Stages, readyFD int) error {
	if dir := string(c.Dir); a.dataDir() != dir { // other commands would not find this cluster without --data
		a.data = dir
	}
	file := c.Client().File
	frontURL, region := "http://"+file.Addr(file.Port), file.Regions[0].Name
	next := a.commandPrefix() + " env"
	// Drop-in (LocalStack-compatible) mode usually runs in a container, so the user's shell cannot
	// see the data directory and may not have the meridian binary.
	if stages != nil {
		next = "meridian env --endpoint " + frontURL
		s := dropin.FromEnvironment(a.env)
		if slices.Contains(c.File.Names(), s.Region) {
			region = s.Region
		}
		if s.Account != "" && s.Account != c.File.DropInAccount {
			a.note("ignoring the account %s from the environment: the data directory was created with another one", s.Account)
		}
	}
	if err := a.printEndpoints(c.Cluster, next); err != nil {
		return err
	}
	if stages != nil && !a.json {
		fmt.Fprintf(a.out, "      or, if meridian is not installed there:\n"+
			"export AWS_ENDPOINT_URL_KMS=%s\nexport AWS_REGION=%[2]s AWS_DEFAULT_REGION=%[2]s\nexport AWS_ACCESS_KEY_ID=%s\nexport AWS_SECRET_ACCESS_KEY=%s\n",
			frontURL, region, view.DevAccessKey, view.DevSecretKey)
	}
	if stages == nil {
		a.note("Ready.")
		return awaitShutdown(ctx, c, readyFD)
	}
	env := a.initScriptEnv(frontURL, region)
	if stages.Run(ctx, dropin.Ready, env); ctx.Err() == nil {
		if _, terminal := a.terminal(); !terminal && !a.json {
			fmt.Fprintln(a.out, "Ready.") // for `docker logs | grep`, which sees only standard output
		}
		a.note("Ready.")
	}
	err := awaitShutdown(ctx, c, readyFD)
	last, cancel := context.WithTimeout(context.WithoutCancel(ctx), shutdownHookTimeout)
	defer cancel()
	stages.Run(last, dropin.Shutdown, env)
	return err
}
