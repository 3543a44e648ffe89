package cli

import (
	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/region/fault"
)

func (a *app) duplicate() *cobra.Command {
	return a.faultCommand(fault.Duplicate, "Duplicate messages between Regions",
		"Delivers each message between Regions twice with probability --p. Within a Region, requests\nbetween nodes fail with that probability.",
		`  meridian duplicate us-east-1 eu-west-1 --p 0.3`, addProbabilityFlag)
}
