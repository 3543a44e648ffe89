package cli

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster/internal/awsenv"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/operate"
)

func (a *app) envCommand() *cobra.Command {
	var secure bool
	cmd := a.declare(traits{readOnly: true, acceptsEndpoint: true, configuresClients: true}, &cobra.Command{
		Use:   "env",
		Short: "Print environment variables that point AWS clients at the cluster",
		Long: `Prints shell commands that set the environment variables for AWS clients to use the cluster.
They also override the settings of this shell and of the default profile that would keep clients
away, such as FIPS endpoints, and add the cluster to NO_PROXY if a proxy is set.

Requests to other AWS services go to the cluster too, unless the shell has its own AWS_ENDPOINT_URL
or a variable such as AWS_ENDPOINT_URL_S3.

The cluster serves HTTP and HTTPS on the same port. With --tls, clients use HTTPS and trust only
the cluster's CA certificate, so unset AWS_CA_BUNDLE before calling AWS from the same shell.

Use --endpoint if the cluster's data directory is not accessible, as when it runs in a
container, as another user or on another machine.`,
		Example: `  eval "$(meridian env)"
  eval "$(meridian env --tls)"
  eval "$(meridian env --endpoint http://127.0.0.1:4566)"`,
		Args: exactly(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			found, err := a.clientEnv(cmd.Context(), secure)
			if err != nil {
				return err
			}
			vars := make(map[string]string)
			for _, v := range found {
				vars[v[0]] = v[1]
			}
			changes := awsenv.ForShell(vars["AWS_ENDPOINT_URL_KMS"], a.env)
			changes.Export = append(changes.Export, awsenv.OtherServices(vars["AWS_ENDPOINT_URL_KMS"], a.env)...)
			for _, v := range changes.Export {
				vars[v[0]] = v[1]
			}
			return a.showScript(vars, view.Exports(found)+changeScript(changes))
		},
	})
	cmd.Flags().BoolVar(&secure, "tls", false, "configure clients to use HTTPS")
	return cmd
}

// changeScript renders changes as shell commands.
func changeScript(changes awsenv.Changes) string {
	var b strings.Builder
	for _, name := range changes.Unset {
		fmt.Fprintf(&b, "unset %s\n", name)
	}
	for _, v := range changes.Export {
		fmt.Fprintf(&b, "export %s=%s\n", v[0], view.Quoted(v[1]))
	}
	return b.String()
}

// clientEnv returns the environment variables, as name and value, that point AWS clients at the selected
// cluster. With secure they use HTTPS, which needs the CA certificate in the cluster's data directory.
func (a *app) clientEnv(ctx context.Context, secure bool) ([][2]string, error) {
	if secure && a.endpoint != "" {
		return nil, fmt.Errorf("%w: --tls needs the certificate in the cluster's data directory and cannot be used "+
			"with --endpoint", operate.ErrUsage)
	}
	t, err := a.findTarget(ctx)
	if err != nil {
		return nil, err
	}
	// The cluster may be reachable only over HTTP, without access to its data directory. With secure, a.open
	// reports that case as an error.
	if t.remote != nil && !secure {
		return view.Env(t.remote.URL, t.overview.Regions[0].Region, ""), nil
	}
	c, err := a.open()
	if err != nil {
		return nil, err
	}
	a.warnIfDevKeyRejected(c) // the variables include the built-in development access key
	gatewayURL, caBundle := "http://"+c.File.Addr(c.File.Port), ""
	if secure {
		gatewayURL, caBundle = "https://"+c.File.Addr(c.File.Port), c.Dir.AuthorityBundle()
	}
	return view.Env(gatewayURL, c.File.Regions[0].Name, caBundle), nil
}

// warnIfDevKeyRejected warns if the cluster rejects the development access key that `env` and
// `aws-config` print.
func (a *app) warnIfDevKeyRejected(c *operate.Cluster) {
	keys, err := c.Client().DevelopmentKeys()
	switch {
	case err != nil:
		a.note("%v", err)
	case !keys.Enabled:
		a.note("the cluster rejects the access key %s: %s. Replace it with a valid access key",
			view.DevAccessKey, keys.Reason)
	}
}
