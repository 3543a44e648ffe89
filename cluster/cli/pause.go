package cli

import "github.com/spf13/cobra"

func (a *app) pause() *cobra.Command {
	cmd := a.nodeCommand("pause", "Freeze nodes (SIGSTOP)",
		"Freezes nodes with SIGSTOP. Their connections stay open, but they stop responding.", true)
	// A waitWatcher would report the command's own effect.
	return a.declare(traits{acceptsEndpoint: true, noWaitWatcher: true}, cmd)
}
