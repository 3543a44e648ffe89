package cli

import (
	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster"
	"github.com/meridian-kms/meridian/cluster/process"
	"github.com/meridian-kms/meridian/cluster/view"
	"github.com/meridian-kms/meridian/region/layout"
)

func (a *app) down() *cobra.Command {
	var purge bool
	cmd := &cobra.Command{
		Use:   "down",
		Short: "Stop the cluster",
		Long: `Stops every process of the cluster. The data is kept unless you add --purge.

If the default data directory holds no cluster and --data is not given, stops the ` + "`meridian serve`" + ` that
` + "`meridian status`" + ` would show, provided that it was started from this directory or that a variable such
as AWS_ENDPOINT_URL_KMS names it. An in-memory server's keys are then gone. --purge deletes only --data.`,
		Example: `  meridian down
  meridian down --purge`,
		Args: exactly(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			// serverDir differs from --data only if the default directory holds no cluster and a local
			// server responds. selected is false if that server was merely found on the default port.
			serverDir, selected := a.findDataDir()
			stopDir := a.data
			if !cmd.Flags().Changed("data") && isOwnServer(serverDir, selected) {
				stopDir = serverDir
			}
			ran, err := cluster.Down(cmd.Context(), stopDir, a.note)
			if err == nil && purge {
				err = cluster.Purge(a.data)
			}
			if err != nil {
				return err
			}
			switch {
			case stopDir != a.data:
				a.note("stopped the server in %s", stopDir)
			case purge:
				a.note("deleted %s", a.data)
			case !ran:
				a.note("the cluster was not running")
			}
			if serverDir != stopDir {
				a.note("another cluster is running in %s: stop it with `meridian down --data %s`",
					serverDir, view.Quoted(serverDir))
			}
			return a.show(map[string]bool{"ran": ran, "purged": purge}, "")
		},
	}
	cmd.Flags().BoolVar(&purge, "purge", false, "also delete the cluster's data")
	return cmd
}

// isOwnServer reports whether dir belongs to a `meridian serve` that the user selected, or started from
// the current directory. A clean-up step must not stop another project's server on the default port.
func isOwnServer(dir string, selected bool) bool {
	supervisor := process.Supervisor(layout.Dir(dir))
	server, _ := supervisor.Find()
	return server.Shared && (selected || supervisor.StartedIn("."))
}
