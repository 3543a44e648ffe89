package cli

import "github.com/spf13/cobra"

func (a *app) pause() *cobra.Command {
	return a.nodeCommand("pause", "Freeze nodes (SIGSTOP)",
		"Freezes nodes with SIGSTOP. Their connections stay open, but they stop responding.", true)
}
