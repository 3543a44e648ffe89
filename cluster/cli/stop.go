package cli

import (
	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster/internal/view/waitcause"
)

func (a *app) stop() *cobra.Command {
	cmd := a.nodeCommand("stop", "Stop nodes gracefully",
		"Stops nodes gracefully. A leader transfers leadership first.", true)
	return a.declare(traits{acceptsEndpoint: true, wait: waitAtArgs(waitcause.Response)}, cmd)
}
