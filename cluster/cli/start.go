package cli

import "github.com/spf13/cobra"

func (a *app) start() *cobra.Command {
	return a.nodeCommand("start", "Start stopped nodes", "Starts stopped nodes and waits until they respond.", false)
}
