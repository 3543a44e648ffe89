package cli

import (
	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster/internal/view/waitcause"
)

func (a *app) resume() *cobra.Command {
	cmd := a.nodeCommand("resume", "Resume paused nodes",
		"Resumes paused nodes. They apply any faults injected during the pause before the command returns.", false)
	return a.declare(traits{acceptsEndpoint: true, wait: waitAtArgs(waitcause.Response)}, cmd)
}
