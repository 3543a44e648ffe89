package main

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster/client"
	"github.com/meridian-kms/meridian/cluster/console"
)

func (a *app) console() *cobra.Command {
	return &cobra.Command{
		Use:   "console",
		Short: "Print the address of the console, and what opens it",
		Long: `Prints the address at which a browser shows the cluster: what happens, what waits and why, and buttons that break and mend it.

If the cluster has an identity file, or other machines can call it, the address has a code that opens the console for 12 hours at most.
Anyone who has the code can do all that the commands can, so keep it to yourself.`,
		Example: `  meridian console`,
		Args:    exactly(0),
		RunE: with(a.client, func(_ context.Context, c *client.Client, _ []string) error {
			result := struct {
				Address string `json:"address"`
			}{"http://" + c.File.Addr(c.File.Port) + "/_meridian/"}
			if !console.Open(c) {
				code, err := console.Code(c.Dir)
				if err != nil {
					return err
				}
				result.Address += "#code=" + code
			}
			return a.showLine(result, result.Address+"\n")
		}),
	}
}
