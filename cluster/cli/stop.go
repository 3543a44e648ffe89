package cli

import "github.com/spf13/cobra"

func (a *app) stop() *cobra.Command {
	return a.nodeCommand("stop", "Stop nodes gracefully",
		"Stops nodes gracefully. A leader transfers leadership first.", true)
}
