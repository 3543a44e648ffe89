package main

import (
	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster"
)

func (a *app) stop() *cobra.Command {
	return a.nodeCommand("stop", "Stop nodes in an orderly way", "Stops nodes in an orderly way: a leader hands over first.", true, (*cluster.Cluster).Stop)
}
