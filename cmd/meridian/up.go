package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"time"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster"
	"github.com/meridian-kms/meridian/cluster/frontdoor"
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

// printEndpoints prints the cluster's URLs and suggests env, the command that configures a shell to
// use them.
func (a *app) printEndpoints(c *cluster.Cluster, env string) error {
	type endpoint struct {
		Region   string `json:"region"`
		Endpoint string `json:"endpoint"`
	}
	frontURL := "http://" + c.File.Addr(c.File.Port)
	var regions []endpoint
	for _, r := range c.File.Regions {
		regions = append(regions, endpoint{r.Name, "http://" + c.File.Addr(r.Port)})
	}
	return a.show(struct {
		ClusterID string     `json:"clusterId"`
		Folder    string     `json:"folder"`
		Endpoint  string     `json:"endpoint"`
		Regions   []endpoint `json:"regions"`
	}{c.File.ID, string(c.Dir), frontURL, regions}, view.Table(func(row func(string, ...any)) {
		row("front door\t%s\t(every Region, told apart by the signature)", frontURL)
		for _, r := range regions {
			row("%s\t%s", r.Region, r.Endpoint)
		}
	})+"\nnext: eval \"$("+env+")\"\n")
}

func (a *app) down() *cobra.Command {
	var purge bool
	cmd := &cobra.Command{
		Use:   "down",
		Short: "Stop the cluster",
		Long:  "Stops every process of the cluster. The data stays, unless you add --purge.",
		Example: `  meridian down
  meridian down --purge`,
		Args: exactly(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			ran, err := cluster.Down(cmd.Context(), a.data, a.note)
			if err == nil && purge {
				err = cluster.Purge(a.data)
			}
			if err != nil {
				return err
			}
			switch {
			case purge:
				a.note("%s is gone", a.data)
			case !ran:
				a.note("nothing ran")
				if other := a.dataDir(); other != a.data {
					a.note("a cluster runs in %s: `meridian down --data %s` ends it", other, view.Quoted(other))
				}
			}
			return a.show(map[string]bool{"ran": ran, "purged": purge}, "")
		},
	}
	cmd.Flags().BoolVar(&purge, "purge", false, "remove the data too")
	return cmd
}

// noteDevelopmentKeys warns if the cluster rejects the development access key that `env` and
// `aws-config` print.
func (a *app) noteDevelopmentKeys(c *cluster.Cluster) {
	switch keys, err := c.Client().DevelopmentKeys(); {
	case err != nil:
		a.note("%v", err)
	case !keys.Work:
		a.note("the access key %s does not work: %s. Put another access key in the place of it", view.DevAccessKey, keys.Why)
	}
}

func (a *app) envCommand() *cobra.Command {
	secure, endpoint := false, ""
	cmd := &cobra.Command{
		Use:   "env",
		Short: "Print the variables that point AWS clients at the cluster",
		Long: `Prints the variables that point AWS clients at the cluster.

The front door answers HTTP and HTTPS at the same address. With --tls clients come by HTTPS, and the variables name the certificate by
which they know the cluster. They then trust no other: unset AWS_CA_BUNDLE before you call AWS from the same shell.

--endpoint asks a cluster whose folder is not here: one in a container, of another user, or on another machine.`,
		Example: `  eval "$(meridian env)"
  eval "$(meridian env --tls)"
  eval "$(meridian env --endpoint http://127.0.0.1:4566)"`,
		Args: exactly(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			found, err := a.clientEnv(cmd.Context(), endpoint, secure)
			if err != nil {
				return err
			}
			vars := make(map[string]string)
			for _, v := range found {
				vars[v[0]] = v[1]
			}
			return a.showScript(vars, view.Exports(found))
		},
	}
	cmd.Flags().StringVar(&endpoint, "endpoint", "", "URL of the cluster's front door (default: that of the cluster in --data)")
	cmd.Flags().BoolVar(&secure, "tls", false, "have clients come by HTTPS")
	return cmd
}

