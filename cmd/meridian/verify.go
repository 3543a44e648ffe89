package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/meridian-kms/meridian/cluster"
	"github.com/meridian-kms/meridian/cluster/client"
	"github.com/meridian-kms/meridian/cluster/judge/protocol"
	"github.com/meridian-kms/meridian/cluster/view"
)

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
