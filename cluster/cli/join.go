package cli

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/operate/membership"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/peer/trust"
)

func (a *app) join() *cobra.Command {
	var req membership.JoinRequest
	cmd := a.declare(traits{ownsDataDir: true, handlesSignal: true, survivesClosedPipe: true}, &cobra.Command{
		Use:   "join [TOKEN]",
		Short: "Join a cluster on another machine and run one of its nodes",
		Long: `Joins a cluster on another machine and runs one node in the foreground until interrupted. The
--data directory holds the Region's key ring and is readable only by its owner.

With a one-time token from ` + "`meridian invite`" + `, the directory must be empty or not exist. Restart
the node later with ` + "`meridian node --name NODE`" + `.

With a reusable token from ` + "`meridian token`" + `, set in ` + operate.TokenVariable + `, use the same command
for every start. It waits for the cluster and runs the node that ` + "`up --host`" + ` assigned to this
machine, or adds a node to the Region if none was assigned. If the data directory was lost, a
new node replaces the old one.

Run administrative commands on the machine that has the cluster's data directory.`,
		Example: `  meridian join m2Zm9v...
  ` + operate.TokenVariable + `=m2Zm9v... meridian join --region us-east-1 --address b.example.com`,
		Args: argsBetween(0, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.runJoin(cmd.Context(), args, req)
		},
	})
	cmd.Flags().StringVar(&req.Region, "region", "", "Region of the node; not needed with a token from invite")
	cmd.Flags().StringVar(&req.Host, "address", "",
		"host name or IP address at which other machines reach this one (default: "+
			"the source address of the join request)")
	return cmd
}

// runJoin joins the cluster and replaces this process with the node. A token in args is a one-time
// invitation. Without one, it uses the reusable token from the environment and waits for the cluster.
func (a *app) runJoin(ctx context.Context, args []string, req membership.JoinRequest) error {
	program, err := process.ThisProgram()
	if err != nil {
		return err
	}
	invited := len(args) > 0
	text := a.env(operate.TokenVariable)
	if invited {
		text = args[0]
	}
	if text == "" {
		return fmt.Errorf("%w: missing token: pass one from `meridian invite`, or set %s to one from `meridian token`",
			operate.ErrUsage, operate.TokenVariable)
	}
	token, err := trust.ParseToken(text)
	if err != nil {
		return fmt.Errorf("%w: %w", operate.ErrUsage, err)
	}
	if req.Host != "" {
		if err := membership.CheckHost(req.Host); err != nil {
			return fmt.Errorf("%w: --address: %w", operate.ErrUsage, err)
		}
	}
	if !invited && req.Region == "" {
		return fmt.Errorf("%w: --region is required when the token comes from %s",
			operate.ErrUsage, operate.TokenVariable)
	}

	var dir layout.Dir
	var name string
	if invited {
		dir, name, err = membership.Join(ctx, a.data, token, req)
	} else {
		// Unlike a.note, this adds no --data to quoted commands, which are for the coordinator host.
		note := func(format string, args ...any) { fmt.Fprintln(a.err, indent(fmt.Sprintf(format, args...))) }
		dir, name, err = membership.JoinWithRetry(ctx, a.data, token, req, note)
	}
	if err != nil {
		return err
	}
	a.note("running as node %s with data in %s", name, dir)
	return process.Node(dir, name).Exec(program)
}
