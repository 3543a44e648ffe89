package survival

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/meridian-kms/meridian/cluster/apptest/internal/command"
	"github.com/meridian-kms/meridian/cluster/chaos"
	"github.com/meridian-kms/meridian/cluster/internal/faults/rules"
	"github.com/meridian-kms/meridian/cluster/internal/view"
)

const (
	// convergeTimeout bounds the waits for replication before the command and before the check.
	convergeTimeout = 30 * time.Second
	// runAfterFaults is how long a service without a load keeps running after the last fault.
	runAfterFaults = 2 * time.Second
	// scheduleStep is the precision with which a schedule repeats the faults that have run.
	scheduleStep = 100 * time.Millisecond
	// faultsEndedFile appears in the program's directory when the last fault has been undone.
	faultsEndedFile = "faults-ended"
)

// An injectFunc injects a fault, and returns when it has been undone. See [chaos.Driver].
type injectFunc func(context.Context, chaos.Fault) chaos.Applied

// drive runs the user's command under faults, and records the outcome in r.report. It then runs the user's
// check script, if the command succeeded or is a service that ran until it was stopped. A failure of either is
// part of the report, not an error.
func (r *run) drive(ctx context.Context, inject injectFunc) error {
	log, err := r.api.Calls(ctx, rules.Filter{})
	if err != nil {
		return fmt.Errorf("read the request log: %w", err)
	}
	if err := r.runCommand(ctx, newTracker(r.api.Calls, log.Last), inject); err != nil {
		return err
	}
	if r.Check == "" || ctx.Err() != nil || (!r.report.Exit.OK() && !r.report.serviceStopped) {
		return nil
	}
	r.awaitReplication(ctx)
	exit, err := r.shell(ctx, r.Check, &r.report.checkOutput)
	r.report.Check = &exit
	return err
}

// runCommand runs the command and its load until both have ended, and injects the faults meanwhile.
func (r *run) runCommand(ctx context.Context, requests *tracker, inject injectFunc) error {
	initialRules, err := r.armInitial(ctx)
	if err != nil {
		return err
	}
	defer r.disarm(ctx, initialRules...)
	defer r.forgetGroups()
	p, err := r.start(r.Command, &r.report.output)
	if err != nil {
		return fmt.Errorf("the command cannot start: %w", err)
	}
	var follower sync.WaitGroup
	defer follower.Wait()
	alive, stopFollowing := p.UntilExit(ctx)
	defer stopFollowing()
	follower.Go(func() { requests.follow(alive) })

	working := alive // done when the command or its load exits
	var load *command.Process
	if r.Load != "" {
		r.Note("waiting up to %v for the service to open a port", command.ListenTimeout)
		command.AwaitPort(alive, dirVariable(r.dir), command.ListenTimeout)
		load, err = r.start(command.Shell(r.Load), &r.report.loadOutput)
		if err != nil {
			p.Stop(ctx, 0)
			return fmt.Errorf("the load cannot start: %w", err)
		}
		var stop context.CancelFunc
		working, stop = load.UntilExit(alive)
		defer stop()
	}

	var faults []injection
	exitDeadline := time.Now().Add(r.Timeout) // a command without requests gets no more time
	if r.awaitFirstRequest(working, requests) {
		faults = r.injectFaults(working, requests, func(n int) { r.disarm(ctx, initialRules[n]) }, inject)
		exitDeadline = requests.firstRequestAt.Add(max(r.For, time.Since(requests.firstRequestAt)) + r.Timeout)
	}
	var markErr error
	faults = r.finishFaults(working, requests, faults, inject, func() {
		markErr = os.WriteFile(filepath.Join(programDir(r.dir), faultsEndedFile), nil, 0o600)
	})
	if load != nil {
		r.report.Load = new(r.awaitExit(alive, "load", load, exitDeadline))
	}
	r.endCommand(ctx, p, requests, exitDeadline)
	ended := p.EndTime() // undoing the faults may have taken much longer
	if load != nil && !r.report.Load.OK() {
		ended = load.EndTime()
	}

	stopFollowing()
	follower.Wait()
	if err := requests.poll(context.WithoutCancel(ctx)); err != nil {
		return fmt.Errorf("read the request log: %w", err)
	}
	r.report.observe(requests, faults, ended)
	if errors.Is(markErr, os.ErrNotExist) { // the program may remove its own directory
		return nil
	}
	return markErr
}

// awaitFirstRequest reports whether the program has sent a request before ctx ended or its time was up.
func (r *run) awaitFirstRequest(ctx context.Context, requests *tracker) bool {
	r.Note("waiting for the command's first KMS request")
	select {
	case <-requests.began:
	case <-ctx.Done():
		// An initial fault may have ended the program between two polls. The final poll reports errors.
		_ = requests.poll(context.WithoutCancel(ctx))
	case <-time.After(r.Timeout):
	}
	return requests.count() > 0
}

