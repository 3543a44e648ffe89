package region_test

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region/peer/forward"
)

// Clocks implements region.Peers. Each direction takes the node's clockDelay.
func (fx *fixture) Clocks(ctx context.Context, addr string) (forward.Clocks, error) {
	if fx.down.Load() {
		return forward.Clocks{}, errDown
	}
	i := fx.index(addr)
	delay := func() {
		select {
		case <-time.After(time.Duration(fx.clockDelay[i].Load())):
		case <-ctx.Done():
		}
	}
	delay()
	clocks := fx.nodes[i].Clocks()
	delay()
	return clocks, ctx.Err()
}

// unreachable is a delay that outlasts every request.
const unreachable = time.Hour

const (
	node1, node2, node3 = 0, 1, 2
	onTime, atOnce      = 0, 0
)

func (fx *fixture) delayClocks(d time.Duration, nodes ...int) {
	for _, i := range nodes {
		fx.clockDelay[i].Store(int64(d))
	}
}

// wantWrite creates a key at a node. It checks how far the key's date is ahead of the bubble's clock, and that the
// write took at most the given virtual time.
func (fx *fixture) wantWrite(node int, ahead, within time.Duration) {
	fx.t.Helper()
	began := time.Now()
	var created kmsapi.CreateKeyResponse
	fx.do(node, "CreateKey", `{}`, &created)
	dated := time.UnixMilli(int64(*created.KeyMetadata.CreationDate))
	if got := time.Until(dated).Round(time.Minute); got != ahead {
		fx.t.Errorf("the key is dated %v ahead, want %v", got, ahead)
	}
	if took := time.Since(began); took > within {
		fx.t.Errorf("the write took %v, want at most %v", took, within)
	}
}

func TestKeptTimeBreaksTie(t *testing.T) {
	for _, wrong := range []int{0, 1} {
		for _, by := range []time.Duration{weekend, -weekend} {
			withMachineClocks(t, func(_ *testing.T, fx *fixture, clocks *machineClocks) {
				clocks.jump(weekend, node1, node2, node3) // the log's last date is now no help
				time.Sleep(2 * time.Second)
				fx.delayClocks(unreachable, node3)
				clocks.jump(by, wrong)
				time.Sleep(time.Minute)
				fx.lead(1)
				fx.wantWrite(node2, weekend, time.Second)
			})
		}
	}
}

func TestWritesWaitForAgreement(t *testing.T) {
	for _, wrong := range []int{0, 1} {
		synctest.Test(t, func(t *testing.T) {
			clocks := new(machineClocks)
			clocks.jump(-weekend, wrong)
			fx := newFixtureWith(t, fixtureConfig{
				place: place, regions: []string{place.Region}, logger: slog.New(slog.DiscardHandler),
				regionTime:     clocks.source,
				supportedLevel: func(context.Context) (uint32, error) { return 2, nil }, // the leader writes too
			})
			fx.delayClocks(unreachable, node3)
			fx.lead(0)
			_, _, err := fx.call(1, "CreateKey", "", `{}`)
			if code(err) != kmsapi.KMSInternalException {
				t.Fatalf("CreateKey returned %v, want KMSInternalException", err)
			}
			for _, want := range []string{"us-east-1/1 shows", "us-east-1/2 shows", "1 of 3 did not respond"} {
				if !strings.Contains(err.Error(), want) {
					t.Errorf("the error lacks %q: %v", want, err)
				}
			}
			if seq := fx.nodes[0].Store.Applied().Seq; seq != 0 {
				t.Errorf("the leader has dated %d records", seq)
			}
			fx.do(1, "ListKeys", `{}`, nil)

			fx.delayClocks(0, node3)
			fx.wantWrite(node2, onTime, time.Second)
			time.Sleep(time.Minute) // the requests from before the repair time out
			if got := fx.nodes[0].ClockHealth().TimeConflict; got != "" {
				t.Errorf("the leader still reports %q", got)
			}
		})
	}
}

func TestWriteAfterSleepOverSlowLinks(t *testing.T) {
	withMachineClocks(t, func(_ *testing.T, fx *fixture, clocks *machineClocks) {
		fx.delayClocks(4*time.Second, node1, node2, node3)
		clocks.jump(weekend, node1, node2, node3)
		fx.wantWrite(node1, weekend, 9*time.Second)
	})
}

func TestVoteFromBeforeSleepIsVoid(t *testing.T) {
	withMachineClocks(t, func(_ *testing.T, fx *fixture, clocks *machineClocks) {
		fx.delayClocks(time.Second, node1, node2, node3)
		fx.lead(1)
		time.Sleep(1500 * time.Millisecond) // the responses are in flight
		clocks.jump(weekend, node1, node2, node3)
		fx.wantWrite(node2, weekend, 3*time.Second)
	})
}

func TestNewLeaderDoesNotWaitForFrozenNode(t *testing.T) {
	withMachineClocks(t, func(_ *testing.T, fx *fixture, _ *machineClocks) {
		fx.delayClocks(unreachable, node1)
		fx.lead(1)
		fx.wantWrite(node2, onTime, atOnce)
	})
}

// Both clocks of the third node stood still, so it has seen no jump.
func TestNewLeaderWasPaused(t *testing.T) {
	withMachineClocks(t, func(_ *testing.T, fx *fixture, clocks *machineClocks) {
		clocks.jump(weekend, node1, node2)
		time.Sleep(2 * time.Second)
		fx.delayClocks(unreachable, node1)
		fx.lead(2)
		fx.wantWrite(node3, weekend, time.Second)
	})
}

// Regions on one machine must show the same time, or an effect in one is dated before its cause in another.
func TestVoteAllowsForRoundTrip(t *testing.T) {
	withMachineClocks(t, func(t *testing.T, fx *fixture, clocks *machineClocks) {
		fx.delayClocks(40300*time.Microsecond, node1, node2, node3)
		clocks.jump(weekend, node1, node2, node3)
		time.Sleep(2 * time.Second)
		for range 10 {
			time.Sleep(100 * time.Microsecond)
			if lag := time.Now().Add(weekend).UnixMilli() - fx.nodes[0].Now(); lag != 0 {
				t.Fatalf("Region time is %d ms behind", lag)
			}
		}
	})
}
