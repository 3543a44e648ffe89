package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster"
	"github.com/meridian-kms/meridian/cluster/client"
	"github.com/meridian-kms/meridian/cluster/console"
	"github.com/meridian-kms/meridian/cluster/dropin"
	"github.com/meridian-kms/meridian/cluster/frontdoor"
	"github.com/meridian-kms/meridian/cluster/inprocess"
	"github.com/meridian-kms/meridian/cluster/view"
	"github.com/meridian-kms/meridian/region/forward"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/nodenet"
)

// serve builds `meridian serve`, which runs a whole cluster in one process.
func (a *app) serve() *cobra.Command {
	var o clusterFlags
	var dropIn bool
	var upstream forwarding
	var clock, ids string
	listen := net.JoinHostPort(cluster.DefaultHost, strconv.Itoa(cluster.DefaultPort))
	var healthCheck bool
	cmd := &cobra.Command{
		Use:   "serve",
		Short: "Run all Regions in one process, in memory by default",
		Long: `Runs all Regions, with one node each, and the front door gateway in this process until
interrupted. Prints "Ready." when every Region is serving. Use this for tests and containers;
use ` + "`meridian up`" + ` to run nodes as separate processes.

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
  meridian serve --listen 0.0.0.0:4566 --public-credentials --data /data --seed-file keys.yaml
  meridian serve --listen 127.0.0.1:0 --regions us-east-1 -o json
  meridian serve --fixed-clock 2026-01-31 --fixed-ids orders`,
		Args: exactly(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			o.onDemand = !cmd.Flags().Changed("regions") // before the environment can set the flag
			var stages *dropin.Stages
			if dropIn || healthCheck {
				if err := a.applyEmulatorEnv(cmd, &o); err != nil {
					return err
				}
				if healthCheck {
					return checkDropInHealth(cmd.Context(), listen)
				}
				o.DropIn = &dropIn
				stages = dropin.NewStages(dropin.InitDir, slog.New(slog.NewTextHandler(a.err, nil)))
				stages.Output = a.err
				stages.Run(cmd.Context(), dropin.Boot, nil)
				stages.Run(cmd.Context(), dropin.Start, nil)
			}
			host, port, err := splitListen(listen)
			if err != nil {
				return err
			}
			if o.Fixed, err = cluster.ParseFixed(clock, ids); err != nil {
				return fmt.Errorf("%w: %w", cluster.ErrUsage, err)
			}
			o.Fleeting = !cmd.Flags().Changed("data")
			if !o.Fleeting && o.Fixed != (layout.Fixed{}) {
				return fmt.Errorf("%w: --%s and --%s require an in-memory cluster and cannot be used with --data",
					cluster.ErrUsage, inprocess.FixedClock, inprocess.FixedIDs)
			}
			o.Nodes, o.Port, o.AnyPort, o.Listen = 1, port, port == 0, &host
			a.near = new(forward.LocalNodes)
			opts := inprocess.Options{
				Console: console.New, OnDemand: o.onDemand, FillRegions: func() []string { return o.keys.Regions() },
				Run: a.runNode, Door: frontdoor.Config{Version: buildVersion(), Near: a.near},
				Log:  func(file *layout.Cluster) *slog.Logger { return cluster.Logger(withQuietLogs(*file), a.err) },
				Fill: func(ctx context.Context, c *cluster.Cluster) error { return a.seed(ctx, c, o.keys) },
			}
			if dropIn {
				opts.Door.Also = dropin.Routes(stages, buildVersion(), inprocess.ResetPath)
				opts.Door.UnsignedRegion = cmp.Or(dropin.FromEnvironment(a.env).Region, cluster.DefaultRegions()[0])
			}
			if !o.Fleeting {
				opts.Folder = a.data
			}
			prepare, err := upstream.attach(cmd.Context(), a, &opts.Door, func(dir string) (*cluster.Cluster, error) { return a.prepareInMemory(cmd, dir, &o) })
			if err != nil {
				return err
			}
			c, err := inprocess.Start(cmd.Context(), prepare, opts)
			if err != nil {
				return err
			}
			return errors.Join(a.serveUntilDone(cmd.Context(), c, stages), c.Close())
		},
	}
	o.register(cmd)
	upstream.register(cmd)
	cmd.Flags().BoolVar(&dropIn, "drop-in", false, "enable compatibility with LocalStack and local-kms")
	cmd.Flags().StringVar(&clock, inprocess.FixedClock, "", "start Region time at this date or time, and freeze it except for clock advance")
	cmd.Flags().StringVar(&ids, inprocess.FixedIDs, "", "seed string that makes the IDs of keys, key material, grants and requests reproducible")
	cmd.Flags().StringVar(&listen, "listen", listen, "address to listen on; port 0 picks a free port")
	cmd.Flags().BoolVar(&healthCheck, "health-check", false, "do not serve, but exit with 0 if a --drop-in server with the same settings is ready")
	return cmd
}

// prepareInMemory is like prepare, but connects the nodes over an in-memory network instead of TCP
// ports, unless other machines need to reach them.
func (a *app) prepareInMemory(cmd *cobra.Command, dir string, o *clusterFlags) (*cluster.Cluster, error) {
	canonical, err := client.CanonicalDir(dir)
	if err != nil {
		return nil, err
	}
	if file, err := layout.ReadCluster(canonical); err != nil || nodenet.Supports(file) { // prepare reports the error
		a.network = nodenet.NewServer(canonical)
	} else {
		o.onDemand = false
	}
	return a.prepare(cmd, dir, o)
}

// withQuietLogs returns a copy of the configuration whose log level defaults to warn. Users of
// `serve` are testing their own application and do not need the nodes' info logs.
func withQuietLogs(file layout.Cluster) *layout.Cluster {
	file.LogLevel = cmp.Or(file.LogLevel, "warn")
	return &file
}

// serveUntilDone prints the endpoints and "Ready.", then blocks until ctx is canceled. In drop-in
// (LocalStack-compatible) mode it runs the ready scripts before "Ready.", and the shutdown scripts
// at the end.
func (a *app) serveUntilDone(ctx context.Context, c *inprocess.Cluster, stages *dropin.Stages) error {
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
		return c.Wait(ctx)
	}
	env := a.initScriptEnv(frontURL, region)
	if stages.Run(ctx, dropin.Ready, env); ctx.Err() == nil {
		if _, terminal := a.terminal(); !terminal && !a.json {
			fmt.Fprintln(a.out, "Ready.") // for `docker logs | grep`, which sees only standard output
		}
		a.note("Ready.")
	}
	err := c.Wait(ctx)
	last, cancel := context.WithTimeout(context.WithoutCancel(ctx), shutdownHookTimeout)
	defer cancel()
	stages.Run(last, dropin.Shutdown, env)
	return err
}

// splitListen parses the HOST:PORT value of --listen. An empty host means all interfaces.
func splitListen(address string) (host string, port int, err error) {
	host, text, err := net.SplitHostPort(address)
	if err == nil {
		port, err = strconv.Atoi(text)
	}
	if err != nil {
		return "", 0, fmt.Errorf("%w: invalid --listen %.80q: must be HOST:PORT, such as %s:%d", cluster.ErrUsage, address, cluster.DefaultHost, cluster.DefaultPort)
	}
	return cmp.Or(host, "0.0.0.0"), port, nil
}
