package cli

import (
	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster"
)

func (a *app) start() *cobra.Command {
	return a.nodeCommand("start", "Start stopped nodes", "Starts stopped nodes and waits until they respond.", false, withUpgradeNotice((*cluster.Cluster).Start))
}
