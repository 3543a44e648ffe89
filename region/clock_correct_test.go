package region_test

import (
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
	"unsafe"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region"
)

// outsideBubble has a monotonic reading, unlike the times in a synctest bubble.
var outsideBubble = time.Now()

// machineClocks holds how far each node's wall clock has jumped. The monotonic clocks are unaffected.
type machineClocks [3]atomic.Int64

func (m *machineClocks) source(i int) func() time.Time {
	return func() time.Time {
		now := time.Now()
		t := outsideBubble.Add(now.Add(time.Duration(m[i].Load())).Sub(outsideBubble))
		(*[2]int64)(unsafe.Pointer(&t))[1] = now.UnixNano() // package time cannot set the monotonic reading
		return t
	}
}

func (m *machineClocks) jump(by time.Duration, nodes ...int) {
	for _, i := range nodes {
		m[i].Add(int64(by))
	}
}

func withMachineClocks(t *testing.T, test func(*testing.T, *fixture, *machineClocks)) {
	synctest.Test(t, func(t *testing.T) {
		clocks := new(machineClocks)
		fx := newFixtureWith(t, fixtureConfig{
			place: place, regions: []string{place.Region}, logger: slog.New(slog.DiscardHandler),
			regionTime: clocks.source,
		})
		fx.lead(0)
		time.Sleep(1500 * time.Millisecond)
		test(t, fx, clocks)
	})
}

// wantAhead waits, and then checks how far every node's Region time is ahead of the bubble's clock.
func (fx *fixture) wantAhead(wait, want time.Duration) {
	fx.t.Helper()
	time.Sleep(wait)
	for i, n := range fx.nodes {
		if got := time.Until(time.UnixMilli(n.Now())).Round(time.Second); got != want {
			fx.t.Errorf("node %d is %v ahead, want %v", i+1, got, want)
		}
	}
}

const weekend = 60 * time.Hour

func TestRegionTimeAfterSleep(t *testing.T) {
	withMachineClocks(t, func(t *testing.T, fx *fixture, clocks *machineClocks) {
		clocks.jump(weekend, node1, node2, node3)
		var created kmsapi.CreateKeyResponse
		fx.do(0, "CreateKey", `{}`, &created)
		dated := time.UnixMilli(int64(*created.KeyMetadata.CreationDate))
		if got := time.Until(dated).Round(time.Minute); got != weekend {
			t.Errorf("the first request after the sleep is dated %v ahead, want %v", got, weekend)
		}
		fx.wantAhead(2*time.Second, weekend)
	})
}

func TestClockJumpWaitsForQuorum(t *testing.T) {
	withMachineClocks(t, func(_ *testing.T, fx *fixture, clocks *machineClocks) {
		fx.down.Store(true)
		clocks.jump(weekend, node1, node2, node3)
		fx.wantAhead(2*time.Second, onTime)
		fx.down.Store(false)
		fx.wantAhead(2*time.Second, weekend)
	})
}

func TestClockJumpOfOneNodeIsIgnored(t *testing.T) {
	withMachineClocks(t, func(_ *testing.T, fx *fixture, clocks *machineClocks) {
		// The last node reads only one other clock, so it cannot tell which of the two is wrong.
		others := fx.nodes[2].OtherNodes
		fx.nodes[2].SetNeighbours(region.Neighbours{Voters: 3, Others: others, OtherVoters: others[:1]})
		for i := range fx.nodes {
			for _, by := range []time.Duration{weekend, -weekend} {
				clocks.jump(by, i)
				fx.wantAhead(2*time.Second, onTime)
				fx.wantAhead(time.Minute, onTime)
				clocks.jump(-by, i)
			}
		}
	})
}

func TestFollowerFollowsOtherClocks(t *testing.T) {
	withMachineClocks(t, func(_ *testing.T, fx *fixture, clocks *machineClocks) {
		clocks.jump(weekend, node1, node2)
		fx.wantAhead(time.Minute, weekend)
	})
}

func TestFollowerStartsWithWrongClock(t *testing.T) {
	for _, off := range []time.Duration{weekend, -weekend} {
		synctest.Test(t, func(t *testing.T) {
			fx := newFixture(t, 0, off)
			fx.lead(0)
			for !fx.nodes[1].Ready() {
				time.Sleep(time.Millisecond)
			}
			fx.wantAhead(atOnce, onTime)
		})
	}
}

func TestFollowerStartsWithoutClockQuorum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fx := newFixture(t, 0, weekend)
		follower := fx.nodes[1]
		others := follower.OtherNodes
		follower.SetNeighbours(region.Neighbours{Voters: 3, Others: others})
		fx.lead(0)
		for !follower.Ready() {
			time.Sleep(time.Millisecond)
		}
		follower.SetNeighbours(region.Neighbours{Voters: 3, Others: others, OtherVoters: others})
		fx.wantAhead(2*time.Second, onTime)
	})
}
