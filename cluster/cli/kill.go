package cli

import (
	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster"
)

func (a *app) kill() *cobra.Command {
	return a.nodeCommand("kill", "Kill nodes (SIGKILL)", "Kills nodes immediately, simulating a crash.", true, (*cluster.Cluster).Kill)
}
