package cli

import (
	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/region/peer/fault"
)

func (a *app) duplicate() *cobra.Command {
	return a.faultCommand(fault.Duplicate, "Duplicate messages between Regions",
		"Delivers each message between Regions twice with the given --probability. TCP cannot\n"+
			"deliver bytes twice, so within a Region, requests between nodes fail with that probability instead.",
		`  meridian duplicate us-east-1 eu-west-1 --probability 0.3`)
}
