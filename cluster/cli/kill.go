package cli

import (
	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster/internal/view/waitcause"
)

func (a *app) kill() *cobra.Command {
	cmd := a.nodeCommand("kill", "Kill nodes (SIGKILL)", "Kills nodes immediately, simulating a crash.", true)
	return a.declare(traits{acceptsEndpoint: true, wait: waitAtArgs(waitcause.Response)}, cmd)
}
