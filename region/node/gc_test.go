package node

import (
	"context"
	"fmt"
	"runtime"
	"runtime/debug"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/internal/wake"
)

func TestBusyPercent(t *testing.T) {
	for live, want := range map[uint64]int{0: 400, 6 << 20: 400, 20 << 20: 225, 48 << 20: 100, 96 << 20: 50, 10 << 30: 50} {
		if got := busyPercent(live, clusterHeadroom); got != want {
			t.Errorf("busyPercent(%d) = %d, want %d", live, got, want)
		}
	}
}

// TestTuneGCRespectsGOGC checks that the node tunes the collector only if GOGC is unset.
func TestTuneGCRespectsGOGC(t *testing.T) {
	const users = 77
	defer debug.SetGCPercent(debug.SetGCPercent(users))
	t.Setenv("GOGC", "77")
	TuneGC(t.Context())
	if now := debug.SetGCPercent(users); now != users {
		t.Errorf("GOGC=%d became %d", users, now)
	}
}

func TestNextCycleFollowsCollection(t *testing.T) {
	cycle := runtimeCollector().nextCycle()
	runtime.GC()
	<-cycle
}

// TestGCFollowsLoad checks that GOGC rises under load, and that memory is released once after each busy
// period, but neither under load nor during continued idleness.
func TestGCFollowsLoad(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var (
			mu              sync.Mutex
			live, allocated uint64 = 5 << 20, 0
			actions         []string
			cycles          wake.Signal
		)
		locked := func(f func()) {
			mu.Lock()
			defer mu.Unlock()
			f()
		}
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go tuneGC(ctx, collector{
			heap: func() (l, a uint64) {
				locked(func() { l, a = live, allocated })
				return l, a
			},
			nextCycle:  cycles.Wait,
			setPercent: func(percent int) { locked(func() { actions = append(actions, fmt.Sprint(percent)) }) },
			release:    func() { locked(func() { actions = append(actions, "release") }) },
		}, clusterHeadroom)
		for _, phase := range []struct {
			name           string
			live, perCycle uint64
			cycle          time.Duration
			want           []string
		}{
			{"idle after startup", 5 << 20, 3 << 20, time.Minute, []string{"400", "50", "release"}},
			{"load", 5 << 20, 20 << 20, 300 * time.Millisecond, []string{"400"}},
			{"load with a larger heap", 48 << 20, 48 << 20, 300 * time.Millisecond, []string{"100"}},
			{"idle after load", 48 << 20, 3 << 20, time.Minute, []string{"50", "release"}},
			{"still idle", 48 << 20, 3 << 20, time.Minute, nil},
		} {
			for range 100 {
				time.Sleep(phase.cycle)
				locked(func() { live, allocated = phase.live, allocated+phase.perCycle })
				cycles.Broadcast()
				synctest.Wait()
			}
			locked(func() {
				if !slices.Equal(actions, phase.want) {
					t.Errorf("%s: got actions %q, want %q", phase.name, actions, phase.want)
				}
				actions = nil
			})
		}
	})
}
