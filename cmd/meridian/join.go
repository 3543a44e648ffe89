package main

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
		Short: "Run a node here of a cluster on another machine",
		Long: `Gets one node of a cluster on another machine, and runs it until it is told to end. The folder --data holds the Region's key ring: only its
owner can read it.

With a token that ` + "`meridian invite`" + ` printed, the folder must be empty or not exist. ` + "`meridian node --name NODE`" + ` runs the node again later.

With a token that ` + "`meridian token`" + ` printed, in the variable ` + cluster.TokenVariable + `, the same command is for every start: it waits for the cluster, takes the
node that ` + "`up --host`" + ` has for this machine, and runs it again the next time. If the folder was lost, a new member takes the place of the old one.
If the cluster has no node for this machine, the Region gets one more.

Commands about the cluster work on the machine that has its folder.`,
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
				return fmt.Errorf("%w: give a token of `meridian invite`, or %s with one of `meridian token`", cluster.ErrUsage, cluster.TokenVariable)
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
				return fmt.Errorf("%w: --region is needed with the token of %s", cluster.ErrUsage, cluster.TokenVariable)
			} else {
				d, name, err = cluster.JoinPatiently(cmd.Context(), a.data, token, req, a.note)
			}
			if err != nil {
				return err
			}
			a.note("this is node %s, in %s", name, d)
			return process.Node(d, name).Become(p)
		},
	}
	cmd.Flags().StringVar(&req.Region, "region", "", "Region of the node; a token of invite says that by itself")
	cmd.Flags().StringVar(&req.Host, "address", "", "name or address by which the other machines reach this one (default: the address that it comes from)")
	return cmd
}
