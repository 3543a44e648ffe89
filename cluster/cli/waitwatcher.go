package cli

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/advice"
	"github.com/meridian-kms/meridian/cluster/internal/view/waitcause"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/internal/wake"
)

const (
	waitThreshold    = 2 * time.Second // a command that returns sooner has not waited
	waitPollInterval = time.Second
	waitPollTimeout  = 5 * time.Second
	finalPollTimeout = 500 * time.Millisecond // delays an error, so it does not wait for an unresponsive node
)

// A waitWatcher explains why a command waits. It only observes, so the command's time limit and exit code are the
// same without it.
type waitWatcher struct {
	diagnose func(context.Context) waitcause.Cause
	note     func(format string, args ...any) // nil if nobody reads along
	timeout  time.Duration                    // the command's --timeout, if any

	printing sync.Mutex
}

// run calls command, and prints the cause while that waits. If the wait times out, run adds the cause to the error.
func (w *waitWatcher) run(ctx context.Context, command func() error) error {
	start := time.Now()
	watching, stop := context.WithCancel(ctx)
	defer stop()
	if w.note != nil {
		go w.watch(watching)
	}
	err := classifyAPIError(command())

	// Wait for a line that is being printed, but not for a poll, which could delay the command.
	w.printing.Lock()
	stop()
	w.printing.Unlock()

	elapsed := time.Since(start)
	expired := ctx.Err() != nil || (w.timeout > 0 && elapsed >= w.timeout)
	waited := expired || elapsed >= waitThreshold
	interrupted := errors.Is(ctx.Err(), context.Canceled)
	if !waited || interrupted || !errors.Is(err, operate.ErrUnknown) {
		return err
	}
	return withCause(err, w.poll(context.WithoutCancel(ctx), finalPollTimeout))
}

// watch prints each new cause until ctx is done.
//
// Commands pass through states that look like faults: a restart stops a node, and causes an election. So a cause
// must show in two of the last four polls, or in three if it has no fix and thus may well pass by itself.
func (w *waitWatcher) watch(ctx context.Context) {
	var recent [4]string
	printed := ""
	pause := waitThreshold
	for i := 0; ; i++ {
		if err := wake.Sleep(ctx, pause); err != nil {
			return
		}
		pause = waitPollInterval
		pollStart := time.Now()
		cause := w.poll(ctx, waitPollTimeout)
		timedOut := time.Since(pollStart) >= waitThreshold // some node has already been silent for that long
		line := cause.String()
		recent[i%len(recent)] = line

		seen := 0
		for _, earlier := range recent {
			if earlier == line {
				seen++
			}
		}
		lasts := seen >= 3 || (seen == 2 && cause.HasFix()) || (timedOut && !cause.HasFix())
		if lasts && line != "" && line != printed {
			printed = line
			w.print(ctx, line)
		}
	}
}

func (w *waitWatcher) poll(ctx context.Context, timeout time.Duration) waitcause.Cause {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return w.diagnose(ctx)
}

// print prints a cause, unless the command has returned.
func (w *waitWatcher) print(ctx context.Context, line string) {
	w.printing.Lock()
	defer w.printing.Unlock()
	if ctx.Err() == nil {
		w.note("waiting: %s", line)
	}
}

// withCause appends cause to err, unless err already names all of its commands.
func withCause(err error, cause waitcause.Cause) error {
	isNew := func(command string) bool { return !strings.Contains(err.Error(), command) }
	if !slices.ContainsFunc(cause.Commands(), isNew) {
		return err
	}
	return advice.Append(err, ". Cause: "+cause.String())
}
