package cli

import (
	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/region/fault"
)

func (a *app) partition() *cobra.Command {
	return a.faultCommand(fault.Partition, "Partition the network between Regions or nodes",
		`Blocks all traffic between two Regions or nodes. Connections stay open, and buffered data arrives
when the partition heals. With --one-way, A cannot reach B but B can still reach A. Naming the
same Region twice isolates its nodes from each other.`,
		`  meridian partition us-east-1 eu-west-1
  meridian partition us-east-1/1 us-east-1 --for 10s
  meridian partition us-east-1 eu-west-1 --one-way`)
}
