package cli

import (
	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/region/fault"
)

func (a *app) drop() *cobra.Command {
	return a.faultCommand(fault.Drop, "Drop messages between Regions or nodes",
		"Drops each message between Regions with probability --p. Within a Region, requests between nodes\nfail with that probability.",
		`  meridian drop us-east-1 eu-west-1 --p 0.3`, addProbabilityFlag)
}
