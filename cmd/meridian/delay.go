package main

import (
	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/region/fault"
)

func (a *app) delay() *cobra.Command {
	return a.faultCommand(fault.Delay, "Slow the connections between Regions or nodes down",
		"Delays everything between two Regions or nodes, by the latency plus or minus the jitter. --one-way delays only what goes from A to B.",
		`  meridian delay us-east-1 ap-southeast-2 --latency 100ms --jitter 20ms`,
		func(cmd *cobra.Command, r *fault.Rule) {
			cmd.Flags().DurationVar(&r.Latency, "latency", 0, "how late (needed)")
			cmd.Flags().DurationVar(&r.Jitter, "jitter", 0, "how much more or less")
		})
}
