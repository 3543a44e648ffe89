package main

import (
	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/region/fault"
)

func (a *app) duplicate() *cobra.Command {
	return a.faultCommand(fault.Duplicate, "Deliver messages between Regions twice",
		"Delivers each message between Regions twice with the probability --p. Inside a Region, calls between nodes fail with that probability.",
		`  meridian duplicate us-east-1 eu-west-1 --p 0.3`, addProbabilityFlag)
}
