package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster"
	"github.com/meridian-kms/meridian/cluster/client"
	"github.com/meridian-kms/meridian/cluster/view"
)

func (a *app) status() *cobra.Command {
	var watch bool
	cmd := &cobra.Command{
		Use:   "status",
		Short: "Show Regions, nodes and faults",
		Long: `Shows Regions, nodes and faults, what waits to be told to other Regions, and what to type next. With --watch it follows what
changes; as JSON, one object a line.`,
		Example: `  meridian status
  meridian status -o json | jq -r '.regions[].leader'`,
		Args: exactly(0),
		RunE: with(a.client, func(ctx context.Context, c *client.Client, _ []string) error {
			if screen := a.screen(); watch && screen != nil {
				defer screen.close()
				return a.watch(ctx, c, func(s *view.Status) { screen.show(s.Text()) })
			} else if watch {
				return a.watch(ctx, c, func(s *view.Status) { _ = a.showLine(s, s.Text()+"\n") })
			}
			s, err := a.fetchStatus(ctx, c)
			if err != nil {
				return err
			}
			return a.show(s, s.Text())
		}),
	}
	cmd.Flags().BoolVarP(&watch, "watch", "w", false, "follow what changes")
	return cmd
}

func (a *app) logs() *cobra.Command {
	var follow bool
	var last int
	cmd := &cobra.Command{
		Use:   "logs [NODE]",
		Short: "Show what nodes wrote to their logs",
		Long:  "Shows what nodes wrote, merged by time: all nodes, or one (us-east-1/2), or those of a Region. With --follow JSON is one object a line.",
		Example: `  meridian logs us-east-1/2
  meridian logs -f --last 10`,
		Args:              between(0, 1),
		ValidArgsFunction: a.targets(true),
		RunE: with(a.client, func(ctx context.Context, c *client.Client, args []string) error {
			targets := args
			if len(args) == 0 {
				targets = c.File.Names()
			}
			var names []string
			for _, t := range targets {
				n, err := c.Resolve(ctx, t)
				if err != nil {
					return err
				}
				names = append(names, n...)
			}
			if !a.json || follow {
				return c.Logs(ctx, names, last, follow, a.printLog)
			}
			all := []client.Line{}
			err := c.Logs(ctx, names, last, false, func(l client.Line) error {
				all = append(all, l)
				return nil
			})
			if err != nil {
				return err
			}
			return a.printJSON(all)
		}),
	}
	cmd.Flags().BoolVarP(&follow, "follow", "f", false, "go on with what is written from now on")
	cmd.Flags().IntVarP(&last, "last", "n", 0, "only the last lines of each node (0: all)")
	return cmd
}

func (a *app) printLog(l client.Line) error {
	return a.showLine(l, fmt.Sprintf("%-18s %s\n", l.Node, l.Text))
}

func (a *app) verify() *cobra.Command {
	var invariants, follow bool
	cmd := &cobra.Command{
		Use:   "verify",
		Short: "Check that every node's log leads to the state that it holds",
		Long: `Replays the event log of every node from its first record, and compares what it leads to with the state on its disk,
the hash chain with its links, the nodes of a Region with each other, and all that with what other Regions were told of it.
Nodes that run make a copy for it. In the records of calls it finds what was changed, dropped or moved. It also unwraps
all key material with each node's key ring, and marks a node with corrupt files as DAMAGED.

With --invariants it reads the event log of every running Region instead, while callers go on, and judges each decision by
the invariants of multi-Region keys: one writer for each version, one primary for each epoch, no material in use before
every member has it, no tombstone that rises, and so on. With --follow it reads on every second until it is told to end.

Exit code 1: something does not agree; 3: a node or a Region could not be read.`,
		Example: `  meridian verify -o json | jq .ok
  meridian verify --invariants --follow`,
		Args: exactly(0),
		RunE: with(a.client, func(ctx context.Context, c *client.Client, _ []string) error {
			switch {
			case follow && !invariants:
				return fmt.Errorf("%w: --follow needs --invariants", cluster.ErrUsage)
			case invariants:
				return a.checkInvariants(ctx, c.NewInspection(), follow)
			}
			v, err := c.Verify(ctx)
			err = errors.Join(a.show(v, v.Text()), err)
			if err == nil && !v.OK {
				err = errReported
			}
			return err
		}),
	}
	cmd.Flags().BoolVar(&invariants, "invariants", false, "judge what the Regions did by the invariants of multi-Region keys")
	cmd.Flags().BoolVarP(&follow, "follow", "f", false, "with --invariants: go on, and show what is found when it is found")
	return cmd
}
