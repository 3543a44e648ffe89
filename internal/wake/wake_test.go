package wake

import (
	"context"
	"errors"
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

func TestSleep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()

		// The deadline falls into the second sleep.
		for _, want := range []struct {
			slept time.Duration
			err   error
		}{{2 * time.Second, nil}, {time.Second, context.DeadlineExceeded}} {
			start := time.Now()
			err := Sleep(ctx, 2*time.Second)
			if slept := time.Since(start); slept != want.slept || !errors.Is(err, want.err) {
				t.Errorf("Sleep returned %v after %v, want %v after %v", err, slept, want.err, want.slept)
			}
		}
	})
}
