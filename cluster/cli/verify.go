package cli

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/internal/client/freshness"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/replication/check/protocol"
)

// lastReadTimeout limits the read with which `verify --follow` ends, so that a signal stops it in time.
const lastReadTimeout = 2 * time.Second

func (a *app) verify() *cobra.Command {
	var invariants, follow bool
	cmd := a.declare(traits{readOnly: true, view: true}, &cobra.Command{
		Use:   "verify",
		Short: "Verify each node's state against its event log",
		Long: `Replays each node's event log from the start and compares the result with the state on disk.
Running nodes provide a copy of their data for this. The command also:

  - verifies each event log's hash chain
  - checks that of any two nodes of a Region, one's event log is a prefix of the other's, and
    marks the node that disagrees with the majority
  - compares each event log with other Regions' records of it
  - detects modified, missing or reordered audit records
  - unwraps all key material with each node's key ring
  - marks nodes with corrupt files as DAMAGED
  - warns if a stopped node's Raft log has records that its state lacks

With --invariants, it instead checks the event logs of the running Regions, online, against the
invariants of multi-Region keys. Examples are one writer per version, one primary per epoch, no
key material in use before every replica has it, and no deleted key coming back. With --follow,
it checks new events every second until interrupted, and must then be able to read every log.

Exit codes: 1 an inconsistency was found; 3 an event log could not be checked.`,
		Example: `  meridian verify -o json | jq -e .ok
  meridian verify --invariants --follow`,
		Args: exactly(0),
		RunE: with(a.client, func(ctx context.Context, c *client.Client, _ []string) error {
			switch {
			case follow && !invariants:
				return fmt.Errorf("%w: --follow requires --invariants", operate.ErrUsage)
			case invariants:
				return a.checkInvariants(ctx, c.NewInspection(), follow)
			}
			a.outliveReaders() // only this mode has temporary files, and --follow must end with its reader
			return a.showVerification(c.Verify(ctx))
		}),
	})
	cmd.Flags().BoolVar(&invariants, "invariants", false,
		"check the event logs against the invariants of multi-Region keys")
	cmd.Flags().BoolVarP(&follow, "follow", "f", false,
		"with --invariants, keep checking and print violations as they are found")
	return cmd
}

// showVerification prints the result of [client.Client.Verify]. It fails unless every node's event log was checked,
// and is right.
func (a *app) showVerification(v view.Verification, err error) error {
	switch {
	case err != nil:
	case !v.OK:
		err = errReported
	case v.EventLogUnchecked:
		v.OK = false
		err = fmt.Errorf("%w: the event log of a node was not checked: verify again when all nodes run and have "+
			"caught up", operate.ErrUnknown)
	}
	return errors.Join(a.show(v, v.Text()), err)
}

// checkInvariants checks the Regions' event logs against the replication invariants, once or, with
// follow, until ctx is canceled.
func (a *app) checkInvariants(ctx context.Context, inspection *client.Inspection, follow bool) error {
	if follow {
		return a.followInvariants(ctx, inspection)
	}
	report, err := inspection.Finish(ctx)
	complete := err == nil
	if err != nil {
		err = fmt.Errorf("%w: %w", operate.ErrUnknown, err)
	} else if !report.OK {
		err = errReported
	}
	text := view.Findings(report.Findings) + invariantsSummary(&report, complete)
	result := struct {
		protocol.Report
		Stale []string `json:"stale,omitempty"`
	}{report, freshness.StaleRegions(ctx)}
	return errors.Join(a.show(result, text), err)
}

// invariantsSummary returns the last line of `verify --invariants`. Only a complete check shows that they hold.
func invariantsSummary(report *protocol.Report, complete bool) string {
	summary := view.InspectionSummary(report)
	switch {
	case complete || !report.OK:
		return summary
	case report.Events == 0:
		return "unknown: no event log could be read\n"
	}
	_, counts, _ := strings.Cut(summary, ": ")
	return "unknown: no violation in the logs that could be read: " + counts
}

// followInvariants checks invariants continuously and prints each violation once. With -o json it
// prints one report per line whenever there is a new violation.
func (a *app) followInvariants(ctx context.Context, inspection *client.Inspection) error {
	shown := 0    // number of findings printed; each report repeats the earlier ones
	lastErr := "" // a read error is printed once for as long as it persists
	show := func(report protocol.Report, readErr error) error {
		if readErr == nil {
			lastErr = ""
		} else if readErr.Error() != lastErr {
			lastErr = readErr.Error()
			a.note("%s", lastErr)
		}
		if shown == len(report.Findings) {
			return nil
		}
		fresh := report.Findings[shown:]
		shown = len(report.Findings)
		return a.showLine(report, view.Findings(fresh))
	}
	err := inspection.Follow(ctx, show)

	// ctx has ended, but only a last read of every log shows that nothing was missed.
	last, cancel := context.WithTimeout(context.WithoutCancel(ctx), lastReadTimeout)
	defer cancel()
	report, readErr := inspection.Finish(last)
	err = errors.Join(err, show(report, nil))
	err = errors.Join(err, a.showLine(report, invariantsSummary(&report, readErr == nil)))
	switch {
	case err != nil:
		return err
	case !report.OK:
		return errReported
	case readErr != nil:
		return fmt.Errorf("%w: not every event log was read to its end: %w; "+
			"interrupt the command while all Regions run", operate.ErrUnknown, readErr)
	}
	return nil
}
