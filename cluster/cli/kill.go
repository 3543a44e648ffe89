package cli

import "github.com/spf13/cobra"

func (a *app) kill() *cobra.Command {
	return a.nodeCommand("kill", "Kill nodes (SIGKILL)", "Kills nodes immediately, simulating a crash.", true)
}
