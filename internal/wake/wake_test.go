package wake

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func closed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

func TestBroadcastWakesOnlyEarlierWaiters(t *testing.T) {
	var s Signal
	s.Broadcast()
	first, second := s.Wait(), s.Wait()
	if closed(first) || closed(second) {
		t.Fatal("a broadcast woke later waiters")
	}
	s.Broadcast()
	if !closed(first) || !closed(second) {
		t.Error("a broadcast missed a waiter")
	}
	if closed(s.Wait()) {
		t.Error("the signal stayed set after a broadcast")
	}
}

func TestTicksAreAligned(t *testing.T) {
	const ms = time.Millisecond
	synctest.Test(t, func(t *testing.T) {
		start := time.Now() // midnight
		var got []time.Duration
		for _, work := range []time.Duration{0, 130 * ms, 199 * ms, 450 * ms} {
			time.Sleep(work)
			got = append(got, (<-Tick(200 * ms)).Sub(start))
		}
		if want := []time.Duration{200 * ms, 400 * ms, 800 * ms, 1400 * ms}; !slices.Equal(got, want) {
			t.Errorf("ticks at %v, want %v", got, want)
		}
	})
}
