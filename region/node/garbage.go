package node

import (
	"context"
	"os"
	"runtime/debug"
	"runtime/metrics"
	"time"
)

// How much garbage a process may hold however little of its memory is in use: that of one node, and one with a whole cluster, where each call
// makes the garbage of several processes.
const (
	spareBytes    = 16 << 20
	spareTogether = 3 * spareBytes
)

// A process that allocates hurryBytes between two looks would collect five times a second, and its slowest calls are those that meet a
// collection. For two seconds it has at least hurrySpare.
const (
	hurryBytes = spareBytes / 2
	hurrySpare = 2 * spareBytes
)

// garbagePercent is how much garbage, in percent of the memory in use, a node collects at. Go's own 100 has a young node,
// which uses little, collect several times a second, and a greater constant lets an old one grow to several times its size.
// Much of an old one is blocks of tables, which cost the collector nothing: so half as much garbage is enough there.
func garbagePercent(used, spare uint64) int {
	const step = 25 // a new value stops the process for a moment: not for every byte
	return int(min(max(100*spare/max(used, 1), 50), 400)) / step * step
}

// A process looks at itself so often that the first calls after a rest have room at once. It rests when it has allocated less than quietBytes
// between any two looks for two seconds.
const (
	garbageLook = 100 * time.Millisecond
	quietBytes  = 1 << 20
	restAfter   = int(2 * time.Second / garbageLook)
)

// rest says when a process gives memory back: once after each piece of work that left garbage.
// Go alone would keep that memory for minutes.
type rest struct {
	allocated uint64 // until the last look
	worked    uint64 // bytes allocated at work, since memory was given back
	quiet     int    // looks
	hurried   int    // looks to come
}

// due takes what was allocated until now, at each look.
func (r *rest) due(allocated, spare uint64) bool {
	lately := allocated - r.allocated
	r.allocated, r.quiet, r.hurried = allocated, r.quiet+1, max(r.hurried-1, 0)
	if lately > hurryBytes {
		r.hurried = restAfter
	}
	if lately > quietBytes {
		r.worked, r.quiet = r.worked+lately, 0
	}
	if r.quiet < restAfter || r.worked < spare {
		return false
	}
	r.worked = 0
	return true
}

// room is how much garbage there may be: a process that rests needs little.
func (r *rest) room(spare uint64) uint64 {
	switch {
	case r.hurried > 0:
		return max(spare, hurrySpare)
	case r.quiet >= restAfter:
		return spare / 8
	}
	return spare
}

// CollectGarbage tunes the collector of a process without a node as that of a node is, until ctx ends.
func CollectGarbage(ctx context.Context) { collectGarbage(ctx, spareBytes) }

// collectGarbage keeps the collector at garbagePercent until ctx ends, and gives memory back after work, unless GOGC says what the user
// wants. A limit in GOMEMLIMIT counts in any case.
func collectGarbage(ctx context.Context, spare uint64) {
	if os.Getenv("GOGC") != "" {
		return
	}
	heap := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/gc/heap/allocs:bytes"}}
	tick := time.NewTicker(garbageLook)
	defer tick.Stop()
	var r rest
	for last := 0; ; {
		metrics.Read(heap)
		if r.due(heap[1].Value.Uint64(), spare) {
			debug.FreeOSMemory()
		}
		if percent := garbagePercent(heap[0].Value.Uint64(), r.room(spare)); percent != last {
			debug.SetGCPercent(percent)
			last = percent
		}
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}
