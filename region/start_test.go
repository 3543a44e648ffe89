package region_test

import (
	"context"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/region"
)

// Raft can elect a node before its Region exists. The leader's tasks must not call back into that half-built node.
func TestLeaderTasksWaitForBeforeStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fx := newFixtureWith(t, fixtureConfig{
			place:   place,
			regions: []string{place.Region},
			logger:  slog.New(slog.DiscardHandler),
		})
		fx.lead(0)
		time.Sleep(time.Second)
		fx.nodes[0].Close()

		var connected, called atomic.Bool
		c := fx.nodes[0].Config
		c.BeforeStart = func(*region.Region) {
			time.Sleep(10 * time.Second)
			connected.Store(true)
		}
		c.SupportedLevel = func(context.Context) (uint32, error) {
			if !connected.Load() {
				t.Error("a leader's task ran before BeforeStart had returned")
			}
			called.Store(true)
			return keyengine.FeatureLevel, nil
		}
		defer region.New(c).Close()

		time.Sleep(10 * time.Second)
		if !called.Load() {
			t.Error("the leader's tasks never ran")
		}
	})
}
