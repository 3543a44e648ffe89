package main

import (
	"context"
	"fmt"
	"net"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster"
	"github.com/meridian-kms/meridian/cluster/process"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/trust"
)

func (a *app) invite() *cobra.Command {
	var readReplica bool
	var within time.Duration
	cmd := &cobra.Command{
		Use:   "invite REGION|NODE",
		Short: "Add a node that runs on another machine",
		Long: `Prints a command with a token, and waits. Run that command on another machine to add a node of the Region there. When the
		node is ready, its name and id are printed, as by add.

The token works once, and only while this command waits. Keep it secret until then: anyone who has it can read the Region's keys. The
other machine must reach this one at the address of ` + "`up --listen-peers`" + `, and this one must reach the node's ports there.

The node runs in a folder of its own on its machine. ` + "`meridian remove`" + ` takes it out of the cluster.`,
		Example: `  meridian invite us-east-1
  meridian invite us-east-1/4 --read-replica --for 10m`,
		Args:              exactly(1),
		ValidArgsFunction: a.targets(false),
		RunE: with(a.open, func(ctx context.Context, c *cluster.Cluster, args []string) error {
			done, err := c.Invite(ctx, args[0], readReplica, within, func(token string) {
				a.note("run this on the other machine within %v:", within)
				_ = a.showLine(map[string]string{"token": token}, "meridian join "+token+"\n") // if printing fails, the unused token expires
			})
			if err != nil {
				return err
			}
			return a.show(done, fmt.Sprintln(done.Name, done.ID))
		}),
	}
	cmd.Flags().BoolVar(&readReplica, "read-replica", false, "the node never gets a vote")
	cmd.Flags().DurationVar(&within, "for", cluster.DefaultInvitation, "how long the token works")
	return cmd
}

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

func (a *app) token() *cobra.Command {
	return &cobra.Command{
		Use:   "token ADDRESS",
		Short: "Make a token with which machines may join for good",
		Long: `Prints a token for machines that join a cluster, which need not exist yet. ADDRESS is where they reach the machine that has the cluster's
folder. ` + "`meridian up`" + ` takes the token there at port ` + strconv.Itoa(cluster.DefaultPort+cluster.JoinPort) + ` while the variable ` + cluster.TokenVariable + ` has it.

Keep it secret: anyone who has it can get the key ring of any Region. To end it, put another token in the variable and restart.`,
		Example: `  meridian token home.example.com
  export ` + cluster.TokenVariable + `=$(meridian token home.example.com:5600)`,
		Args: exactly(1),
		RunE: func(_ *cobra.Command, args []string) error {
			host, port, err := net.SplitHostPort(args[0])
			if err != nil {
				host, port = args[0], strconv.Itoa(cluster.DefaultPort+cluster.JoinPort)
			}
			if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 {
				return fmt.Errorf("%w: %.20q is no port", cluster.ErrUsage, port)
			}
			if err := cluster.CheckHost(host); err != nil {
				return fmt.Errorf("%w: %w", cluster.ErrUsage, err)
			}
			text := trust.NewToken(net.JoinHostPort(host, port)).String()
			return a.showLine(map[string]string{"token": text}, text+"\n")
		},
	}
}
