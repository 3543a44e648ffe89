package cli

import (
	"context"
	"os"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/region/node"
)

func (a *app) holder() *cobra.Command {
	var name string
	var pid int
	cmd := a.declare(traits{daemon: true}, &cobra.Command{
		Use:   process.Holder + " --name NODE --pid PID",
		Short: "Hold a remote node paused until it is resumed (internal)",
		Long: `A node on another machine starts this process to implement ` + "`meridian pause`" +
			`. It freezes the node
and listens on the node's internal port for the request to resume.`,
		Args: exactly(0),
		RunE: with(a.openPartial, func(ctx context.Context, c *client.Client, _ []string) error {
			port, err := process.HeldPort()
			if err != nil {
				return err
			}
			// The paused node cannot notice that its directory is deleted. Its exit also ends the helper.
			watched, stopWatching := process.Node(c.Dir, name).WatchDir(context.WithoutCancel(ctx))
			defer stopWatching()
			context.AfterFunc(watched, func() {
				if process.Removed(watched) != nil && os.Getppid() == pid {
					_ = syscall.Kill(pid, syscall.SIGKILL)
				}
			})
			return node.RunPauseHelper(c.Dir, name, pid, port, operate.Logger(c.Layout, a.err))
		}),
	})
	cmd.Flags().StringVar(&name, "name", "", "name of the node to pause")
	cmd.Flags().IntVar(&pid, "pid", 0, "process ID of the node, which must be this process's parent")
	return cmd
}
