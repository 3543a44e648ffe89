package explore

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestStopwatchCountsOnlyWaiting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var expired atomic.Bool
		w := stopwatch{left: 15 * time.Second, expire: func() { expired.Store(true) }}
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

func TestLockstepEndsIfTheOtherInstanceIsBlocked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := &lockstep{timeout: time.Minute}
		start := time.Now()
		l.awaitTurn(t.Context(), 0)
		if time.Since(start) != 0 {
			t.Error("the first instance had to wait")
		}
		l.awaitTurn(t.Context(), 1)
		l.awaitTurn(t.Context(), 1)
		if got := time.Since(start); got != time.Minute {
			t.Errorf("the second instance waited for %v, want one timeout", got)
		}
	})
}
