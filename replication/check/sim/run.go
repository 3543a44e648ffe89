package sim

import (
	"cmp"
	"context"
	"io"
	"runtime"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// Run simulates consecutive seeds until it reaches the seed count, time limit or failure limit in
// o, or ctx is done.
func Run(ctx context.Context, o Options) Report {
	if o.Seeds == 0 && o.For == 0 {
		o.Seeds = 1
	}
	if o.Workers <= 0 {
		o.Workers = runtime.GOMAXPROCS(0)
	}
	if o.MaxFailures <= 0 {
		o.MaxFailures = 10
	}
	start := time.Now()
	defer debug.SetGCPercent(debug.SetGCPercent(1600)) // small live heap, high allocation rate
	var (
		next, failed atomic.Uint64
		wait         sync.WaitGroup
		mu           sync.Mutex
		report       = Report{Coverage: Coverage{}}
	)
	// nextSeed hands out the next seed to a worker, unless a limit has been reached.
	nextSeed := func() (uint64, bool) {
		timeIsUp := o.For > 0 && time.Since(start) >= o.For
		if ctx.Err() != nil || timeIsUp || failed.Load() >= uint64(o.MaxFailures) {
			return 0, false
		}
		n := next.Add(1) - 1
		return o.Base + n, o.Seeds == 0 || n < o.Seeds
	}
	for range o.Workers {
		wait.Go(func() {
			w := newSimulation(o)
			var seeds uint64
			var failures []*Failure
			for {
				seed, ok := nextSeed()
				if !ok {
					break
				}
				seeds++
				if f := w.run(seed); f != nil {
					failed.Add(1)
					failures = append(failures, f)
				}
			}
			mu.Lock()
			defer mu.Unlock()
			report.Seeds += seeds
			report.Steps += w.steps
			report.Failures = append(report.Failures, failures...)
			report.Coverage.add(w.coverage)
		})
	}
	wait.Wait()
	report.Elapsed = time.Since(start)
	slices.SortFunc(report.Failures, func(a, b *Failure) int { return cmp.Compare(a.Seed, b.Seed) })
	return report
}

// Trace runs one seed and writes a step-by-step trace to out. It returns the invariant violation,
// if any.
func Trace(seed uint64, o Options, out io.Writer) *Failure {
	w := newSimulation(o)
	w.trace = out
	return w.run(seed)
}
