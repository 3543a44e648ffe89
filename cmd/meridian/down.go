package main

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
