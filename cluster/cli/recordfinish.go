package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster/chaos/evidence"
	"github.com/meridian-kms/meridian/cluster/check/clients"
	"github.com/meridian-kms/meridian/cluster/check/exits"
	"github.com/meridian-kms/meridian/cluster/check/history"
	"github.com/meridian-kms/meridian/cluster/check/recording"
	"github.com/meridian-kms/meridian/cluster/gateway/recorder"
	"github.com/meridian-kms/meridian/cluster/internal/advice"
	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/internal/client/converge"
	"github.com/meridian-kms/meridian/cluster/internal/faults/faultlog"
	"github.com/meridian-kms/meridian/cluster/internal/process/nodelog"
	"github.com/meridian-kms/meridian/cluster/internal/view/waitcause"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/internal/shellquote"
)

// finishFlags holds the flags of `record finish`.
type finishFlags struct {
	timeout  time.Duration
	keep     bool
	verdicts string
}

func (a *app) recordFinish() *cobra.Command {
	var o finishFlags
	cmd := a.declare(traits{survivesClosedPipe: true, noWaitWatcher: true}, &cobra.Command{
		Use:   "finish FILE",
		Short: "Stop the recording and check it, as a test's last step",
		Long: `Waits for convergence, stops the recording that was started with FILE, and checks it. The test
libraries end a consistency check with this command. Unless the check passes, it first prints why, writes
FILE.html and, if the nodes are separate processes, copies their logs to the directory FILE.logs.
After a violation, FILE.events has the Regions' events of the violated keys. A recovered
panic only prints a warning.

Exit codes: 1 a violation was found, or a process crashed; 3 the Regions did not converge, the
recording is incomplete, a checker timed out, or nothing was judged.`,
		Example: `  meridian heal --all && meridian record finish run.jsonl`,
		Args:    exactly(1),
		RunE: with(a.client, func(ctx context.Context, c *client.Client, args []string) error {
			return a.finishRecording(ctx, c, args[0], o)
		}),
	})
	cmd.Flags().DurationVar(&o.timeout, "timeout", 0, convergeTimeoutUsage)
	cmd.Flags().BoolVar(&o.keep, "keep", false, "write the report and copy the logs even if the check passes")
	cmd.Flags().StringVar(&o.verdicts, "verdicts", "", "also write the verdicts to this file, as JSON")
	return cmd
}

