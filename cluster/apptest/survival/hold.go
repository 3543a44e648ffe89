package survival

import (
	"context"
	"slices"
	"time"

	"github.com/meridian-kms/meridian/cluster/chaos"
)

const (
	// DefaultHangLimit is how long a generated outage waits for a failover.
	DefaultHangLimit = 15 * time.Second
	// returnTimeout is how long the next outage waits for a program that has left the Region.
	returnTimeout = time.Minute
)

// awaitReturn waits until a Region serves the program again, because an outage that no request meets tests
// nothing. After one wait in vain, it no longer waits for that Region.
func (r *run) awaitReturn(ctx context.Context, t *tracker, region string) {
	if _, waited := r.report.leftRegions[region]; waited {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, returnTimeout)
	defer cancel()
	earlier := t.count()
	for t.presenceIn(region).away {
		if ctx.Err() != nil {
			r.report.leftRegions[region] = t.count() > earlier
			return
		}
		sleepUntil(ctx, time.Now().Add(pollInterval))
	}
}

// holdOutage injects a generated outage, which lasts until [heldOutage.isOver] ends it. f.For is the limit. The
// result's For is a duration with which a schedule repeats the same outage.
func holdOutage(
	ctx context.Context, f chaos.Fault, t *tracker, inject func(context.Context, chaos.Fault) injection,
) injection {
	earlier := t.count()
	h := heldOutage{Fault: f, begin: time.Since(t.firstRequestAt), presence: t.presenceIn(impaired(f))}

	// A request may arrive just before the limit, and a second operation just before the first one's limit.
	f.For = 3*f.For + time.Second
	working := ctx
	ctx, release := context.WithCancel(ctx)
	undone := make(chan injection)
	go func() {
		result := inject(ctx, f)
		release()
		undone <- result
	}()
	for ctx.Err() == nil && !h.isOver(t.since(earlier)) {
		const pausePerRequest = 5 * time.Microsecond // leaves the CPU to a program that sends many
		sleepUntil(ctx, time.Now().Add(pollInterval+time.Duration(t.count()-earlier)*pausePerRequest))
	}
	undoing, outlasted := time.Since(t.firstRequestAt), working.Err() != nil
	impact := h.impact(t.since(earlier))
	release()
	result := <-undone
	result.stayed = impact.stayed()
	result.outlasted = outlasted && result.stayed
	result.undoing = undoing
	result.For = max(result.undoing-result.begin, 0).Truncate(scheduleStep) + scheduleStep
	return result
}

// mayWorkWithout reports whether a program that has stayed in a Region during an outage may have worked all the same,
// as with a cache that it refreshes now and then. A service without a load has no end that could show it.
func (o *Options) mayWorkWithout(in *injection) bool {
	named := slices.Contains(o.SurviveOutage, impaired(in.Fault))
	return named && in.stayed && (o.Load != "" || !o.Service)
}

// finishFaults tells the program that the faults have ended, and returns them all. working is done when the command or
// its load has exited.
//
// The requests do not show whether a program does without a Region or waits for it. If either may be true, one more
// outage therefore lasts until the program exits, or for the hang limit: a program that cannot finish has waited.
// One that finishes may have abandoned its work, which only a load or a check can tell.
func (r *run) finishFaults(
	working context.Context, t *tracker, faults []injection, inject injectFunc, notifyProgram func(),
) []injection {
	var last injection // repeats the latest such outage, because silence comes last and is the hardest form
	for _, f := range faults {
		if r.mayWorkWithout(&f) {
			last.Fault = f.Fault
		}
	}
	if last.Kind == "" || working.Err() != nil {
		notifyProgram()
		return faults
	}

	r.Note("taking %s down until the program ends, to learn whether it needs that Region", impaired(last.Fault))
	limit, earlier := r.hangLimit(), t.count()
	last.begin, last.For = time.Since(t.firstRequestAt), 3*limit
	last.At = last.begin.Truncate(scheduleStep)
	ctx, release := context.WithCancel(working)
	defer release()
	applied := make(chan chaos.Applied)
	go func() { applied <- inject(ctx, last.Fault) }()

	h := heldOutage{Fault: last.Fault, begin: last.begin}
	deadline := time.Now().Add(limit)
	for ctx.Err() == nil && time.Now().Before(deadline) && h.impact(t.since(earlier)).firstFailure == nil {
		sleepUntil(ctx, time.Now().Add(pollInterval))
	}
	notifyProgram()
	sleepUntil(ctx, time.Now().Add(limit))

	impact := h.impact(t.since(earlier))
	last.undoing, last.outlasted = time.Since(t.firstRequestAt), impact.stayed() && working.Err() != nil
	release()
	last.err = (<-applied).Error
	last.end = time.Since(t.firstRequestAt)
	last.For = (last.undoing - last.begin).Truncate(scheduleStep) + scheduleStep
	r.report.planned = append(r.report.planned, last.Fault)
	return append(faults, last)
}

// A heldOutage is a generated outage in progress. Its For is the time that the program has for a failover.
type heldOutage struct {
	chaos.Fault
	begin    time.Duration
	presence // of the program, when the outage began
}

// impact attributes the requests since the outage began, and returns what it has done to them so far.
func (h heldOutage) impact(requests []request, now time.Duration) Impact {
	outage := injection{Fault: h.Fault, begin: h.begin, undoing: now, end: now}
	return newTrace(requests).impacts([]injection{outage}, now)[0]
}

// isOver reports whether the outage has shown all that it can, given the requests since it began: the program has
// completed each affected operation in another Region, or it has had the time to. A shorter outage would let a
// retry succeed, and so hide a missing failover.
func (h heldOutage) isOver(requests []request, now time.Duration) bool {
	impact := h.impact(requests, now)
	first := slices.IndexFunc(requests, func(r request) bool { return r.cause != nil && r.unavailable })
	if first < 0 {
		return now-h.begin >= h.For || (now-h.begin >= minOutage && !h.expected)
	}

	withoutTimeout := false // a request is held that may never be given up
	worked := false         // the program has sent more than probes
	for _, r := range requests {
		if r.waiting && now-r.start >= h.For {
			return true
		}
		reaction := impact.operations[r.operation]
		if r.waiting && r.cause != nil && reaction != nil && r.start < reaction.firstFailure.end {
			withoutTimeout = true
		}
		worked = worked || workRank(r.operation) >= h.maxWorkRank
	}
	movedOn := worked && now-h.begin >= minOutage
	for _, r := range impact.operations {
		if r.firstFailure == nil {
			continue
		}
		// The margin lets the next operation of a job meet the outage too.
		movedOn = movedOn && r.failover.succeeded() && seconds(now-margin-r.firstFailure.start) >= r.failover.Seconds
	}
	return !withoutTimeout && (movedOn || now-requests[first].start >= h.For)
}
