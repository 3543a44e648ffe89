package main

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster"
)

func (a *app) keyring() *cobra.Command {
	return &cobra.Command{
		Use:   "keyring REGION",
		Short: "Print a Region's key ring, to be kept in a safe place",
		Long: `Prints the key ring of a running Region as one file, which ` + "`restore --keyring`" + ` takes. Use it where no folder can be copied, such as in a pod.
Whoever has the file and a backup can use every key of the Region. Repeat it after deletions, and delete the older file.
After a restore or recovery, keep the older file as long as the earlier backups: they need it.`,
		Example: `  meridian keyring us-east-1 >us-east-1.keyring
  kubectl -n meridian exec home-0 -- meridian keyring us-east-1 >us-east-1.keyring`,
		Args:              exactly(1),
		ValidArgsFunction: a.targets(false),
		RunE: with(a.open, func(_ context.Context, c *cluster.Cluster, args []string) error {
			if _, ok := a.terminal(); ok {
				return fmt.Errorf("%w: this is secret, and not for a screen: write it to a file, or to another program", cluster.ErrUsage)
			}
			packed, err := c.PackRing(args[0])
			if err == nil {
				_, err = a.rawOut.Write(packed)
			}
			return err
		}),
	}
}
