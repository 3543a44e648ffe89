package cli

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster/client"
	"github.com/meridian-kms/meridian/cluster/console"
)

func (a *app) console() *cobra.Command {
	return &cobra.Command{
		Use:   "console",
		Short: "Print the URL of the web console",
		Long: `Prints the URL of the web console, which shows the cluster's events and pending replication and
can inject and heal faults.

If the cluster has an identity file or is exposed to other machines, the URL includes an access
code that is valid for up to 12 hours. Keep it secret: it grants full administrative access.`,
		Example: `  meridian console`,
		Args:    exactly(0),
		RunE: with(a.client, func(_ context.Context, c *client.Client, _ []string) error {
			result := struct {
				Address string `json:"address"`
			}{"http://" + c.File.Addr(c.File.Port) + "/_meridian/"}
			if !console.AllowsAnonymous(c) {
				code, err := console.Code(c.Dir)
				if err != nil {
					return err
				}
				result.Address += "#code=" + code
			}
			return a.showLine(result, result.Address+"\n")
		}),
	}
}
