package node

import (
	"context"
	"runtime/debug"
	"slices"
	"testing"
)

func TestGCPercent(t *testing.T) {
	for used, want := range map[uint64]int{0: 400, 1 << 20: 400, 6 << 20: 250, 10 << 20: 150, 20 << 20: 75, 32 << 20: 50, 64 << 20: 50, 10 << 30: 50} {
		if got := gcPercent(used, nodeHeadroom); got != want {
			t.Errorf("%d bytes in use: %d %%, want %d", used, got, want)
		}
	}
}

// TestTuneGCRespectsGOGC checks that the node tunes the collector only if GOGC is unset.
func TestTuneGCRespectsGOGC(t *testing.T) {
	const users = 77
	defer debug.SetGCPercent(debug.SetGCPercent(users))
	once, cancel := context.WithCancel(t.Context())
	cancel()
	t.Setenv("GOGC", "77")
	tuneGC(once, nodeHeadroom)
	if now := debug.SetGCPercent(users); now != users {
		t.Errorf("GOGC=%d became %d", users, now)
	}
	t.Setenv("GOGC", "")
	tuneGC(once, nodeHeadroom)
	if now := debug.SetGCPercent(users); now < 50 || now > 400 {
		t.Errorf("without GOGC a node collects at %d %%", now)
	}
}

// TestMemoryIsReleasedOnceAfterLoad checks that memory is released to the OS exactly once after a
// busy period, and never under load or during continued idleness.
func TestMemoryIsReleasedOnceAfterLoad(t *testing.T) {
	const idle, busy = 100 << 10, 50 << 20
	var r gcTuner
	var allocated uint64
	var given []int
	for poll, bytes := range slices.Concat(slices.Repeat([]uint64{idle}, 1000), []uint64{busy, busy, idle, busy}, slices.Repeat([]uint64{idle}, 1000)) {
		if allocated += bytes; r.poll(allocated, nodeHeadroom) {
			given = append(given, poll)
		}
	}
	if !slices.Equal(given, []int{1003 + idlePolls}) {
		t.Errorf("memory was released at polls %v", given)
	}
}

// TestGCHeadroomFollowsLoad checks that GC headroom grows immediately and shrinks after two
// seconds.
func TestGCHeadroomFollowsLoad(t *testing.T) {
	var r gcTuner
	var allocated uint64
	for i, step := range []struct {
		polls       int
		bytes, room uint64
	}{
		{idlePolls, 100 << 10, nodeHeadroom / 8},
		{1, 2 << 20, nodeHeadroom},
		{1, 50 << 20, burstHeadroom},
		{idlePolls - 1, 2 << 20, burstHeadroom},
		{1, 2 << 20, nodeHeadroom},
		{1, 50 << 20, burstHeadroom},
		{idlePolls, 100 << 10, nodeHeadroom / 8},
	} {
		for range step.polls {
			allocated += step.bytes
			r.poll(allocated, nodeHeadroom)
		}
		if room := r.headroom(nodeHeadroom); room != step.room {
			t.Errorf("step %d: headroom is %d bytes, want %d", i, room, step.room)
		}
	}
}
