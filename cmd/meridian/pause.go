package main

import (
	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster"
)

func (a *app) pause() *cobra.Command {
	return a.nodeCommand("pause", "Freeze nodes (SIGSTOP)", "Freezes nodes: their connections stay open, and nothing answers.", true, (*cluster.Cluster).Pause)
}
