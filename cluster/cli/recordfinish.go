package cli

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster"
	"github.com/meridian-kms/meridian/cluster/client"
	"github.com/meridian-kms/meridian/cluster/frontdoor"
	"github.com/meridian-kms/meridian/cluster/internal/base/recording"
	"github.com/meridian-kms/meridian/cluster/internal/tools/checkreport"
	"github.com/meridian-kms/meridian/cluster/judge/clients"
	"github.com/meridian-kms/meridian/cluster/judge/history"
)

func (a *app) recordFinish() *cobra.Command {
	var timeout time.Duration
	cmd := &cobra.Command{
		Use:   "finish FILE",
		Short: "Stop the recording and check it, as a test's last step",
		Long: `Waits for convergence, stops the recording that was started with FILE, and checks it. The test
libraries end a consistency check with this command. Unless the check passes, it writes FILE.html.

Exit codes: 1 a violation was found; 3 the Regions did not converge, the recording is incomplete, a
checker timed out, or nothing was judged.`,
		Example: `  meridian heal --all && meridian record finish run.jsonl`,
		Args:    exactly(1),
		RunE: with(a.client, func(ctx context.Context, c *client.Client, args []string) error {
			return a.finishRecording(ctx, c, args[0], timeout)
		}),
	}
	cmd.Flags().DurationVar(&timeout, "timeout", 0, convergeTimeoutUsage)
	return cmd
}

// finishRecording returns nil only on evidence that the cluster was consistent. It also checks a recording that
// it cannot complete, because a violation may be the cause.
func (a *app) finishRecording(ctx context.Context, c *client.Client, file string, timeout time.Duration) error {
	file, err := filepath.Abs(file)
	if err != nil {
		return err
	}
	current, err := frontdoor.CurrentRecording(ctx, c)
	if err == nil && !isPartOf(current.File, file) {
		return fmt.Errorf("%w: the active recording is %s, not %s", cluster.ErrUsage, current.File, file)
	}
	incomplete := err
	if err == nil {
		incomplete = completeRecording(ctx, c, timeout)
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if incomplete != nil {
		a.note("cannot confirm convergence: %s", message(incomplete))
	}

	h, err := readHistory(file)
	if err != nil {
		return err
	}
	verdicts := clients.All(h, clients.Options{Search: 30 * time.Second})
	result := a.printVerdicts(verdicts)
	judged := slices.ContainsFunc(verdicts, func(v clients.Verdict) bool {
		return v.Coverage != nil && v.Coverage.Judged > 0
	})
	switch {
	case result != nil:
	case incomplete != nil:
		result = errInconclusive
	case slices.ContainsFunc(h.Marks, func(m history.Mark) bool { return m.Kind == history.KindGap }):
		result = fmt.Errorf("%w: the recording lacks requests from around a restart of the gateway", cluster.ErrUnknown)
	case !judged:
		result = fmt.Errorf("%w: nothing was judged: only requests through the gateway are recorded",
			cluster.ErrUnknown)
	default:
		return nil
	}

	a.note("recording: %s", file)
	report := file + ".html"
	if err := writeReport(report, checkreport.Check(file, h, verdicts).Write); err != nil {
		return err
	}
	a.note("report: %s", report)
	return result
}

// isPartOf reports whether the file part belongs to the recording that begins in the file first.
func isPartOf(part, first string) bool {
	isPart := func(f recording.File) bool { return sameFile(f.Path, part) }
	return part == first || slices.ContainsFunc(recording.Files(first), isPart)
}

// completeRecording records the converged state, and stops the recording even if that fails. After an interrupt,
// the recording continues, so that the command can be repeated.
func completeRecording(ctx context.Context, c *client.Client, timeout time.Duration) error {
	convergeErr := convergeRecording(ctx, c, timeout)
	if ctx.Err() != nil {
		return ctx.Err()
	}

	last, stopErr := frontdoor.StopRecording(ctx, c)
	switch {
	case convergeErr != nil || stopErr != nil:
		return errors.Join(convergeErr, stopErr)
	case last.Error != "":
		return errors.New(last.Error)
	case last.Full:
		return errors.New("it has reached its size limit")
	}
	return nil
}
