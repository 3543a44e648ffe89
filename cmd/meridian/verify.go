package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster"
	"github.com/meridian-kms/meridian/cluster/client"
	"github.com/meridian-kms/meridian/cluster/judge/protocol"
	"github.com/meridian-kms/meridian/cluster/view"
)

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

// checkInvariants checks the Regions' event logs against the replication invariants, once or, with
// follow, until ctx is canceled.
func (a *app) checkInvariants(ctx context.Context, inspection *client.Inspection, follow bool) error {
	if follow {
		return a.followInvariants(ctx, inspection)
	}
	report, err := inspection.Settle(ctx)
	if err != nil {
		err = fmt.Errorf("%w: %w", cluster.ErrUnknown, err)
	} else if !report.OK {
		err = errReported
	}
	return errors.Join(a.show(report, view.Findings(report.Findings)+view.Inspected(&report)), err)
}

// followInvariants checks invariants continuously and prints each violation once. With -o json it
// prints one report per line whenever there is a new violation.
func (a *app) followInvariants(ctx context.Context, inspection *client.Inspection) error {
	shown, lastErr := 0, ""
	var last protocol.Report
	show := func(report protocol.Report, readErr error) error {
		last = report
		if msg := fmt.Sprint(readErr); readErr != nil && msg != lastErr {
			a.note("%s", msg)
			lastErr = msg
		} else if readErr == nil {
			lastErr = ""
		}
		if shown == len(report.Findings) {
			return nil
		}
		fresh := report.Findings[shown:]
		shown = len(report.Findings)
		return a.showLine(report, view.Findings(fresh))
	}
	err := inspection.Follow(ctx, show)
	report, _ := inspection.Settle(ctx) // the final report skips unreadable logs
	err = errors.Join(err, show(report, nil))
	err = errors.Join(err, a.showLine(last, view.Inspected(&last)))
	if err == nil && !last.OK {
		err = errReported
	}
	return err
}
