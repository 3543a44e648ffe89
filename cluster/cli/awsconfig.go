package cli

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/operate"
)

func (a *app) awsConfig() *cobra.Command {
	return a.declare(traits{readOnly: true, configuresClients: true}, &cobra.Command{
		Use:   "aws-config",
		Short: "Print an AWS profile for each Region, for ~/.aws/config",
		Example: `  meridian aws-config > meridian.config
  AWS_CONFIG_FILE=meridian.config aws --profile kms-us-east-1 kms list-keys`,
		Args: exactly(0),
		RunE: with(a.open, func(_ context.Context, c *operate.Cluster, _ []string) error {
			a.warnIfDevKeyRejected(c)
			return a.show(map[string]string{"config": view.AWSConfig(c.File)}, view.AWSConfig(c.File))
		}),
	})
}