// injectFaults plays the schedule until it ends or ctx is done, and undoes the faults. disarm ends the nth initial one.
func (r *run) injectFaults(ctx context.Context, t *tracker, disarm func(n int), inject injectFunc) []injection {
	generated := r.Schedule == nil
	schedule := r.Schedule
	if generated {
		schedule = r.Generate(r.report.shape, t.firstRegion)
	}
	r.report.planned, r.report.Schedule = schedule, schedule.String()
	r.Note("injecting %s; seed %d", view.Count(len(schedule), "fault"), r.Seed)

	var shift time.Duration
	if r.Load != "" { // the service may have sent its first request long before the load began
		shift = time.Since(t.firstRequestAt)
	}
	apply := func(ctx context.Context, f chaos.Fault) injection {
		a := inject(ctx, f)
		end := time.Since(t.firstRequestAt)
		begin := end - time.Duration(a.End-a.Begin)
		if generated { // held outages have moved it
			a.Fault.At = (begin - shift).Truncate(scheduleStep)
		} else if a.Error == "" {
			a.Error = cmp.Or(a.NoTargetReason, a.TimingNote)
		}
		return injection{Fault: a.Fault, begin: begin, undoing: min(begin+f.For, end), end: end, err: a.Error}
	}
	// An early outage does not wait for the program's return, which would keep the other Regions from going down
	// before a short job ends. Its Region gets a full phase later. See [generator.earlyOutages].
	earlyOutages := len(r.SurviveOutage) - 1
	p := &player{firstRequestAt: t.firstRequestAt, inject: func(ctx context.Context, f chaos.Fault) injection {
		held := generated && isOutage(f) && generatedInPhases(f.Kind)
		if held && earlyOutages > 0 {
			earlyOutages--
		} else if held {
			r.awaitReturn(ctx, t, impaired(f))
		}
		if r.Verbose {
			r.Note("%6.2f s  %s", time.Since(t.firstRequestAt).Seconds(), f)
		}
		if held {
			return holdOutage(ctx, f, t, apply)
		}
		return apply(ctx, f)
	}}
	bounded, cancel := context.WithDeadline(ctx, t.firstRequestAt.Add(shift+r.For))
	defer cancel()

	var initial []<-chan struct{}
	var phases, onTime chaos.Schedule
	for _, f := range schedule {
		switch {
		case isInitial(f):
			n := len(initial)
			initial = append(initial, p.launch(generated, func() injection {
				result := awaitInitial(bounded, f, t)
				disarm(n)
				result.end = p.now()
				return result
			}))
		case generated && generatedInPhases(f.Kind):
			phases = append(phases, f)
		default:
			onTime = append(onTime, f)
		}
	}
	p.all.Go(func() { p.playOnTime(bounded, onTime, shift) })
	if len(phases) > 0 {
		// Let the program start up, and show what it does while all Regions work.
		timeout, cancel := context.WithTimeout(ctx, initialWait)
		defer cancel()
		for _, ended := range initial {
			select {
			case <-ended:
			case <-timeout.Done():
			}
		}
		p.playPhases(ctx, phases, t.firstRegion, r.required(phases), r.For)
	}
	return p.wait()
}

// awaitExit waits for the command or the load to exit, and stops it at the deadline or when ctx is done.
func (r *run) awaitExit(ctx context.Context, name string, p *command.Process, deadline time.Time) command.Exit {
	timeout := time.Until(deadline)
	if p.Running(ctx) && timeout > 0 {
		r.Note("waiting up to %v for the %s to exit", timeout.Round(time.Second), name)
	}
	return p.Wait(ctx, timeout)
}

// endCommand waits for the program to exit or, if it is a long-running service, stops it. It records the exit
// in r.report.
func (r *run) endCommand(ctx context.Context, p *command.Process, requests *tracker, deadline time.Time) {
	if !r.Service {
		r.report.Exit = r.awaitExit(ctx, "command", p, deadline)
		return
	}
	if r.Load == "" && requests.count() > 0 {
		alive, stop := p.UntilExit(ctx)
		defer stop()
		first := requests.firstRequestAt
		sleepUntil(alive, first.Add(max(time.Since(first)+runAfterFaults, r.MinLength)))
		waitWhile := func(busy func() bool, limit time.Duration) {
			for end := time.Now().Add(limit); alive.Err() == nil && busy() && time.Now().Before(end); {
				sleepUntil(alive, time.Now().Add(pollInterval))
			}
		}
		waitWhile(requests.failing, r.MaxOutage)    // stopping the service would hide for how long an operation fails
		waitWhile(requests.mayRetry, maxSDKBackoff) // and would make a call that is in backoff count as given up
	}
	if p.Running(ctx) {
		r.Note("sending SIGTERM to the service")
	}
	r.report.Exit, r.report.serviceStopped = p.StopService(ctx, r.Timeout)
}

// awaitReplication waits for the Regions to converge. The checker "settled" reports if they never do.
func (r *run) awaitReplication(ctx context.Context) {
	if err := r.api.WaitConverged(ctx, convergeTimeout); err != nil && ctx.Err() == nil {
		r.Note("continuing before the Regions have converged: %v", err)
	}
}
