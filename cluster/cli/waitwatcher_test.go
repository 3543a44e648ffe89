package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/advice"
	"github.com/meridian-kms/meridian/cluster/internal/view/waitcause"
	"github.com/meridian-kms/meridian/cluster/operate"
)

var (
	stoppedCause  = waitcause.Cause{{Text: "a is stopped", Fix: "start a"}}
	electionCause = waitcause.Cause{{Text: "a has no leader"}}
)

// failAfter returns a command that returns err after d.
func failAfter(d time.Duration, err error) func() error {
	return func() error {
		time.Sleep(d)
		return err
	}
}

func TestWatcherPrintsLastingCausesOnce(t *testing.T) {
	stopped, election := " waiting: "+stoppedCause.String(), " waiting: "+electionCause.String()
	// Each letter is the cause during one second of the command: s stopped, e election, h a poll that times out.
	for seconds, want := range map[string][]string{
		"ssssssssss": {"3s" + stopped},
		"ssssseeeee": {"3s" + stopped, "7s" + election},
		"ssss---sss": {"3s" + stopped},
		"--s-s-s-s-": {"4s" + stopped},
		"--see-s---": nil,
		"hhhhhhhh":   {"7s" + election},
		"hhhhhh":     nil,
	} {
		synctest.Test(t, func(t *testing.T) {
			start := time.Now()
			var got []string
			w := waitWatcher{
				diagnose: func(ctx context.Context) waitcause.Cause {
					letter := seconds[time.Since(start)/time.Second]
					if letter == 'h' {
						<-ctx.Done()
					}
					return map[byte]waitcause.Cause{'s': stoppedCause, 'e': electionCause, 'h': electionCause}[letter]
				},
				note: func(format string, args ...any) {
					got = append(got, time.Since(start).String()+" "+fmt.Sprintf(format, args...))
				},
			}
			duration := time.Duration(len(seconds))*time.Second - time.Millisecond
			if err := w.run(t.Context(), failAfter(duration, nil)); err != nil {
				t.Error(err)
			}
			if took := time.Since(start); took != duration {
				t.Errorf("%s: the command took %v, want %v", seconds, took, duration)
			}
			synctest.Wait()
			if !slices.Equal(got, want) {
				t.Errorf("%s: printed %q, want %q", seconds, got, want)
			}
		})
	}
}

func TestWatcherExplainsOnlyTimeouts(t *testing.T) {
	advised := fmt.Errorf("%w: run `meridian start a`", operate.ErrUnknown)
	suffix := ". Cause: a is stopped. Next: `meridian start a`"
	for name, tt := range map[string]struct {
		err              error
		after, timeout   time.Duration
		signalled, polls bool
		suffix           string
	}{
		"timeout":         {err: operate.ErrUnknown, after: time.Minute, polls: true, suffix: suffix},
		"short --timeout": {err: operate.ErrUnknown, after: 1, timeout: 1, polls: true, suffix: suffix},
		"already advised": {err: advised, after: time.Minute, polls: true},
		"no wait":         {err: operate.ErrUnknown, after: time.Second},
		"other error":     {err: io.EOF, after: time.Minute},
		"Ctrl-C":          {err: operate.ErrUnknown, after: time.Minute, signalled: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			if tt.signalled {
				cancel()
			}
			polled := false
			w := waitWatcher{timeout: tt.timeout, diagnose: func(context.Context) waitcause.Cause {
				polled = true
				return stoppedCause
			}}

			err := w.run(ctx, failAfter(tt.after, tt.err))
			if !errors.Is(err, tt.err) {
				t.Fatalf("%s: got %v, which does not wrap %v", name, err, tt.err)
			}
			if want := tt.err.Error() + tt.suffix; err.Error() != want {
				t.Errorf("%s: got %q, want %q", name, err, want)
			}
			if got := advice.Omit(err.Error(), err); got != tt.err.Error() {
				t.Errorf("%s: got %q without the advice, want %q", name, got, tt.err)
			}
			if polled != tt.polls {
				t.Errorf("%s: polled is %v, want %v", name, polled, tt.polls)
			}
		})
	}
}

func TestHungNodeDoesNotDelayTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const timeout = 5 * time.Second
		w := waitWatcher{timeout: timeout, diagnose: func(ctx context.Context) waitcause.Cause {
			<-ctx.Done()
			return stoppedCause
		}}

		start := time.Now()
		err := w.run(t.Context(), failAfter(timeout, operate.ErrUnknown))
		if late := time.Since(start) - timeout; late > 500*time.Millisecond {
			t.Errorf("the error %q came %v after the timeout", err, late)
		}
	})
}
