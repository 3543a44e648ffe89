package node

import (
	"context"
	"runtime/debug"
	"slices"
	"testing"
)

func TestGarbagePercent(t *testing.T) {
	for used, want := range map[uint64]int{0: 400, 1 << 20: 400, 6 << 20: 250, 10 << 20: 150, 20 << 20: 75, 32 << 20: 50, 64 << 20: 50, 10 << 30: 50} {
		if got := garbagePercent(used, spareBytes); got != want {
			t.Errorf("%d bytes in use: %d %%, want %d", used, got, want)
		}
	}
}

// TestTheUserSaysWhenToCollect: GOGC stays what it is, and only without it a node sets its own value.
func TestTheUserSaysWhenToCollect(t *testing.T) {
	const users = 77
	defer debug.SetGCPercent(debug.SetGCPercent(users))
	once, cancel := context.WithCancel(t.Context())
	cancel()
	t.Setenv("GOGC", "77")
	collectGarbage(once, spareBytes)
	if now := debug.SetGCPercent(users); now != users {
		t.Errorf("GOGC=%d became %d", users, now)
	}
	t.Setenv("GOGC", "")
	collectGarbage(once, spareBytes)
	if now := debug.SetGCPercent(users); now < 50 || now > 400 {
		t.Errorf("without GOGC a node collects at %d %%", now)
	}
}

// TestMemoryIsGivenBackOnceAfterWork, and neither under load nor by a node that only idles.
func TestMemoryIsGivenBackOnceAfterWork(t *testing.T) {
	const idle, busy = 100 << 10, 50 << 20
	var r rest
	var allocated uint64
	var given []int
	for look, bytes := range slices.Concat(slices.Repeat([]uint64{idle}, 1000), []uint64{busy, busy, idle, busy}, slices.Repeat([]uint64{idle}, 1000)) {
		if allocated += bytes; r.due(allocated, spareBytes) {
			given = append(given, look)
		}
	}
	if !slices.Equal(given, []int{1003 + restAfter}) {
		t.Errorf("memory was given back at the looks %v", given)
	}
}

// TestRoomForGarbageFollowsTheWork up at once, and down after two seconds.
func TestRoomForGarbageFollowsTheWork(t *testing.T) {
	var r rest
	var allocated uint64
	for i, step := range []struct {
		looks       int
		bytes, room uint64
	}{
		{restAfter, 100 << 10, spareBytes / 8},
		{1, 2 << 20, spareBytes},
		{1, 50 << 20, hurrySpare},
		{restAfter - 1, 2 << 20, hurrySpare},
		{1, 2 << 20, spareBytes},
		{1, 50 << 20, hurrySpare},
		{restAfter, 100 << 10, spareBytes / 8},
	} {
		for range step.looks {
			allocated += step.bytes
			r.due(allocated, spareBytes)
		}
		if room := r.room(spareBytes); room != step.room {
			t.Errorf("step %d: there is room for %d bytes of garbage, want %d", i, room, step.room)
		}
	}
}
