package walltimer

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestTimerCountsSleep(t *testing.T) {
	const lifetime = time.Minute + time.Millisecond
	for sleep, want := range map[time.Duration]time.Duration{
		0:                lifetime,
		20 * time.Second: lifetime - 20*time.Second,
		time.Hour:        2 * pollInterval,
	} {
		synctest.Test(t, func(t *testing.T) {
			var slept atomic.Int64
			now := func() time.Time { return time.Now().Add(time.Duration(slept.Load())) }
			start := time.Now()
			fired := make(chan struct{})
			at(now, start.Add(lifetime), func() { close(fired) })
			time.Sleep(pollInterval * 3 / 2)
			slept.Store(int64(sleep))
			<-fired
			if got := time.Since(start); got != want {
				t.Errorf("with a sleep of %v, the timer fired after %v awake, want %v", sleep, got, want)
			}
		})
	}
}

func TestStop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		timer := At(time.Now().Add(time.Minute), func() { t.Error("a stopped timer fired") })
		time.Sleep(10 * pollInterval)
		timer.Stop()
		time.Sleep(time.Hour)
	})
}
