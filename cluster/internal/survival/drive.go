package survival

import (
	"context"
	"fmt"
	"time"

	"github.com/meridian-kms/meridian/cluster/chaos"
	"github.com/meridian-kms/meridian/cluster/internal/command"
	"github.com/meridian-kms/meridian/cluster/view"
)

const (
	// shutdownGrace is how long a service may take to exit after SIGTERM, as in Kubernetes.
	shutdownGrace = 30 * time.Second
	// convergeTimeout bounds the waits for replication before the command and before the check.
	convergeTimeout = 30 * time.Second
)

// drive runs the user's command, injects faults from its first KMS request on, and records the outcome in
// r.report. It then runs the user's check script, if the command succeeded or is a service that ran until
// it was stopped. A failure of either is part of the report, not an error.
func (r *run) drive(ctx context.Context, inject func(context.Context, chaos.Fault) chaos.Applied) error {
	requests, err := newTracker(ctx, r.api)
	if err != nil {
		return fmt.Errorf("read the request log: %w", err)
	}
	var output transcript
	p, err := r.start(r.Command, &output)
	if err != nil {
		return fmt.Errorf("the command cannot start: %w", err)
	}
	alive, exited := context.WithCancel(ctx) // done when the command exits
	defer exited()
	go func() {
		<-p.Exited()
		exited()
	}()
	go requests.follow(alive)

	var faults []injection
	r.Note("waiting for the command's first KMS request")
	exitTimeout := r.Timeout
	select {
	case <-requests.began:
		faults = r.injectFaults(alive, requests, inject)
	case <-alive.Done():
	case <-time.After(r.Timeout):
		exitTimeout = 0 // the command has used up its time without a request
	}
	ended := r.endCommand(ctx, p, requests, exitTimeout)
	r.forgetGroup() // cleanup no longer has to kill the command's process group
	if err := requests.poll(context.WithoutCancel(ctx)); err != nil {
		return fmt.Errorf("read the request log: %w", err)
	}
	r.report.observe(requests, faults, &output, ended)
	if r.Check == "" || ctx.Err() != nil || (!r.report.Exit.OK() && !r.report.stopped) {
		return nil
	}
	r.awaitReplication(ctx)
	exit, err := r.shell(ctx, r.Check)
	r.report.Check = &exit
	return err
}

// injectFaults plays the schedule until For has passed or ctx is done, and undoes the faults.
func (r *run) injectFaults(
	ctx context.Context, requests *tracker, inject func(context.Context, chaos.Fault) chaos.Applied,
) []injection {
	schedule := r.Schedule
	if schedule == nil {
		schedule = r.Generate(chaos.ShapeOf(r.cluster), requests.home)
	}
	r.report.Schedule = schedule.String()
	r.Note("%s in %v; seed %d", view.Count(len(schedule), "fault"), r.For, r.Seed)
	zero := requests.zero
	ctx, cancel := context.WithDeadline(ctx, zero.Add(r.For))
	defer cancel()
	faults := play(ctx, schedule, zero, r.Schedule == nil, func(ctx context.Context, f chaos.Fault) injection {
		r.Note("%6.2f s  %s", time.Since(zero).Seconds(), f)
		a := inject(ctx, f)
		end := time.Since(zero)
		return injection{Fault: a.Fault, begin: end - time.Duration(a.End-a.Begin), end: end, err: a.Error}
	})
	<-ctx.Done()
	return faults
}

// endCommand waits up to timeout for the program to exit or, if it is a long-running service, stops it. It
// records the exit in r.report, and returns the time until which the program was expected to work.
func (r *run) endCommand(ctx context.Context, p *command.Process, requests *tracker, timeout time.Duration) time.Time {
	running := func() bool {
		select {
		case <-p.Exited():
			return false
		default:
			return ctx.Err() == nil
		}
	}
	if !r.Service {
		if running() {
			r.Note("waiting up to %v for the command to exit", timeout)
		}
		r.report.Exit = p.Wait(ctx, timeout)
		return time.Now()
	}
	// r.MaxOutage, if set, limits how long a service's requests may keep failing. If they are failing now,
	// stopping it would hide the outcome, so wait until one succeeds or that time has passed.
	limit := time.Now().Add(r.MaxOutage)
	for running() && requests.failing() && time.Now().Before(limit) {
		sleepUntil(ctx, time.Now().Add(pollInterval))
	}
	ended := time.Now()
	r.report.stopped = running()
	if !r.report.stopped { // the service exited by itself, or the run was canceled
		r.report.Exit = p.Wait(ctx, timeout)
		return ended
	}
	r.Note("sending SIGTERM to the service")
	r.report.Exit = p.Stop(ctx, min(r.Timeout, shutdownGrace))
	return ended
}

// awaitReplication waits for the Regions to converge. The checker "settled" reports if they never do.
func (r *run) awaitReplication(ctx context.Context) {
	if err := r.api.WaitConverged(ctx, convergeTimeout); err != nil && ctx.Err() == nil {
		r.Note("continuing before the Regions have converged: %v", err)
	}
}
