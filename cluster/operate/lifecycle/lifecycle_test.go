package lifecycle

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func nothing(context.Context) error { return nil }

func TestOperationsRunOneAtATime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, start := New(), time.Now()
		var finished context.Context
		_ = o.Do(t.Context(), func(ctx context.Context) error {
			finished = context.WithoutCancel(ctx)
			return o.Do(ctx, nothing) // nested, so it must not wait
		})
		go o.Do(t.Context(), func(context.Context) error {
			time.Sleep(time.Minute)
			return nil
		})
		synctest.Wait()

		shortCtx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := o.Do(shortCtx, nothing); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Do with an expiring context = %v", err)
		}
		if err := o.Do(finished, nothing); err != nil || time.Since(start) != time.Minute {
			t.Errorf("Do with the context of a finished operation = %v after %v, want a wait of 1m", err, time.Since(start))
		}
	})
}

func TestCloseCancelsAndWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, start := New(), time.Now()
		results := make(chan error, 2)
		for range 2 { // one runs and one waits
			go func() {
				results <- o.Do(t.Context(), func(ctx context.Context) error {
					<-ctx.Done()
					time.Sleep(time.Second)
					return context.Cause(ctx)
				})
			}()
		}
		synctest.Wait()
		o.Close()
		if waited := time.Since(start); waited != time.Second {
			t.Errorf("Close waited %v, want 1s", waited)
		}
		for _, err := range []error{<-results, <-results, o.Do(t.Context(), nothing)} {
			if !errors.Is(err, ErrClosed) {
				t.Errorf("Do = %v, want ErrClosed", err)
			}
		}
	})
}

func TestNothingRunsAfterClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := New()
		for range 100 { // select chooses at random between the free slot and the shutdown
			o.Close()
			if err := o.Do(t.Context(), nothing); !errors.Is(err, ErrClosed) {
				t.Fatalf("Do = %v, want ErrClosed", err)
			}
		}
	})
}

func TestRepairJoinsOnlyOperationsThatWait(t *testing.T) {
	for _, tt := range []struct {
		first, second Mode
		wait          time.Duration
	}{
		{Waiting, Repair, 0},
		{Repair, Repair, 0},
		{Exclusive, Repair, time.Minute},
		{Waiting, Waiting, time.Minute},
		{Repair, Exclusive, time.Minute},
	} {
		synctest.Test(t, func(t *testing.T) {
			o, start := New(), time.Now()
			go o.Run(t.Context(), tt.first, func(context.Context) error {
				time.Sleep(time.Minute)
				return nil
			})
			synctest.Wait()

			err := o.Run(t.Context(), tt.second, func(ctx context.Context) error { return o.Do(ctx, nothing) })
			if err != nil || time.Since(start) != tt.wait {
				t.Errorf("mode %d beside %d = %v after %v, want a wait of %v", tt.second, tt.first, err, time.Since(start), tt.wait)
			}
			o.Close()
			if time.Since(start) != time.Minute {
				t.Errorf("Close returned after %v, before the first operation", time.Since(start))
			}
		})
	}
}
