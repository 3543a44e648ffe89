package main

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster"
)

func (a *app) supervise() *cobra.Command {
	return &cobra.Command{
		Use:     "supervise",
		Short:   "Start missing processes, and keep the front door running",
		Long:    "Starts missing processes and keeps the front door running. When it is told to end, it stops everything. `meridian up --detach` leaves one running.",
		Example: `  meridian supervise --data .meridian`,
		Args:    exactly(0),
		RunE: with(a.open, func(ctx context.Context, c *cluster.Cluster, args []string) error {
			log := cluster.Logger(c.File, a.err)
			c.Note = func(format string, args ...any) { log.Info(fmt.Sprintf(format, args...)) }
			return c.Supervise(ctx)
		}),
	}
}
