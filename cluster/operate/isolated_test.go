package operate_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/region/peer/fault"
)

func TestWaitsAllowForInjectedFaults(t *testing.T) {
	sizetest.Slow(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := bubbletest.New(t, bubbletest.Options{Options: operate.Options{Regions: []string{east}, Nodes: 3}})
		ctx := t.Context()
		awaitReady := func() error {
			limited, cancel := context.WithTimeout(ctx, 20*time.Second)
			defer cancel()
			return c.AwaitReady(limited)
		}
		leader, follower := c.Leader(east), east+"/1"
		if follower == leader {
			follower = east + "/2"
		}

		for _, rule := range []fault.Rule{
			{Kind: fault.Partition, A: leader, B: follower},
			{Kind: fault.Partition, A: east, B: follower, OneWay: true},
			{Kind: fault.Drop, A: follower, B: east, P: 1},
		} {
			must(t, c.Heal(ctx, "", ""))
			must(t, c.AddFaults(ctx, rule))
			must(t, c.Restart(ctx, follower))
			must(t, awaitReady())
		}
		wantError(t, c.RollingRestart(ctx, east), operate.ErrUnknown, "still injected: drop "+follower)

		split := fault.Rule{Kind: fault.Partition, A: east, B: east}
		must(t, c.AddFaults(ctx, split))
		wantError(t, awaitReady(), operate.ErrIncomplete, "cannot elect a leader", split.String())

		// A fault that expires is worth waiting for.
		split.Until = time.Now().Add(35 * time.Second)
		must(t, c.AddFaults(ctx, split))
		time.Sleep(10 * time.Second)
		wantError(t, awaitReady(), operate.ErrUnknown, "a leader of "+east, split.String())
		must(t, awaitReady())
	})
}
