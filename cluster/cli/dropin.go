package cli

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/meridian-kms/meridian/cluster"
	"github.com/meridian-kms/meridian/cluster/dropin"
	"github.com/meridian-kms/meridian/cluster/internal/clusterflags"
	"github.com/meridian-kms/meridian/cluster/view"
	"github.com/meridian-kms/meridian/keyengine/arn"
)

// shutdownHookTimeout limits the run time of the shutdown scripts in drop-in
// (LocalStack-compatible) mode.
const shutdownHookTimeout = 5 * time.Second

// applyEmulatorEnv fills unset flags from the environment variables of LocalStack and local-kms.
func (a *app) applyEmulatorEnv(cmd *cobra.Command, o *serveFlags) error {
	s := dropin.FromEnvironment(a.env)
	flags := cmd.Flags()
	a.noteUnprefixedVariables(s, flags)
	o.DropInAccount = s.Account
	o.DropInHost = s.Host
	o.SeedRegion = s.SeedRegion
	if !flags.Changed("regions") && s.Region != "" && !slices.Contains(cluster.DefaultRegions(), s.Region) {
		o.Regions = append(cluster.DefaultRegions(), s.Region)
		o.OnDemand = true
	}
	if host, _, err := net.SplitHostPort(s.Listen); err == nil && flags.Changed("port") {
		s.Listen = cmp.Or(host, "0.0.0.0")
	}
	for _, f := range [][2]string{{"listen", s.Listen}, {"data", s.Data}, {"log-level", s.LogLevel}, {"seed-file", s.SeedFile}} {
		if f[1] == "" || flags.Changed(f[0]) {
			continue
		}
		if err := flags.Set(f[0], f[1]); err != nil {
			return err
		}
	}
	for _, name := range s.Ignored {
		a.note("ignoring the environment variable %s: it is unsupported or its value is unusable (see docs/migrating.md)", name)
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

// initScriptEnv returns the variables that point the AWS clients in init scripts at the cluster.
func (a *app) initScriptEnv(endpoint, region string) [][2]string {
	env := append(view.Env(endpoint, region, ""), [2]string{"AWS_ENDPOINT_URL", endpoint})
	if key := a.env("AWS_ACCESS_KEY_ID"); arn.ValidAccount(key) { // selects an account; other keys might be real ones
		env = append(env, [2]string{"AWS_ACCESS_KEY_ID", key})
	}
	return env
}

// checkDropInHealth returns an error unless the LocalStack-compatible server at the listen address
// has run its init scripts. It is the container image's health check.
func checkDropInHealth(ctx context.Context, o *clusterflags.Flags) error {
	if err := o.LoadAddress(); err != nil {
		return err
	}
	host, port := cluster.DefaultHost, cmp.Or(o.Port, cluster.DefaultPort)
	if o.Listen != nil && *o.Listen != "" && !net.ParseIP(*o.Listen).IsUnspecified() {
		host = *o.Listen
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+net.JoinHostPort(host, strconv.Itoa(port))+"/_localstack/init/ready", nil)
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
