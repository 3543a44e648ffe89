package main

import (
	"context"
	"errors"
	"fmt"
	"net/url"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster"
	"github.com/meridian-kms/meridian/cluster/frontdoor"
	"github.com/meridian-kms/meridian/cluster/process"
	"github.com/meridian-kms/meridian/cluster/view"
)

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
