package cli

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster"
	"github.com/meridian-kms/meridian/cluster/client"
	"github.com/meridian-kms/meridian/cluster/internal/rules"
	"github.com/meridian-kms/meridian/region/fault"
)

func (a *app) faults() *cobra.Command {
	return &cobra.Command{
		Use:   "faults",
		Short: "List active network faults and fault rules",
		Example: `  meridian faults
  meridian faults -o json | jq length`,
		Args: exactly(0),
		RunE: with(a.client, func(ctx context.Context, c *client.Client, _ []string) error {
			network, err := c.Faults()
			if err != nil {
				return err
			}
			all := []listedFault{}
			var text strings.Builder
			for _, r := range network {
				all = append(all, listedFault{Rule: r})
				fmt.Fprintln(&text, r)
			}
			active, _ := a.activeRules(ctx, c)
			for _, r := range active {
				all = append(all, listedFault{fault.Rule{Kind: "request"}, &r})
			}
			if len(all) == 0 && !a.json {
				a.note("no active faults")
			}
			return a.show(all, text.String()+ruleTable(active...))
		}),
	}
}

// listedFault is a network fault, or a fault rule if its kind is "request".
type listedFault struct {
	fault.Rule
	Request *rules.Rule `json:"rule,omitempty"`
}

// faultsJSON prints the active network faults if -o json is set, and nothing otherwise.
func (a *app) faultsJSON(c *cluster.Cluster) error {
	network, err := c.Client().Faults()
	if err != nil {
		return err
	}
	return a.show(append([]fault.Rule{}, network...), "")
}
