package cli

import (
	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster"
	"github.com/meridian-kms/meridian/cluster/view"
)

func (a *app) down() *cobra.Command {
	var purge bool
	cmd := &cobra.Command{
		Use:   "down",
		Short: "Stop the cluster",
		Long:  "Stops every process of the cluster. The data is kept unless you add --purge.",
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
				a.note("deleted %s", a.data)
			case !ran:
				a.note("the cluster was not running")
				if other := a.dataDir(); other != a.data {
					a.note("another cluster is running in %s: stop it with `meridian down --data %s`", other, view.Quoted(other))
				}
			}
			return a.show(map[string]bool{"ran": ran, "purged": purge}, "")
		},
	}
	cmd.Flags().BoolVar(&purge, "purge", false, "also delete the cluster's data")
	return cmd
}
