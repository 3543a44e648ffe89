package cli

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/meridian-kms/meridian/cluster/internal/awsenv"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/operate/clusterflags"
	"github.com/meridian-kms/meridian/cluster/operate/controlapi"
	"github.com/meridian-kms/meridian/cluster/operate/datadir"
	"github.com/meridian-kms/meridian/cluster/operate/dropin"
	"github.com/meridian-kms/meridian/cluster/operate/inprocess"
	"github.com/meridian-kms/meridian/internal/shellquote"
	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/region/api/sigv4"
	"github.com/meridian-kms/meridian/region/layout"
)

// shutdownHookTimeout limits the run time of the shutdown scripts in drop-in
// (LocalStack-compatible) mode.
const shutdownHookTimeout = 5 * time.Second

const (
	// ignoreScriptErrorsVar keeps a --full-drop-in server running when an init script fails.
	ignoreScriptErrorsVar = "MERIDIAN_IGNORE_SCRIPT_ERRORS"
	// inImageVar is set by both container images. It makes commands look for the server on the port that
	// --drop-in takes from the environment; elsewhere, a variable such as PORT belongs to another program.
	inImageVar = "MERIDIAN_IN_IMAGE"
)

// initDir holds the init scripts. Tests replace it.
var initDir = dropin.InitDir

// applyEmulatorEnv fills the unset flags of `meridian serve` from the environment variables of other
// emulators, so that Meridian can replace them in an existing setup.
func (a *app) applyEmulatorEnv(cmd *cobra.Command, f *serveFlags) error {
	emulator := a.emulatorSettings(f)
	f.emulator = emulator
	flags := cmd.Flags()
	if err := a.checkEmulatorEnv(cmd, f); err != nil {
		return fmt.Errorf("%w: %w", operate.ErrUsage, err)
	}
	if !flags.Changed("listen") && !flags.Changed("port") {
		f.Gateway.ExtraPort = emulator.ExtraPort
	}
	// Tell the user when a generic variable such as REGION takes effect: it may be meant for another program.
	a.noteUnprefixedVariables(emulator, flags)
	f.DropInAccount = emulator.Account
	f.DropInHost = emulator.Host
	f.SeedRegion = emulator.SeedRegion

	// The clients' default Region must be among those that the server starts.
	needsExtraRegion := emulator.Region != "" && !slices.Contains(operate.DefaultRegions(), emulator.Region)
	if needsExtraRegion && !flags.Changed("regions") {
		f.Regions = append(operate.DefaultRegions(), emulator.Region)
		f.OnDemand = true // as without --regions, other Regions start on first use
	}
	if err := setUnsetFlags(flags, emulator); err != nil {
		return err
	}
	for _, name := range emulator.Ignored {
		a.note("ignoring the environment variable %s: "+
			"it is unsupported or overridden, or its value is unusable (see docs/drop-in.md)", name)
	}
	return nil
}

// checkEmulatorEnv rejects an account or a seed file in the environment that the server cannot use.
func (a *app) checkEmulatorEnv(cmd *cobra.Command, f *serveFlags) error {
	var stored string
	if dir := a.serveDataDir(cmd, f); dir != "" {
		if file, err := layout.ReadCluster(layout.Dir(dir)); err == nil { // the start reports a damaged file
			stored = cmp.Or(file.DropInAccount, sigv4.DevelopmentAccount)
		}
	}
	if err := dropin.CheckAccount(a.env, stored); err != nil || cmd.Flags().Changed("seed-file") {
		return err
	}
	return dropin.CheckSeedFile(a.env)
}

// emulatorSettings reads the other emulators' environment variables.
func (a *app) emulatorSettings(f *serveFlags) dropin.Settings {
	if f.fullDropIn { // --full-drop-in also adopts the defaults of their container images
		return dropin.FullFromEnvironment(a.env)
	}
	return dropin.FromEnvironment(a.env)
}

// setUnsetFlags sets the flags of `meridian serve` that the user did not give to the values from another
// emulator's environment variables.
func setUnsetFlags(flags *pflag.FlagSet, emulator dropin.Settings) error {
	// If the environment gives HOST:PORT and the user gives --port, keep only the host.
	if host, _, err := net.SplitHostPort(emulator.Listen); err == nil && flags.Changed("port") {
		emulator.Listen = cmp.Or(host, "0.0.0.0")
	}
	defaults := []struct{ flag, value string }{
		{"listen", emulator.Listen},
		{"data", emulator.Data},
		{"log-level", emulator.LogLevel},
		{"seed-file", emulator.SeedFile},
	}
	for _, d := range defaults {
		if d.value == "" || flags.Changed(d.flag) {
			continue
		}
		if err := flags.Set(d.flag, d.value); err != nil {
			return err
		}
	}
	return nil
}

