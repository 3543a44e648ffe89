package main

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster"
	"github.com/meridian-kms/meridian/cluster/client"
	"github.com/meridian-kms/meridian/region/fault"
)

func (a *app) faults() *cobra.Command {
	return &cobra.Command{
		Use:   "faults",
		Short: "List active network faults",
		Example: `  meridian faults
  meridian faults -o json | jq length`,
		Args: exactly(0),
		RunE: with(a.client, func(_ context.Context, c *client.Client, _ []string) error {
			rules, err := c.Faults()
			if err != nil {
				return err
			}
			if len(rules) == 0 && !a.json {
				a.note("no active faults")
			}
			var text strings.Builder
			for _, r := range rules {
				fmt.Fprintln(&text, r)
			}
			return a.show(append([]fault.Rule{}, rules...), text.String())
		}),
	}
}

// faultsJSON prints the active faults if -o json is set, and nothing otherwise.
func (a *app) faultsJSON(c *cluster.Cluster) error {
	rules, err := c.Client().Faults()
	if err != nil {
		return err
	}
	return a.show(append([]fault.Rule{}, rules...), "")
}
