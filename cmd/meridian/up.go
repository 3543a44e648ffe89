package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster"
	"github.com/meridian-kms/meridian/cluster/process"
	"github.com/meridian-kms/meridian/cluster/seed"
	"github.com/meridian-kms/meridian/cluster/view"
)

func (a *app) up() *cobra.Command {
	var o clusterFlags
	var detach bool
	var timeout time.Duration
	var listen string
	cmd := &cobra.Command{
		Use:   "up",
		Short: "Start a cluster and wait until every Region answers",
		Long: `Starts the cluster in the folder --data, and makes it first if the folder does not exist.

Without --detach the command stays, shows what changes, and stops everything at Ctrl-C. With --detach it returns when all is ready. If
the cluster runs already, only missing nodes are started. Whatever cannot start keeps nothing else down: the command says what is missing and
what to do. Exit codes: 0, told to end, or all is ready; 1, a Region cannot work (--detach), or nothing could be started; 2, a wrong flag, so
that another try is of no use; 3, not ready in time (--detach). While the cluster is down, --regions may add Regions; the other choices of the
first start stay.

--seed-file makes keys with the ids, material, aliases, policies, tags and replicas that a YAML file gives; local-kms's files work too.
With --host a node runs on a machine of its own: see join. The cluster is ready when all have come.

--attestation-roots names the certificates that attestation documents must lead to. --identity says who may call; without it only the
access key ` + "`test`" + ` and 12-digit account numbers work. ` + "`meridian identity`" + ` changes it later.`,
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
			if cmd.Flags().Changed("listen") {
				if _, _, err := net.SplitHostPort(listen); err == nil {
					return fmt.Errorf("%w: --listen %s: the port is that of --port", cluster.ErrUsage, listen)
				}
				o.Listen = &listen
			}
			c, err := a.prepare(cmd, a.data, &o)
			if err != nil {
				return err
			}
			if !detach {
				if err := c.ClaimSupervision(); err == nil {
					return a.upForeground(cmd.Context(), c, timeout, o.keys)
				} else if !errors.Is(err, cluster.ErrSupervised) {
					return err
				}
			}
			return a.upDetached(cmd.Context(), c, timeout, o.keys)
		},
	}
	o.register(cmd)
	f := cmd.Flags()
	f.StringVar(&listen, "listen", "", "address where the front door answers callers, such as 0.0.0.0; nodes on other machines answer theirs then, too (default "+cluster.DefaultHost+")")
	f.StringVar(&o.ListenPeers, "listen-peers", "", "name or address of this machine by which nodes on other machines reach it: see invite and join (default "+cluster.DefaultHost+")")
	f.StringToStringVar(&o.Hosts, "host", nil, "a node that runs on a machine of its own, and where others reach that, as us-east-1/2=b.example.com; may be repeated; for a new Region")
	f.IntVar(&o.Nodes, "nodes", 0, fmt.Sprintf("nodes in each Region (default %d)", cluster.DefaultNodes))
	f.IntVar(&o.Port, "port", 0, fmt.Sprintf("port of the front door; the others lie above it (default %d)", cluster.DefaultPort))
	a.addIgnoredFlag(cmd, "transport", "string", "Regions talk over NATS")
	f.BoolVar(&detach, "detach", false, "leave a supervisor behind and return when all is ready")
	f.DurationVar(&timeout, "timeout", time.Minute, "how long to wait until all is ready; without --detach the command then says what is missing, and goes on")
	return cmd
}

// upDetached starts the cluster under a background supervisor and waits until it is ready. On
// failure it leaves the processes running for inspection.
func (a *app) upDetached(ctx context.Context, c *cluster.Cluster, timeout time.Duration, keys *seed.File) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	err := c.Detach(ctx)
	if err == nil {
		err = a.finishStartup(ctx, c, keys)
	}
	if err != nil {
		if n := process.Living(c.Dir); n > 0 {
			a.note("%d process(es) of the cluster still run; `meridian down` ends them", n)
		}
		return err
	}
	return a.printEndpoints(c, a.commandPrefix()+" env")
}

// upForeground supervises the cluster in this process until ctx is canceled. The caller must have
// called ClaimSupervision. A cluster that is only partly up, or not ready within timeout, keeps
// running; any other startup error stops it.
func (a *app) upForeground(ctx context.Context, c *cluster.Cluster, timeout time.Duration, keys *seed.File) error {
	a.data = string(c.Dir) // an absolute path keeps printed commands valid in any directory
	screen := a.screen()
	if screen != nil {
		a.err = screen
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	supervised := make(chan error, 1)
	own := *c // copy, because finishStartup modifies c.File concurrently
	go func() {
		supervised <- own.Supervise(ctx)
		cancel()
	}()
	started := make(chan error, 1)
	go func() { started <- a.finishStartup(ctx, c, keys) }()
	var err error
	select {
	case err = <-started:
	case <-time.After(timeout):
		a.note("not all is ready after %v; what runs goes on", timeout)
		go func() {
			if err := <-started; ctx.Err() == nil {
				a.note("%v", cmp.Or(err, errAllReady))
			}
		}()
	}
	if errors.Is(err, cluster.ErrIncomplete) {
		a.note("%v", err)
		err = nil
	}
	if err == nil {
		err = a.printEndpoints(c, a.commandPrefix()+" env")
	}
	if err == nil {
		err = a.followStatus(ctx, c, screen)
	}
	canceled := ctx.Err() != nil
	cancel()
	if superviseErr := <-supervised; superviseErr != nil || canceled {
		return superviseErr // the supervisor's error is the root cause of any other
	}
	return err
}

// errAllReady is the message printed when the cluster becomes ready after --timeout.
var errAllReady = errors.New("all is ready now")

// finishStartup waits until the cluster is ready and any requested recording has started, then
// creates the seed file's keys.
func (a *app) finishStartup(ctx context.Context, c *cluster.Cluster, keys *seed.File) error {
	if err := c.AwaitReady(ctx); err != nil {
		return err
	}
	if err := a.noteRecording(ctx, c); err != nil {
		return err
	}
	return a.seed(ctx, c, keys)
}

// followStatus displays the cluster's status until ctx is canceled: full-screen if screen is not
// nil, otherwise as one line per change.
func (a *app) followStatus(ctx context.Context, c *cluster.Cluster, screen *screen) error {
	const hint = "Ctrl-C takes everything down"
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
