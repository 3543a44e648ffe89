package cli

import (
	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster/internal/view/waitcause"
)

func (a *app) start() *cobra.Command {
	cmd := a.nodeCommand("start", "Start stopped nodes", "Starts stopped nodes and waits until they respond.", false)
	return a.declare(traits{acceptsEndpoint: true, wait: waitAtArgs(waitcause.Started)}, cmd)
}
