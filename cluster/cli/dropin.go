package cli

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster"
	"github.com/meridian-kms/meridian/cluster/dropin"
	"github.com/meridian-kms/meridian/cluster/seed"
	"github.com/meridian-kms/meridian/cluster/view"
	"github.com/meridian-kms/meridian/keyengine/arn"
)

// shutdownHookTimeout limits the run time of the shutdown scripts in drop-in
// (LocalStack-compatible) mode.
const shutdownHookTimeout = 5 * time.Second

// applyEmulatorEnv fills unset flags from the environment variables of LocalStack and local-kms.
func (a *app) applyEmulatorEnv(cmd *cobra.Command, o *clusterFlags) error {
	s := dropin.FromEnvironment(a.env)
	o.DropInAccount, o.DropInHost, o.seedRegion = s.Account, s.Host, s.SeedRegion
	var regions string
	if s.Region != "" && !slices.Contains(cluster.DefaultRegions(), s.Region) {
		regions = strings.Join(append(cluster.DefaultRegions(), s.Region), ",")
	}
	for _, f := range [][2]string{{"listen", s.Listen}, {"data", s.Data}, {"log-level", s.LogLevel}, {"seed-file", s.SeedFile}, {"regions", regions}} {
		if f[1] == "" || cmd.Flags().Changed(f[0]) {
			continue
		}
		if err := cmd.Flags().Set(f[0], f[1]); err != nil {
			return err
		}
	}
	for _, name := range s.Ignored {
		a.note("ignoring the environment variable %s: it is unsupported or its value is unusable (see docs/migrating.md)", name)
	}
	return nil
}

// setSeedRegion assigns region to the seed file keys that specify none, if the cluster has that
// Region.
func setSeedRegion(keys *seed.File, region string, regions []string) {
	for i := range keys.Keys {
		if k := &keys.Keys[i]; k.Region == "" && slices.Contains(regions, region) {
			k.Region = region
		}
	}
}

// setSeedAccount moves the keys of the default account to account, unless it is empty.
func setSeedAccount(keys *seed.File, account string) {
	for i := range keys.Keys {
		if k := &keys.Keys[i]; k.Account == seed.DefaultAccount && account != "" {
			k.Account = account
		}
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
func checkDropInHealth(ctx context.Context, listen string) error {
	host, port, err := splitListen(listen)
	if err != nil {
		return err
	}
	if net.ParseIP(host).IsUnspecified() {
		host = cluster.DefaultHost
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