// noteUnprefixedVariables names the variables of local-kms that take effect without their KMS_
// prefix. CI jobs often set these for other purposes.
func (a *app) noteUnprefixedVariables(s dropin.Settings, flags *pflag.FlagSet) {
	for _, v := range []struct {
		name, effect string
		flag         string // overrides the variable; may be empty
	}{
		{"ACCOUNT_ID", "seeded keys and callers without a known access key belong to this account", ""},
		{"REGION", "this is the Region of unsigned requests, and of seeded keys that name none", ""},
		{"SEED_PATH", "the keys in this file are created", "seed-file"},
		{"DATA_PATH", "keys are stored under this directory, so they survive a restart and reset is refused", "data"},
	} {
		prefixed := "KMS_" + v.name
		overridden := a.env(prefixed) != "" && !slices.Contains(s.Ignored, prefixed)
		if a.env(v.name) == "" || slices.Contains(s.Ignored, v.name) || overridden || flags.Changed(v.flag) {
			continue
		}
		a.note("obeying the environment variable %s=%q: %s. If it is meant for another program, unset it or set %s",
			v.name, a.env(v.name), v.effect, prefixed)
	}
}

// startDropIn configures the server for --drop-in, and runs the init scripts that precede its start.
func (a *app) startDropIn(ctx context.Context, f *serveFlags) (*dropin.Stages, error) {
	stages := dropin.NewStages(initDir, slog.New(slog.NewTextHandler(a.err, nil)))
	stages.Output = a.err
	var stored *layout.Cluster
	if f.Dir != "" {
		stored, _ = layout.ReadCluster(layout.Dir(f.Dir)) // the start reports a damaged file
	}
	if f.Dir != "" && stored == nil {
		next := f.OnPrepared
		f.OnPrepared = func(ctx context.Context, c *operate.Cluster) error {
			if err := datadir.MarkUnfinished(c.Dir); err != nil || next == nil {
				return err
			}
			return next(ctx, c)
		}
	}
	if f.fullDropIn {
		ignore, err := a.boolVar(ignoreScriptErrorsVar)
		if err != nil {
			return nil, err
		}
		// Scripts run at every start, so after the first they may fail at what they have created, such as an alias.
		isFirstStart := stored == nil || datadir.IsUnfinished(layout.Dir(f.Dir))
		stages.StopOnError = isFirstStart && !ignore
		stages.DelayHealth = true
	}
	if f.Gateway.OtherServices != nil {
		stages.ListForwarded(a.env("SERVICES"))
	}
	f.DropIn = new(true)
	f.Gateway.ExtraRoutes = dropin.Routes(stages, buildVersion(), controlapi.ResetPath)
	f.Gateway.UnsignedRegion = cmp.Or(f.emulator.Region, operate.DefaultRegions()[0])

	// Nothing listens yet, but without an endpoint a script's requests would go to AWS.
	endpoint, err := plannedEndpoint(f.Flags, stored)
	if err != nil {
		return nil, err
	}
	env := a.initScriptEnv(f, endpoint, f.Gateway.UnsignedRegion)
	stages.Run(ctx, dropin.Boot, env)
	stages.Run(ctx, dropin.Start, env)
	return stages, scriptError(stages, f.Dir)
}

// plannedEndpoint returns the URL of a server with these flags. stored is its existing cluster, or nil. The port is 0
// if the server has yet to pick one.
func plannedEndpoint(flags clusterflags.Flags, stored *layout.Cluster) (string, error) {
	if err := flags.LoadAddress(); err != nil {
		return "", err
	}
	host, port := operate.DefaultHost, flags.Port
	if flags.Listen != nil && *flags.Listen != "" && !net.ParseIP(*flags.Listen).IsUnspecified() {
		host = *flags.Listen
	}
	if stored != nil {
		port = cmp.Or(port, stored.Port)
	} else if !flags.AnyPort {
		port = cmp.Or(port, operate.DefaultPort)
	}
	return "http://" + net.JoinHostPort(host, strconv.Itoa(port)), nil
}

// scriptError returns the failure that has stopped the scripts, if any. dir is empty for an in-memory server.
func scriptError(stages *dropin.Stages, dir string) error {
	err := stages.Err()
	if err == nil {
		return nil
	}
	if dir != "" && datadir.IsUnfinished(layout.Dir(dir)) {
		return fmt.Errorf("%w\nThe data in %s is half initialized. Delete that directory to begin again, "+
			"or start once with %s=1 to keep it", err, dir, ignoreScriptErrorsVar)
	}
	return fmt.Errorf("%w\nTo keep running despite a failed script, set %s=1", err, ignoreScriptErrorsVar)
}

