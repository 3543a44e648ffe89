package main

import (
	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/region/fault"
)

func (a *app) drop() *cobra.Command {
	return a.faultCommand(fault.Drop, "Lose messages between Regions",
		"Loses each message between Regions with the probability --p. Inside a Region, calls between nodes fail with that probability.",
		`  meridian drop us-east-1 eu-west-1 --p 0.3`, addProbabilityFlag)
}
