package cli

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster"
	"github.com/meridian-kms/meridian/cluster/process"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/trust"
)

func (a *app) join() *cobra.Command {
	var req cluster.JoinRequest
	cmd := &cobra.Command{
		Use:   "join [TOKEN]",
		Short: "Join a cluster on another machine and run one of its nodes",
		Long: `Joins a cluster on another machine and runs one node in the foreground until interrupted. The
--data directory holds the Region's key ring and is readable only by its owner.

With a one-time token from ` + "`meridian invite`" + `, the directory must be empty or not exist. Restart
the node later with ` + "`meridian node --name NODE`" + `.

With a reusable token from ` + "`meridian token`" + `, set in ` + cluster.TokenVariable + `, use the same command
for every start. It waits for the cluster and runs the node that ` + "`up --host`" + ` assigned to this
machine, or adds a node to the Region if none was assigned. If the data directory was lost, a
new node replaces the old one.

Run administrative commands on the machine that has the cluster's data directory.`,
		Example: `  meridian join m2Zm9v...
  ` + cluster.TokenVariable + `=m2Zm9v... meridian join --region us-east-1 --address b.example.com`,
		Args: between(0, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			p, err := process.ThisProgram()
			if err != nil {
				return err
			}
			text := append(args, a.env(cluster.TokenVariable))[0]
			if text == "" {
				return fmt.Errorf("%w: missing token: pass one from `meridian invite`, or set %s to one from `meridian token`", cluster.ErrUsage, cluster.TokenVariable)
			}
			token, err := trust.ParseToken(text)
			if err != nil {
				return fmt.Errorf("%w: %w", cluster.ErrUsage, err)
			}
			if req.Host != "" {
				if err := cluster.CheckHost(req.Host); err != nil {
					return fmt.Errorf("%w: --address: %w", cluster.ErrUsage, err)
				}
			}
			var d layout.Dir
			var name string
			if len(args) > 0 {
				d, name, err = cluster.Join(cmd.Context(), a.data, token, req)
			} else if req.Region == "" {
				return fmt.Errorf("%w: --region is required when the token comes from %s", cluster.ErrUsage, cluster.TokenVariable)
			} else {
				d, name, err = cluster.JoinWithRetry(cmd.Context(), a.data, token, req, a.note)
			}
			if err != nil {
				return err
			}
			a.note("running as node %s with data in %s", name, d)
			return process.Node(d, name).Exec(p)
		},
	}
	cmd.Flags().StringVar(&req.Region, "region", "", "Region of the node; not needed with a token from invite")
	cmd.Flags().StringVar(&req.Host, "address", "", "host name or IP address at which other machines reach this one (default: the source address of the join request)")
	return cmd
}
