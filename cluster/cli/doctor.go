package cli

import (
	"errors"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster"
	"github.com/meridian-kms/meridian/cluster/view"
)

func (a *app) doctor() *cobra.Command {
	return &cobra.Command{
		Use:   "doctor",
		Short: "Diagnose common problems",
		Long: `Checks the data directory, ports, processes, active faults, environment variables, clock, and
the tools that the examples use. Exits with code 1 if it finds a serious problem.`,
		Example: `  meridian doctor
  meridian doctor -o json | jq '.[] | select(.grade != "ok")'`,
		Args: exactly(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			findings := cluster.Diagnose(cmd.Context(), a.dataDir(), a.env)
			err := a.show(findings, view.Table(func(row func(string, ...any)) {
				for _, f := range findings {
					row("%s\t%s\t%s", f.Grade, f.About, a.expandCommands(f.Says))
				}
			}))
			for _, f := range findings {
				if f.Grade == cluster.Bad {
					err = errors.Join(err, errReported)
				}
			}
			return err
		},
	}
}
