package main

import (
	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster"
)

func (a *app) start() *cobra.Command {
	return a.nodeCommand("start", "Start nodes that do not run", "Starts nodes that do not run and returns when they answer.", false, withUpgradeNotice((*cluster.Cluster).Start))
}
