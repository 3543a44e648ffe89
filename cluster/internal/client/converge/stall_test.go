package converge

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/replication/relay"
)

// TestOnlyRelevantUpdatesRenewWait waits for a key that stays pending for two minutes, while a Region receives updates.
func TestOnlyRelevantUpdatesRenewWait(t *testing.T) {
	const stallTimeout, pendingFor = 30 * time.Second, 2 * time.Minute
	awaited, other := keyengine.Ref{KeyID: "awaited"}, keyengine.Ref{KeyID: "other"}
	for _, tc := range []struct {
		name     string
		change   func(a, b *relay.Backlog) // the reports, after the first second
		notReady bool
		want     time.Duration // when the wait ends
	}{
		{name: "no update", change: func(_, _ *relay.Backlog) {}, want: stallTimeout},
		{name: "the awaited key", change: func(_, b *relay.Backlog) { b.Received = []keyengine.Ref{awaited} }, want: pendingFor},
		{name: "another key", change: func(_, b *relay.Backlog) { b.Received = []keyengine.Ref{other} }, want: stallTimeout},
		{name: "too many to list", change: func(_, b *relay.Backlog) { b.ReceivedAll = false }, want: maxWait},
		{name: "the update waits for the log", want: stallTimeout, change: func(_, b *relay.Backlog) {
			b.Received = []keyengine.Ref{awaited}
			b.AwaitingLog = true
		}},
		{name: "a link is down", notReady: true, want: stallTimeout, change: func(a, b *relay.Backlog) {
			a.Links[0].LinkUp = false
			b.Received = []keyengine.Ref{awaited}
		}},
		{name: "a Region is silent", want: stallTimeout, change: func(a, b *relay.Backlog) {
			a.Links = nil
			b.Received = []keyengine.Ref{awaited}
		}},
	} {
		synctest.Test(t, func(t *testing.T) {
			start := time.Now()
			err := Wait(t.Context(), stallTimeout, func(context.Context, Round) (Round, bool, error) {
				a := &relay.Backlog{ReceivedAll: true, PendingAll: true, Links: []relay.Lag{{LinkUp: true}}}
				b := &relay.Backlog{ReceivedAll: true, PendingAll: true, Links: []relay.Lag{{LinkUp: true}}}
				if time.Since(start) < pendingFor {
					a.Pending = []relay.PendingKey{{Ref: awaited, To: "b"}}
				}
				if time.Since(start) > time.Second {
					tc.change(a, b)
				}
				return Round{"a": a, "b": b}, !tc.notReady, nil
			})
			took := time.Since(start)
			if converged := tc.want == pendingFor; converged == errors.Is(err, ErrStalled) || took < tc.want || took > tc.want+time.Second {
				t.Errorf("%s: the wait returned %v after %v, want it to end after %v", tc.name, err, took, tc.want)
			}
		})
	}
}
