package main

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster"
	"github.com/meridian-kms/meridian/cluster/client"
	"github.com/meridian-kms/meridian/cluster/frontdoor"
	"github.com/meridian-kms/meridian/cluster/view"
	"github.com/meridian-kms/meridian/internal/escape"
)

func (a *app) record() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "record",
		Short: "Record the calls at the front door, for `check`",
		Long: `Records the API calls that come through the front door or a Region's endpoint into a file for ` + "`meridian check`" + `. Calls to a node's
own port are not recorded. The file holds key ids, aliases and descriptions. Of plaintexts, ciphertexts and tokens it holds only
keyed hashes, and the key is thrown away.

If the front door restarts, the recording continues in a file with a number after its name. Without a subcommand, the command says
whether a recording runs.`,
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
		Long:  "Starts a recording into a new file. It ends by itself when the file has --max-bytes.",
		Example: `  meridian record start run.jsonl
  meridian record start run.jsonl --max-bytes 10000000`,
		Args: exactly(1),
		RunE: with(a.client, func(ctx context.Context, c *client.Client, args []string) error {
			r, err := frontdoor.StartRecording(ctx, c, args[0], maxBytes)
			return a.printRecording(r, "recording into", err)
		}),
	}
	cmd.Flags().Int64Var(&maxBytes, "max-bytes", maxBytes, "how long the file may become")
	return cmd
}

func (a *app) recordStop() *cobra.Command {
	return &cobra.Command{
		Use:     "stop",
		Short:   "Stop the recording",
		Long:    "Stops the recording. The file is complete when the command returns; unfinished calls have an unknown outcome in it.",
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

// noteRecording waits for the front door to start a recording requested by --record, and prints the
// file's name.
func (a *app) noteRecording(ctx context.Context, c *cluster.Cluster) error {
	r, err := frontdoor.AwaitRecording(ctx, c.Client())
	if err == nil && r.File != "" {
		a.note("recording into %s; `meridian record stop` ends that", r.File)
	}
	return err
}
