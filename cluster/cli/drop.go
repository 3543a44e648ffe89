package cli

import (
	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/region/peer/fault"
)

func (a *app) drop() *cobra.Command {
	return a.faultCommand(fault.Drop, "Drop messages between Regions or nodes",
		"Drops each message between Regions with the given --probability. Within a Region, requests between\n"+
			"nodes fail with that probability.",
		`  meridian drop us-east-1 eu-west-1 --probability 0.3`)
}