// finishRecording returns nil only on evidence that the cluster was consistent. It also checks a recording that
// it cannot complete, because a violation may be the cause.
func (a *app) finishRecording(ctx context.Context, c *client.Client, file string, f finishFlags) error {
	file, err := filepath.Abs(file)
	if err != nil {
		return err
	}
	current, err := recorder.Current(ctx, c)
	active := err == nil
	if active && !isPartOf(current.File, file) {
		return fmt.Errorf("%w: the active recording is %s, not %s", operate.ErrUsage, current.File, file)
	}
	var warnings []string // they must not precede the reason for a failure
	c.Note = func(format string, args ...any) { warnings = append(warnings, fmt.Sprintf(format, args...)) }
	if active {
		complete := func() error { return completeRecording(ctx, c, f.timeout) }
		err = a.watchStep(ctx, c.Dir, waitcause.LinksConverged, complete)
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	var doubts []string // why the check cannot pass, even without a violation
	if err != nil {
		doubts = append(doubts, "cannot confirm convergence: "+advice.Omit(message(err), err)+lagAdvice(c, err))
	}

	h, missing, err := recording.Inspect(file)
	if err != nil {
		if !active {
			return fmt.Errorf("%w: %w", operate.ErrUsage, err)
		}
		kept := &evidence.Files{Recording: file}
		kept.SaveLogs(c)
		a.note("cannot read the recording: %v", err)
		a.printEvidence(kept)
		return fmt.Errorf("%w: %w", operate.ErrUsage, errReported)
	}
	verdicts := clients.CheckAll(h, clients.Options{SearchTimeout: 30 * time.Second})
	doubts = append(doubts, inconclusiveReasons(missing, verdicts)...)
	if active { // otherwise, a crash may be later than the recording
		crashes, caveats := checkExits(c, h.Header.Began)
		verdicts = clients.Join(verdicts, crashes...)
		coverage := verdicts[0].Coverage
		coverage.Caveats = append(coverage.Caveats, caveats...)
		if !a.json {
			warnings = append(warnings, panicWarnings(c, h.Header.Began)...)
		}
	}

	for _, v := range verdicts {
		for i, note := range v.Notes {
			v.Notes[i] = strings.TrimSuffix(note, advice.RecordStopHint)
		}
	}

	result := a.printOutcome(file, verdicts, doubts)
	for _, warning := range warnings {
		a.note("%s", warning)
	}
	if result != nil || f.keep {
		if err := a.keepEvidence(ctx, c, file, h, verdicts, doubts); err != nil {
			return err
		}
	}
	if err := writeVerdicts(f.verdicts, verdicts); err != nil {
		return err
	}
	return result
}

// checkExits returns a verdict for each process that has stopped by itself since the given time, or whose log cannot
// be read. Its notes are the end of that log. The caveats name the nodes that have no log here.
func checkExits(c *client.Client, since time.Time) (verdicts []clients.Verdict, caveats []string) {
	faults, err := faultlog.Open(c.Dir, nil).Read()
	if err != nil {
		caveats = append(caveats, "not judged: crashes of removed nodes: "+err.Error())
	}
	nodes, missing := nodelog.Nodes(c.Dir, c.Layout, faults, since)
	for _, node := range missing {
		caveats = append(caveats, "not judged: crashes of node "+node+": its log was deleted or is on another machine")
	}

	for _, node := range nodes {
		if v := exits.Check(c.Dir, node, since); !v.OK() {
			verdicts = append(verdicts, v)
		}
	}
	crashes, _ := exits.CheckServices(c.Dir, since)
	return append(verdicts, crashes...), caveats
}

// panicWarnings describes the recovered panics since the given time, which do not fail the check.
func panicWarnings(c *client.Client, since time.Time) (warnings []string) {
	_, verdicts := exits.CheckServices(c.Dir, since)
	nodes, _ := nodelog.Nodes(c.Dir, c.Layout, faultlog.History{}, since) // checkExits names the missing ones
	for _, node := range nodes {
		verdicts = append(verdicts, exits.CheckRecovered(c.Dir, node, since))
	}
	for _, v := range verdicts {
		if !v.OK() {
			warnings = append(warnings, exits.Warning(v))
		}
	}
	return warnings
}

// reasonsOf returns why a check does not pass, the most specific reason first. A test shows the first as its failure.
func reasonsOf(file string, verdicts []clients.Verdict, doubts []string) []string {
	var violations, undecided []string
	for _, v := range verdicts {
		switch {
		case v.Violation != "":
			violations = append(violations, fmt.Sprintf("checker %s found a violation: %s", v.Checker, v.Violation))
		case strings.Contains(v.Undecided, "timed out"):
			const format = "checker %s was inconclusive: %s; give it more time with: meridian check %s --timeout 10m"
			undecided = append(undecided, fmt.Sprintf(format, v.Checker, v.Undecided, shellquote.Join(file)))
		case v.Undecided != "":
			undecided = append(undecided, fmt.Sprintf("checker %s was inconclusive: %s", v.Checker, v.Undecided))
		}
	}
	return slices.Concat(violations, doubts, undecided)
}

// printOutcome prints why the check does not pass, and then the verdicts. It returns nil if the check has passed.
func (a *app) printOutcome(file string, verdicts []clients.Verdict, doubts []string) error {
	reasons := reasonsOf(file, verdicts, doubts)
	if len(reasons) == 0 && !checkedAny(verdicts) {
		a.note(nothingChecked)
		err := a.show(verdicts, clients.Summary(verdicts)) // the checkers' lines would only bury the reason
		return errors.Join(err, errInconclusive)
	}

	for _, reason := range reasons {
		fmt.Fprintln(a.err, indent(reason)) // a.note would add the data directory to a command
	}
	var text strings.Builder
	for _, v := range verdicts {
		fmt.Fprintln(&text, v)
	}
	err := a.show(verdicts, text.String()+clients.Summary(verdicts))
	switch {
	case slices.ContainsFunc(verdicts, func(v clients.Verdict) bool { return v.Violation != "" }):
		return errors.Join(err, errReported)
	case len(reasons) > 0:
		return errors.Join(err, errInconclusive)
	}
	return err
}

// lagAdvice returns the next step after a wait for convergence has failed under a lag profile, or else "".
func lagAdvice(c *client.Client, err error) string {
	h, _ := faultlog.Open(c.Dir, nil).Read() // the message is useful without it
	isActiveLag := func(e faultlog.Entry) bool { return e.Kind == faultlog.Lag && e.Active() }
	if !errors.Is(err, converge.ErrNotConverged) || !slices.ContainsFunc(h.Entries, isActiveLag) {
		return ""
	}
	return "; if that lag profile outlasts the wait, select it in the test with set_lag (setLag, SetLag) instead of " +
		"--lag, because a check ends only the test's own faults"
}

// keepEvidence puts the logs, the events and the report beside the recording in file, and names them all.
func (a *app) keepEvidence(
	ctx context.Context, c *client.Client, file string, h *history.History, verdicts []clients.Verdict, doubts []string,
) error {
	page := checkPage(file, h, verdicts, doubts)
	kept := evidence.Collect(ctx, c, file, verdicts, drawEvents)
	defer a.printEvidence(kept)
	return writeEvidenceReport(kept, "", page.Write)
}

// writeVerdicts writes the file of --verdicts, unless name is empty.
func writeVerdicts(name string, verdicts []clients.Verdict) error {
	if name == "" {
		return nil
	}
	text, err := json.Marshal(verdicts)
	if err != nil {
		return err
	}
	return os.WriteFile(name, text, 0o666)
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

	last, stopErr := recorder.Stop(ctx, c)
	switch {
	case convergeErr != nil || stopErr != nil:
		return errors.Join(convergeErr, stopErr)
	case last.Error != "":
		return errors.New(last.Error)
	}
	return nil
}
