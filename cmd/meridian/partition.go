package main

import (
	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/region/fault"
)

func (a *app) partition() *cobra.Command {
	return a.faultCommand(fault.Partition, "Cut Regions or nodes off from each other",
		`Lets nothing pass between two Regions or nodes. Connections stay open, and what was sent arrives when the cut is over.
With --one-way A cannot reach B, but B can reach A. A Region and itself: its nodes no longer hear each other.`,
		`  meridian partition us-east-1 eu-west-1
  meridian partition us-east-1/1 us-east-1 --for 10s
  meridian partition us-east-1 eu-west-1 --one-way`,
		func(*cobra.Command, *fault.Rule) {})
}
