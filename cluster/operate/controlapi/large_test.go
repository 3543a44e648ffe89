package controlapi

import (
	"context"
	"errors"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"testing/synctest"
)

func TestLargeRouteLimitsConcurrency(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var started atomic.Int32
		finish := make(chan struct{})
		rt := route{serve: func(request) (any, error) {
			started.Add(1)
			<-finish
			return []int{1}, nil
		}}.large()
		serve := func(ctx context.Context) (any, error) {
			return rt.serve(request{Request: httptest.NewRequestWithContext(ctx, "GET", "/", nil)})
		}

		const clients = 3 * maxLargeRequests
		for range clients {
			go func() {
				result, err := serve(t.Context())
				if text, _ := result.(encoded); err != nil || string(text) != "[1]\n" {
					t.Errorf("got %q, %v; want the encoded result", result, err)
				}
			}()
		}
		synctest.Wait()
		if n := started.Load(); n != maxLargeRequests {
			t.Errorf("%d requests run at once, want %d", n, maxLargeRequests)
		}

		gone, cancel := context.WithCancel(t.Context())
		cancel()
		if _, err := serve(gone); !errors.Is(err, context.Canceled) {
			t.Errorf("the request of a client that has left returned %v", err)
		}

		close(finish)
		synctest.Wait()
		if n := started.Load(); n != clients {
			t.Errorf("%d requests were served, want %d", n, clients)
		}
	})
}