// clientEnv returns the environment variables that point AWS clients at a cluster. If endpoint is
// empty, it uses the cluster in --data, falling back to the default local endpoint.
func (a *app) clientEnv(ctx context.Context, endpoint string, secure bool) ([][2]string, error) {
	if endpoint != "" {
		if secure {
			return nil, fmt.Errorf("%w: --tls needs the certificate in the cluster's folder, and --endpoint is for clusters without one here", cluster.ErrUsage)
		}
		return clientEnvAt(ctx, endpoint)
	}
	c, err := a.open()
	if err != nil {
		if frontURL, local := a.defaultEndpoint(); local && !secure && a.data == process.DefaultFolder {
			if found, err := clientEnvAt(ctx, frontURL); err == nil {
				return found, nil
			}
		}
		return nil, err
	}
	a.noteDevelopmentKeys(c)
	frontURL, bundle := "http://"+c.File.Addr(c.File.Port), ""
	if secure {
		if len(c.File.Authority) == 0 {
			return nil, errors.New("an earlier version made this cluster, and it has no certificate yet: `meridian down` and `meridian up` once")
		}
		frontURL, bundle = "https://"+c.File.Addr(c.File.Port), c.Dir.AuthorityBundle()
	}
	return view.Env(frontURL, c.File.Regions[0].Name, bundle), nil
}

func clientEnvAt(ctx context.Context, endpoint string) ([][2]string, error) {
	at, err := url.Parse(endpoint)
	if err != nil || at.Scheme != "http" && at.Scheme != "https" || at.Host == "" {
		return nil, fmt.Errorf("%w: --endpoint %.80q is no URL such as http://%s:%d", cluster.ErrUsage, endpoint, cluster.DefaultHost, cluster.DefaultPort)
	}
	frontURL := at.Scheme + "://" + at.Host
	o, err := frontdoor.AskAt(ctx, frontURL)
	if err == nil && len(o.Regions) == 0 {
		err = errors.New("something else answers there")
	}
	if err != nil {
		return nil, fmt.Errorf("no cluster at %s: %w", frontURL, err)
	}
	return view.Env(frontURL, o.Regions[0].Region, ""), nil
}

func (a *app) awsConfig() *cobra.Command {
	return &cobra.Command{
		Use:   "aws-config",
		Short: "Print a profile for each Region, for ~/.aws/config",
		Example: `  meridian aws-config >> ~/.aws/config
  aws --profile kms-us-east-1 kms list-keys`,
		Args: exactly(0),
		RunE: with(a.open, func(_ context.Context, c *cluster.Cluster, _ []string) error {
			a.noteDevelopmentKeys(c)
			return a.show(map[string]string{"config": view.AWSConfig(c.File)}, view.AWSConfig(c.File))
		}),
	}
}

func (a *app) doctor() *cobra.Command {
	return &cobra.Command{
		Use:   "doctor",
		Short: "Look for common problems",
		Long:  "Checks the folder, the ports, the processes, the faults in force, the environment, the clock, and the programs that the examples use. Exit code 1: something cannot work.",
		Example: `  meridian doctor
  meridian doctor -o json | jq '.[] | select(.grade != "ok")'`,
		Args: exactly(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			findings := cluster.Diagnose(cmd.Context(), a.dataDir(), a.env)
			err := a.show(findings, view.Table(func(row func(string, ...any)) {
				for _, f := range findings {
					row("%s\t%s\t%s", f.Grade, f.About, a.expandCommands(f.Says))
				}
			}))
			for _, f := range findings {
				if f.Grade == cluster.Bad {
					err = errors.Join(err, errReported)
				}
			}
			return err
		},
	}
}

func (a *app) versionCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "version",
		Short: "Print the version of this program",
		Example: `  meridian version
  meridian version -o json | jq -r .version`,
		Args: exactly(0),
		RunE: func(*cobra.Command, []string) error {
			return a.show(map[string]string{"version": buildVersion()}, fmt.Sprintln("meridian", buildVersion()))
		},
	}
}
