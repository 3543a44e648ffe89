package node

import (
	"context"
	"os"
	"runtime/debug"
	"runtime/metrics"
	"time"
)

// GC headroom is the garbage, in bytes, that a small heap may accumulate between collections. A
// process that hosts a whole cluster gets more, because each request allocates in several
// components.
const (
	nodeHeadroom    = 16 << 20
	clusterHeadroom = 3 * nodeHeadroom
)

// A process that allocates more than burstBytes in one 100 ms polling interval would run the GC
// five times per second, which raises tail latency. For the next two seconds, it may therefore
// accumulate at least burstHeadroom bytes of garbage between collections.
const (
	burstBytes    = nodeHeadroom / 2
	burstHeadroom = 2 * nodeHeadroom
)

// gcPercent returns the GOGC value, from 50 to 400, at which about headroom bytes of garbage
// accumulate between collections when the live heap is used bytes. Go's default of 100 collects a
// small heap several times per second, while a larger constant would let a large heap grow
// severalfold. A large heap is mostly cached table blocks, which are cheap to scan, so 50 is enough
// for it.
func gcPercent(used, headroom uint64) int {
	const step = 25 // round, because SetGCPercent briefly stops the world
	return int(min(max(100*headroom/max(used, 1), 50), 400)) / step * step
}

// The heap is polled often so that the first requests after an idle period get GC headroom quickly.
// A process is idle once it has allocated at most idleBytes per poll for two seconds.
const (
	gcPollInterval = 100 * time.Millisecond
	idleBytes      = 1 << 20
	idlePolls      = int(2 * time.Second / gcPollInterval)
)

// gcTuner tracks the allocation rate to choose the GC headroom and to release memory to the OS once
// after each busy period. The Go runtime alone would keep that memory for minutes.
type gcTuner struct {
	allocated      uint64 // cumulative bytes allocated at the last poll
	busyBytes      uint64 // bytes allocated while busy since memory was last released
	idleCount      int    // consecutive idle polls
	burstPollsLeft int    // polls left with burst headroom
}

// poll records the cumulative bytes allocated and reports whether to release memory to the OS now.
func (g *gcTuner) poll(allocated, headroom uint64) bool {
	delta := allocated - g.allocated
	g.allocated, g.idleCount, g.burstPollsLeft = allocated, g.idleCount+1, max(g.burstPollsLeft-1, 0)
	if delta > burstBytes {
		g.burstPollsLeft = idlePolls
	}
	if delta > idleBytes {
		g.busyBytes, g.idleCount = g.busyBytes+delta, 0
	}
	if g.idleCount < idlePolls || g.busyBytes < headroom {
		return false
	}
	g.busyBytes = 0
	return true
}

// headroom returns the bytes of garbage to allow: more than base during a burst, and less when
// idle.
func (g *gcTuner) headroom(base uint64) uint64 {
	switch {
	case g.burstPollsLeft > 0:
		return max(base, burstHeadroom)
	case g.idleCount >= idlePolls:
		return base / 8
	}
	return base
}

// TuneGC applies a node's garbage collector tuning to a process that runs no node. It blocks until
// ctx is done.
func TuneGC(ctx context.Context) { tuneGC(ctx, nodeHeadroom) }

// tuneGC adjusts GOGC to the heap size and allocation rate, and releases memory after busy periods,
// until ctx is done. It does nothing if the user set GOGC. GOMEMLIMIT applies either way.
func tuneGC(ctx context.Context, headroom uint64) {
	if os.Getenv("GOGC") != "" {
		return
	}
	heap := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/gc/heap/allocs:bytes"}}
	tick := time.NewTicker(gcPollInterval)
	defer tick.Stop()
	var tuner gcTuner
	for last := 0; ; {
		metrics.Read(heap)
		if tuner.poll(heap[1].Value.Uint64(), headroom) {
			debug.FreeOSMemory()
		}
		if percent := gcPercent(heap[0].Value.Uint64(), tuner.headroom(headroom)); percent != last {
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
