package cli

import (
	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/region/peer/fault"
)

func (a *app) delay() *cobra.Command {
	return a.faultCommand(fault.Delay, "Add network latency between Regions or nodes",
		"Delays all traffic between two Regions or nodes by --latency, plus or minus --jitter.",
		`  meridian delay us-east-1 ap-southeast-2 --latency 100ms --jitter 20ms`)
}
