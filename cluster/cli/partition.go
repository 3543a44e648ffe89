package cli

import (
	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/region/peer/fault"
)

func (a *app) partition() *cobra.Command {
	return a.faultCommand(fault.Partition, "Partition the network between Regions or nodes",
		`Blocks all traffic between two Regions or nodes. Connections stay open, and buffered data arrives
when the partition heals. Naming the same Region twice isolates its nodes from each other.

With --one-way, it blocks only the connections that A opens to B, as a firewall would. Those that B
opens still work, and carry A's responses. So a leader that no follower can dial still commits.`,
		`  meridian partition us-east-1 eu-west-1
  meridian partition us-east-1/1 us-east-1 --for 10s
  meridian partition us-east-1/leader,us-east-1/follower us-east-1
  meridian partition us-east-1 eu-west-1,ap-southeast-2
  meridian partition us-east-1 eu-west-1 --one-way`)
}
