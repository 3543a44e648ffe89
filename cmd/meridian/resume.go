package main

import (
	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster"
)

func (a *app) resume() *cobra.Command {
	return a.nodeCommand("resume", "Resume paused nodes", "Resumes paused nodes. Faults that were set meanwhile are in force when the command returns.", false, (*cluster.Cluster).Resume)
}
