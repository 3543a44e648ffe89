package chaos_test

import (
	"context"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/internal/wake"
	"github.com/meridian-kms/meridian/region/peer/fault"
)

// maxStableRTT is the longest round-trip time between a Region's nodes at which the Region must keep
// its leader. It is just below Raft's leader lease.
const maxStableRTT = 240 * time.Millisecond

// TestLeaderIsStableOnSlowLinks runs the stability check at its limit.
func TestLeaderIsStableOnSlowLinks(t *testing.T) {
	sizetest.Slow(t)
	t.Run("idle", func(t *testing.T) { checkLeaderIsStable(t, 0, maxStableRTT, 0) })
	t.Run("busy", func(t *testing.T) { checkLeaderIsStable(t, 0, maxStableRTT, 2) })
}

// TestStabilitySearch runs the stability check with random round-trip times and loads: once, or once for
// each minute of MERIDIAN_TEST_SIZE.
func TestStabilitySearch(t *testing.T) {
	sizetest.Slow(t)
	minutes := int(sizetest.Duration(t, 0).Minutes())
	s := search{more: func(played int, _ *counters) bool { return played <= minutes }}
	s.play = func(t *testing.T, a attempt, _ *counters) *violation {
		r := rand.New(rand.NewPCG(a.Seed, 2))
		rtt := time.Duration(1+r.Int64N(maxStableRTT.Milliseconds())) * time.Millisecond
		checkLeaderIsStable(t, a.Seed, rtt, r.IntN(2)*(1+r.IntN(3)))
		return nil
	}
	s.run(t)
}

// checkLeaderIsStable checks that a Region keeps its leader while nothing fails. Its nodes are rtt
// apart, and the given number of clients create keys.
func checkLeaderIsStable(t *testing.T, seed uint64, rtt time.Duration, writers int) {
	const region, settling, observed = "us-east-1", 10 * time.Second, 20 * time.Second
	inBubble(t, seed, func(t *testing.T) {
		c := bubbletest.New(t, bubbletest.Options{Options: operate.Options{Regions: []string{region}, Nodes: 3}})
		nodes := c.File.Nodes()
		for i, a := range nodes {
			for _, b := range nodes[:i] {
				kmstest.OK(t, c.AddFaults(t.Context(), fault.Rule{Kind: fault.Delay, A: a, B: b, Latency: rtt / 2}))
			}
		}
		time.Sleep(settling) // the sudden step in latency may itself end a lease
		leaderAndTerm := func() (string, uint64) {
			status, err := c.Client().Status(t.Context())
			kmstest.OK(t, err)
			return status.Regions[0].Leader, status.Regions[0].Term
		}
		leader, term := leaderAndTerm()

		ctx, cancel := context.WithTimeout(t.Context(), observed)
		defer cancel()
		var clients sync.WaitGroup
		for range writers {
			clients.Go(func() {
				for user := c.KMS(region); ctx.Err() == nil; wake.Sleep(ctx, 100*time.Millisecond) {
					if _, err := user.CreateKey(t.Context(), nil); err != nil {
						t.Errorf("round trip of %v: %v", rtt, err)
					}
				}
			})
		}
		<-ctx.Done()
		clients.Wait()
		if laterLeader, laterTerm := leaderAndTerm(); leader == "" || laterLeader != leader || laterTerm != term {
			t.Errorf("round trip of %v, %d writers: leader %q of term %d was followed by %q of term %d",
				rtt, writers, leader, term, laterLeader, laterTerm)
		}
	})
}
