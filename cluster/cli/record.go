package cli

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster/gateway/recorder"
	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/operate/controlapi"
	"github.com/meridian-kms/meridian/internal/escape"
)

func (a *app) record() *cobra.Command {
	cmd := a.declare(traits{readOnly: true}, &cobra.Command{
		Use:   "record",
		Short: "Record API requests for consistency checking",
		Long: `Records API requests to a file for ` + "`meridian check`" + `. This covers the gateway and the
Regions' endpoints. Without a subcommand, shows the status of the current recording.

The file contains key IDs, aliases, descriptions and tags, and marks for faults, operator actions and
writes that bypassed the gateway. It also has the callers' ARNs, and the principals and actions of
policies and grants, in plain text. Plaintexts, ciphertexts, grant tokens and the rest of a policy
appear only as keyed hashes, and the hash key is discarded. If the gateway restarts, recording
continues in a new file with a numeric suffix.`,
		Example: `  meridian record start run.jsonl
  meridian record
  meridian record stop && meridian check run.jsonl
  meridian up --detach --record run.jsonl`,
		Args: exactly(0),
		RunE: with(a.client, func(ctx context.Context, c *client.Client, _ []string) error {
			r, err := recorder.Current(ctx, c)
			return a.printRecording(r, "recording into", err)
		}),
	})
	cmd.AddCommand(a.recordStart(), a.recordStop(), a.recordFinish())
	return cmd
}

func (a *app) recordStart() *cobra.Command {
	maxBytes := int64(recorder.DefaultMaxBytes)
	cmd := &cobra.Command{
		Use:   "start FILE",
		Short: "Start a recording",
		Long:  "Starts recording requests to a new file. Recording stops when the file reaches --max-bytes.",
		Example: `  meridian record start run.jsonl
  meridian record start run.jsonl --max-bytes 10000000`,
		Args: exactly(1),
		RunE: with(a.client, func(ctx context.Context, c *client.Client, args []string) error {
			r, err := recorder.Start(ctx, c, args[0], maxBytes)
			return a.printRecording(r, "recording into", err)
		}),
	}
	cmd.Flags().Int64Var(&maxBytes, "max-bytes", maxBytes, "stop recording when the file reaches this size")
	return cmd
}

func (a *app) recordStop() *cobra.Command {
	var converge bool
	var timeout time.Duration
	cmd := a.declare(traits{wait: convergenceWait}, &cobra.Command{
		Use:   "stop",
		Short: "Stop the recording",
		Long: `Stops recording. The file is complete when the command returns. Requests that were still in
flight are recorded with an unknown outcome.

--wait-converged first waits until the Regions have converged, and then reads every recorded key in
every Region, so that check can judge convergence. On timeout, it names the active faults, keeps
recording and exits with code 3.`,
		Example: `  meridian record stop -o json | jq -r .file
  meridian record stop --wait-converged && meridian check run.jsonl`,
		Args: exactly(0),
		RunE: with(a.client, func(ctx context.Context, c *client.Client, _ []string) error {
			if converge {
				err := convergeRecording(ctx, c, timeout)
				if errors.Is(err, client.ErrUnknown) {
					return fmt.Errorf("%w; the recording continues: run `meridian heal --all` and try again, "+
						"or stop it without --wait-converged", err)
				}
				if err != nil {
					return err
				}
			}
			r, err := recorder.Stop(ctx, c)
			return a.printRecording(r, "recorded into", err)
		}),
	})
	cmd.Flags().BoolVar(&converge, "wait-converged", false, "wait for convergence and record reads of every key first")
	cmd.Flags().DurationVar(&timeout, "timeout", 0, convergeTimeoutUsage)
	return cmd
}

func convergeRecording(ctx context.Context, c *client.Client, timeout time.Duration) error {
	if timeout == 0 {
		c.StallTimeout = controlapi.StallTimeout
	} else {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, timeout)
		defer cancel()
	}
	return recorder.Converge(ctx, c)
}

// printRecording prints the status of a request recording, prefixed with label. If err is not nil,
// it returns err instead.
func (a *app) printRecording(s recorder.Status, label string, err error) error {
	if err != nil {
		return err
	}
	suffix := ""
	switch {
	case s.Error != "":
		suffix = ": " + s.Error
	case s.Full:
		suffix = ", full"
	}
	calls := view.Count(int(s.Calls), "call")
	return a.show(s, escape.Sprintf("%s %s: %s, %d bytes%s\n", label, s.File, calls, s.Bytes, suffix))
}