// serveDropIn prints the endpoint of a started --drop-in server and blocks until shutdown. Like
// LocalStack, it runs the user's init scripts: those of the ready stage before it prints "Ready.", and
// those of the shutdown stage at the end.
func (a *app) serveDropIn(ctx context.Context, c *inprocess.Cluster, f *serveFlags, stages *dropin.Stages) error {
	config := c.Client().Layout
	endpoint := "http://" + config.Addr(config.Port)
	// f.emulator holds the settings from LocalStack's and local-kms's environment variables. Its Region becomes
	// the default of the user and the scripts if the cluster has it. Its account applies only to a new cluster.
	region := config.Regions[0].Name
	if slices.Contains(config.Names(), f.emulator.Region) {
		region = f.emulator.Region
	}
	stored := cmp.Or(config.DropInAccount, sigv4.DevelopmentAccount)
	if account := f.emulator.Account; account != "" && account != stored {
		a.note("ignoring the account %s from the environment: the data directory was created with another one", account)
	}
	if err := a.printDropInEndpoint(c, endpoint, region); err != nil {
		return err
	}
	env := a.initScriptEnv(f, endpoint, region)
	stages.Run(ctx, dropin.Ready, env)
	if err := scriptError(stages, f.Dir); err != nil {
		return err
	}
	if ctx.Err() == nil {
		if err := datadir.MarkFinished(c.Dir); err != nil {
			return err
		}
		if dropin.MayReplaceLocalKMS(a.env) { // test fixtures wait for this line, and read the port from it
			host := cmp.Or(config.Listen, config.Host)
			a.note("Local KMS started on %s", net.JoinHostPort(host, strconv.Itoa(config.Port)))
		}
		if _, terminal := a.terminal(); !terminal && !a.json {
			fmt.Fprintln(a.out, "Ready.") // for `docker logs | grep`, which sees only standard output
		}
		a.note("Ready.")
	}
	err := f.awaitShutdown(ctx, c) // first reports readiness to the parent process of --detach
	shutdownCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), shutdownHookTimeout)
	defer cancel()
	stages.Run(shutdownCtx, dropin.Shutdown, env)
	return err
}

// printDropInEndpoint tells the user how to reach a server that usually runs in a container. The user's
// shell then cannot see the data directory, and may not have the meridian binary.
func (a *app) printDropInEndpoint(c *inprocess.Cluster, endpoint, region string) error {
	next := "meridian env --endpoint " + shellquote.Join(endpoint)
	if a.env(inImageVar) != "" && !a.json { // the Regions' own ports are rarely published
		a.noteInstantReplication(c.Cluster)
		fmt.Fprintf(a.out, "gateway  %s  (all Regions; on the host, use the published port)\n\n", endpoint)
		fmt.Fprintf(a.out, "next: eval \"$(%s)\"\n", next)
	} else if err := a.printEndpoints(c.Cluster, next); err != nil || a.json {
		return err
	}
	_, err := fmt.Fprintf(a.out, `      or, if meridian is not installed there:
export AWS_ENDPOINT_URL=%[1]s
export AWS_ENDPOINT_URL_KMS=%[1]s
export AWS_REGION=%[2]s AWS_DEFAULT_REGION=%[2]s
export AWS_ACCESS_KEY_ID=%s
export AWS_SECRET_ACCESS_KEY=%s
`, endpoint, region, view.DevAccessKey, view.DevSecretKey)
	return err
}

// imageEndpoint returns the URL of the server in this container.
func (a *app) imageEndpoint() string {
	host, port, err := net.SplitHostPort(dropin.FromEnvironment(a.env).Listen)
	if err != nil {
		port = strconv.Itoa(operate.DefaultPort)
	}
	if host == "" || net.ParseIP(host).IsUnspecified() {
		host = operate.DefaultHost
	}
	return "http://" + net.JoinHostPort(host, port)
}

// initScriptEnv returns the variables that point the AWS clients in init scripts at the cluster.
func (a *app) initScriptEnv(f *serveFlags, endpoint, region string) [][2]string {
	env := append(view.Env(endpoint, region, ""), [2]string{"AWS_ENDPOINT_URL", endpoint})
	env = append(env, awsenv.ForShell(endpoint, a.env).Export...)
	if f.fullDropIn {
		// Scripts for LocalStack choose their Region with AWS_DEFAULT_REGION or `aws configure`, which
		// these variables would override.
		env = slices.DeleteFunc(env, func(v [2]string) bool {
			return v[0] == "AWS_REGION" || (v[0] == "AWS_DEFAULT_REGION" && f.emulator.Region == "")
		})
	}
	if key := a.env("AWS_ACCESS_KEY_ID"); arn.ValidAccount(key) { // selects an account; other keys might be real ones
		env = append(env, [2]string{"AWS_ACCESS_KEY_ID", key})
	}
	return env
}

// checkDropInHealth returns an error unless the LocalStack-compatible server at the listen address
// has run its init scripts. It is the container image's health check.
func checkDropInHealth(ctx context.Context, flags *clusterflags.Flags) error {
	endpoint, err := plannedEndpoint(*flags, nil)
	if err != nil {
		return err
	}
	readyURL := endpoint + "/_localstack/init/ready"
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, readyURL, nil)
	if err != nil {
		return err
	}
	resp, err := new(http.Transport).RoundTrip(req) // without a proxy
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	var status struct{ Completed bool }
	if err := json.NewDecoder(resp.Body).Decode(&status); err != nil || !status.Completed {
		return fmt.Errorf("the server at %s has not run its init scripts", req.Host)
	}
	return nil
}
