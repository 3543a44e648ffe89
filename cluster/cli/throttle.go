package cli

import (
	"context"
	"fmt"
	"net/http"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster/internal/view/waitcause"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/operate/clusterflags"
	"github.com/meridian-kms/meridian/cluster/operate/controlapi"
)

func (a *app) throttle() *cobra.Command {
	t := traits{setting: true, acceptsEndpoint: true, wait: waitInCluster(waitcause.Response)}
	return a.declare(t, &cobra.Command{
		Use:   "throttle [aws|off|FILE]",
		Short: "Show or set the request quotas",
		Long: `Sets the request quotas of a running cluster, as --throttle does at start. A request beyond its
quota gets ThrottlingException. Without an argument, shows the quotas.`,
		Example: `  meridian throttle aws
  meridian throttle quotas.yaml
  meridian throttle off`,
		Args: argsBetween(0, 1),
		RunE: a.withControlPlane(func(ctx context.Context, api *controlapi.Client, args []string) error {
			if len(args) == 1 {
				if err := setThrottle(ctx, api, args[0]); err != nil {
					return err
				}
			}
			var active controlapi.Throttle
			if err := api.Do(ctx, http.MethodGet, "/throttle", nil, &active); err != nil {
				return err
			}
			return a.show(active, active.String()+"\n")
		}),
	})
}

func setThrottle(ctx context.Context, api *controlapi.Client, value string) error {
	if value == "" {
		return fmt.Errorf("%w: the quotas must be aws, off or a file", operate.ErrUsage)
	}
	text, err := clusterflags.ReadThrottle(value)
	if err != nil {
		return err
	}
	quotas, err := controlapi.ParseThrottle(text)
	if err != nil {
		return err
	}
	return api.Do(ctx, http.MethodPut, "/throttle", quotas, nil)
}
