package cli

import (
	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster"
)

func (a *app) pause() *cobra.Command {
	return a.nodeCommand("pause", "Freeze nodes (SIGSTOP)", "Freezes nodes with SIGSTOP. Their connections stay open, but they stop responding.", true, (*cluster.Cluster).Pause)
}
