package cli

import "github.com/spf13/cobra"

func (a *app) resume() *cobra.Command {
	return a.nodeCommand("resume", "Resume paused nodes",
		"Resumes paused nodes. They apply any faults injected during the pause before the command returns.", false)
}
