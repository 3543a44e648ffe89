package explore

import (
	"context"
	"errors"
	"strconv"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestStopwatchCountsOnlyWaiting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var expired atomic.Bool
		w := stopwatch{remaining: 15 * time.Second, expire: func() { expired.Store(true) }}
		first, second := w.start(), w.start() // overlapping waits count once
		time.Sleep(4 * time.Second)
		first()
		time.Sleep(2 * time.Second)
		second()
		time.Sleep(time.Hour)

		abandoned := w.start()
		time.Sleep(4 * time.Second)
		w.stopAll()
		time.Sleep(time.Hour)

		w.start()
		abandoned()
		time.Sleep(5*time.Second - time.Millisecond)
		if expired.Load() {
			t.Fatal("expired early")
		}
		time.Sleep(2 * time.Millisecond)
		if !expired.Load() {
			t.Fatal("did not expire after 15 s of waiting")
		}
	})
}

func TestWatchdog(t *testing.T) {
	wait := func(w *watchdog, id string) {
		abandon := w.hold(id)
		time.Sleep(4 * time.Second)
		abandon()
	}
	failOver := func(w *watchdog, id string) {
		wait(w, id)
		wait(w, id)
		w.succeed()
	}
	for name, c := range map[string]struct {
		step  func(w *watchdog, id string)
		steps int
		total bool
		want  error
	}{
		"failover":              {failOver, 100, false, nil},
		"failover with a total": {failOver, 2, true, errWaited},
		"cache":                 {wait, 10, false, nil},
		"no invocation IDs":     {func(w *watchdog, _ string) { wait(w, "") }, 10, false, nil},
		"retries of the SDK":    {func(w *watchdog, _ string) { wait(w, "same") }, 4, false, errWaited},
		"endless loop":          {wait, 100, false, errStalled},
		"loop after a failover": {func(w *watchdog, id string) {
			if id == "0" {
				failOver(w, id)
			}
			wait(w, id)
		}, 100, false, errStalled},
		"stuck threads": {func(w *watchdog, id string) {
			w.hold(id)
			time.Sleep(time.Second)
			w.succeed()
		}, 100, false, errStalled},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, stop := context.WithCancelCause(t.Context())
			w := &watchdog{waitLimit: DefaultHangLimit, total: c.total, runLimit: time.Minute, stop: stop}
			w.start()
			for i := range c.steps {
				c.step(w, strconv.Itoa(i))
			}
			w.end()
			time.Sleep(time.Hour)
			if got := context.Cause(ctx); !errors.Is(got, c.want) {
				t.Errorf("%s: got %v, want %v", name, got, c.want)
			}
		})
	}
}

func TestProgressAtTheTimeoutIsInconclusive(t *testing.T) {
	f := fault("hang:" + east)
	verdict := func(progressed bool, stoppedBy error) Verdict {
		r := &recording{fault: f, hits: 1, watchdog: watchdog{progressed: progressed}}
		v, _ := classify(&observation{recording: r, exit: Exit{TimedOut: true}, stoppedBy: stoppedBy}, nil, true)
		return v
	}
	if verdict(false, nil) != Hang || verdict(true, errStalled) != Hang {
		t.Error("a command without progress does not hang")
	}
	r := &Report{Runs: []*Run{{Fault: f, Verdict: verdict(true, nil)}}}
	r.ApplyKnown(Known{f: {Verdict: Failure}})
	wantText(t, r.Summary, "Inconclusive: 1 run did not finish within --timeout, out of 1")
	known, err := ParseKnown(Known{}.Updated(r))
	must(t, err)
	r.ApplyKnown(known)
	if known[f].Verdict != Hang || r.Problem != "" || r.Obsolete != nil {
		t.Errorf("with %v: %s", known, r)
	}
}
