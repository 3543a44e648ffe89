package node

import (
	"context"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync/atomic"
	"time"
)

const (
	// Headroom is the garbage, in bytes, that a small heap accumulates between collections under load. A
	// process that hosts a whole cluster gets more, because each request allocates in several components.
	nodeHeadroom    = 24 << 20
	clusterHeadroom = 2 * nodeHeadroom
	// A process is idle once it has allocated less than idleBytes within idleAfter.
	idleBytes = 4 << 20
	idleAfter = 2 * time.Second
	// startupTime is how long a new process counts as busy.
	startupTime = time.Second
	// idlePercent is the GOGC value of an idle process.
	idlePercent = 50
)

// busyPercent returns the GOGC value, from 50 to 400, at which about headroom bytes of garbage
// accumulate between collections of a live heap of the given size. Go's default of 100 collects a small
// heap many times per second, while a larger constant would let a large heap grow severalfold. A large
// heap is mostly cached table blocks, which are cheap to scan, so 50 is enough for it.
func busyPercent(live, headroom uint64) int {
	const step = 25 // round, because SetGCPercent briefly stops the world
	return int(min(max(100*headroom/max(live, 1), idlePercent), 400)) / step * step
}

// collector is the part of the Go runtime that tuneGC uses.
type collector struct {
	heap       func() (live, allocated uint64) // in bytes; allocated is cumulative
	nextCycle  func() <-chan struct{}          // closed after the next collection
	setPercent func(int)
	release    func() // returns free memory to the OS
}

func runtimeCollector() collector {
	samples := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/gc/heap/allocs:bytes"}}
	return collector{
		heap: func() (live, allocated uint64) {
			metrics.Read(samples)
			return samples[0].Value.Uint64(), samples[1].Value.Uint64()
		},
		nextCycle: func() <-chan struct{} {
			done := make(chan struct{})
			runtime.AddCleanup(new(*byte), func(done chan struct{}) { close(done) }, done)
			return done
		},
		setPercent: func(percent int) { debug.SetGCPercent(percent) },
		release:    debug.FreeOSMemory,
	}
}

// tuning is set while a goroutine tunes the collector, which all nodes in a process share.
var tuning atomic.Bool

// TuneGC trades memory for fewer garbage collections while the process is busy, and returns the memory
// to the OS afterwards, which the Go runtime alone would do only after minutes. It blocks until ctx is
// done, unless the user set GOGC or another call is active. GOMEMLIMIT applies either way.
func TuneGC(ctx context.Context) { tuneProcess(ctx, nodeHeadroom) }

// tuneProcess implements TuneGC.
func tuneProcess(ctx context.Context, headroom uint64) {
	if os.Getenv("GOGC") != "" {
		return
	}
	if alreadyTuning := tuning.Swap(true); alreadyTuning {
		return
	}
	defer tuning.Store(false)
	tuneGC(ctx, runtimeCollector(), headroom)
}

// tuneGC alternates between busy and idle settings. An idle process runs no timer here: collections
// themselves signal that it is allocating again.
func tuneGC(ctx context.Context, gc collector, headroom uint64) {
	startup, cancel := context.WithTimeout(ctx, startupTime)
	defer cancel()
	whileBusy(startup, gc, headroom)
	for ctx.Err() == nil {
		gc.setPercent(idlePercent)
		gc.release()
		whileIdle(ctx, gc)
		whileBusy(ctx, gc, headroom)
	}
}

// whileBusy adapts GOGC to the live heap after each collection, until the process is idle.
func whileBusy(ctx context.Context, gc collector, headroom uint64) {
	check := time.NewTicker(idleAfter)
	defer check.Stop()
	_, before := gc.heap()
	for percent := 0; ctx.Err() == nil; {
		cycle := gc.nextCycle()
		live, _ := gc.heap()
		if wanted := busyPercent(live, headroom); wanted != percent {
			percent = wanted
			gc.setPercent(percent)
		}
		select {
		case <-ctx.Done():
		case <-cycle:
		case <-check.C:
			_, allocated := gc.heap()
			if allocated-before < idleBytes {
				return
			}
			before = allocated
		}
	}
}

// whileIdle blocks until the process allocates faster than an idle one between two collections.
func whileIdle(ctx context.Context, gc collector) {
	for {
		_, before := gc.heap()
		start := time.Now()
		select {
		case <-ctx.Done():
			return
		case <-gc.nextCycle():
		}
		_, allocated := gc.heap()
		idleBudgets := float64(allocated-before) / idleBytes
		idlePeriods := float64(time.Since(start)) / float64(idleAfter)
		if idleBudgets > idlePeriods {
			return
		}
	}
}
