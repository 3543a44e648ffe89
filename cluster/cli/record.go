package cli

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster/client"
	"github.com/meridian-kms/meridian/cluster/frontdoor"
	"github.com/meridian-kms/meridian/cluster/internal/escape"
	"github.com/meridian-kms/meridian/cluster/view"
)

func (a *app) record() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "record",
		Short: "Record API requests for consistency checking",
		Long: `Records API requests to a file for ` + "`meridian check`" + `. This covers the gateway and the
Regions' endpoints, but not requests sent directly to a node. Without a subcommand, shows the
status of the current recording.

The file contains key IDs, aliases and descriptions. Plaintexts and ciphertexts appear only as
keyed hashes, and the hash key is discarded. If the gateway restarts, recording continues in a
new file with a numeric suffix.`,
		Example: `  meridian record start run.jsonl
  meridian record
  meridian record stop && meridian check run.jsonl
  meridian up --detach --record run.jsonl`,
		Args: exactly(0),
		RunE: with(a.client, func(ctx context.Context, c *client.Client, _ []string) error {
			r, err := frontdoor.CurrentRecording(ctx, c)
			return a.printRecording(r, "recording into", err)
		}),
	}
	cmd.AddCommand(a.recordStart(), a.recordStop())
	return cmd
}

func (a *app) recordStart() *cobra.Command {
	maxBytes := int64(frontdoor.DefaultRecordBytes)
	cmd := &cobra.Command{
		Use:   "start FILE",
		Short: "Start a recording",
		Long:  "Starts recording requests to a new file. Recording stops when the file reaches --max-bytes.",
		Example: `  meridian record start run.jsonl
  meridian record start run.jsonl --max-bytes 10000000`,
		Args: exactly(1),
		RunE: with(a.client, func(ctx context.Context, c *client.Client, args []string) error {
			r, err := frontdoor.StartRecording(ctx, c, args[0], maxBytes)
			return a.printRecording(r, "recording into", err)
		}),
	}
	cmd.Flags().Int64Var(&maxBytes, "max-bytes", maxBytes, "stop recording when the file reaches this size")
	return cmd
}

func (a *app) recordStop() *cobra.Command {
	return &cobra.Command{
		Use:   "stop",
		Short: "Stop the recording",
		Long: `Stops recording. The file is complete when the command returns. Requests that were still in
flight are recorded with an unknown outcome.`,
		Example: `  meridian record stop -o json | jq -r .file`,
		Args:    exactly(0),
		RunE: with(a.client, func(ctx context.Context, c *client.Client, _ []string) error {
			r, err := frontdoor.StopRecording(ctx, c)
			return a.printRecording(r, "recorded into", err)
		}),
	}
}

// printRecording prints the status of a request recording, prefixed with label. If err is not nil,
// it returns err instead.
func (a *app) printRecording(r frontdoor.Recording, label string, err error) error {
	if err != nil {
		return err
	}
	suffix := ""
	switch {
	case r.Error != "":
		suffix = ": " + r.Error
	case r.Full:
		suffix = ", full"
	}
	return a.show(r, escape.Sprintf("%s %s: %s, %d bytes%s\n", label, r.File, view.Count(int(r.Calls), "call"), r.Bytes, suffix))
}
