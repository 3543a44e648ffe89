package explore

import (
	"cmp"
	"context"
	"errors"
	"os"
	"slices"
	"time"

	"github.com/meridian-kms/meridian/cluster/apptest/attach"
	"github.com/meridian-kms/meridian/cluster/apptest/internal/command"
	"github.com/meridian-kms/meridian/cluster/apptest/tfstate"
	"github.com/meridian-kms/meridian/cluster/internal/tfguard"
)

// minLockstepTimeout is the least time for which one of two instances waits for the other's request.
const minLockstepTimeout = 20 * time.Second

// longLoad is the running time of the first load after which the user gets a hint.
const longLoad = 15 * time.Second

// An Exit describes how one execution of a command ended.
type Exit = command.Exit

// A trial is a run in progress: a new server and scratch directory, and what has happened there.
type trial struct {
	observation
	search    *search
	server    *server
	dir       string
	workspace tfstate.Workspace
	brokerEnv string // the environment entry of the run's broker
}

// run executes the setup and the command against a new server, with the fault f unless that is zero.
// It then calls after, while the server is still running.
func (s *search) run(ctx context.Context, f Fault, after func(*trial) error) (_ *observation, err error) {
	t := &trial{search: s, workspace: tfstate.NewWorkspace(s.Command)}
	defer func() {
		if err := t.workspace.Remove(); err != nil {
			s.Progress("warning: cannot remove the run's Terraform workspace: %v", err)
		}
	}()
	t.dir, err = os.MkdirTemp("", "meridian-explore-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(t.dir)
	t.server, err = startServer(ctx, s.Options)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, t.server.cluster.Close()) }()
	terraform, err := tfguard.Start(t.server.cluster.Dir)
	if err != nil {
		return nil, err
	}
	defer func() { err = cmp.Or(terraform.Stop(), err) }()
	s.broker, err = attach.Listen(s.Offer, t.server.provideRegions)
	if err != nil {
		return nil, err
	}
	defer s.broker.Close()
	t.brokerEnv = s.broker.Env()

	if s.Setup != "" {
		exit, err := t.shell(ctx, s.Setup)
		if err != nil {
			return nil, err
		}
		if !exit.OK() {
			return nil, &inconclusive{"the setup command " + exit.String(), exit.Output}
		}
	}
	if err := t.record(ctx, f); err != nil {
		return nil, err
	}
	if problem := s.broker.Problem(); problem != "" {
		return nil, &inconclusive{reason: problem}
	}
	err = after(t)
	return &t.observation, err
}

// record executes the user's command with the fault f. It stores in t the command's KMS calls, its exit, and
// how often the fault affected it (t.hits). A command that fails or hangs is a result, not an error.
func (t *trial) record(ctx context.Context, f Fault) error {
	s := t.search
	commandCtx, stopCommand := context.WithCancelCause(ctx)
	defer stopCommand(nil)
	baseline := s.report.Calls // of the run without faults
	t.recording = newRecording(f, baseline)
	if f.Kind == SilentRegion {
		t.watchdog = watchdog{
			waitLimit: s.HangLimit,
			total:     s.HangLimitIsTotal,
			runLimit:  s.timeout + s.HangLimit,
			stop:      stopCommand,
		}
	}
	if err := t.server.begin(ctx, t.recording); err != nil {
		return err
	}
	run := func(endpoint string) (Exit, error) {
		env := t.environment(endpoint)
		if f.Kind == LastingError || f.Kind == Outage { // the SDK's backoff would only cost time
			env = append(env, "AWS_MAX_ATTEMPTS=1")
		}
		return t.execute(commandCtx, env, s.limit(f))
	}
	var raced bool // both instances called KMS
	var runErr error
	if f.Kind == TwoInstances { // two copies of the command take turns to send requests
		lockstepTimeout := max(minLockstepTimeout, 2*s.usualDuration)
		t.exit, raced, runErr = executeTwice(t.server.url(), lockstepTimeout, run)
	} else {
		t.exit, runErr = run(t.server.url())
	}
	if err := t.server.end(ctx); err != nil {
		return err
	}
	// An outage can also pause the Region's replication (t.cut). For a Region that the command never calls,
	// that is the only way in which the outage can affect it, so it counts as a hit.
	calledRegion := slices.ContainsFunc(baseline, func(c Call) bool { return c.Region == f.Region })
	cutOffUncalledRegion := t.replicationPaused && !calledRegion
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case errors.Is(runErr, context.Canceled): // the watchdog has stopped the command
		t.stoppedBy = context.Cause(commandCtx)
	case runErr != nil:
		return &inconclusive{reason: "the command cannot start: " + runErr.Error()}
	case raced || cutOffUncalledRegion: // the server counts only the hits on single requests
		t.hits++
	case f.Kind == TwoInstances:
		t.ruledOut = "Only one of the instances called KMS."
	}
	return nil
}

// execute runs the command or, if it is a service, starts it anew and runs its load.
func (t *trial) execute(ctx context.Context, env []string, limit time.Duration) (Exit, error) {
	s := t.search
	if s.Load == "" {
		return command.Run(ctx, s.Command, env, limit)
	}
	service := command.Service{
		Argv:        s.Command,
		Env:         env,
		Load:        s.Load,
		Marker:      t.dirVariable(),
		PortTimeout: command.ListenTimeout,
	}
	if s.listens { // a fault may slow the start-up, which must not fail the load
		service.PortTimeout = limit
	}
	var hint *time.Timer
	service.BeforeLoad = func(listens bool) {
		t.server.beginLoad()
		s.listens = s.listens || listens
		if s.loaded {
			return
		}
		s.loaded = true
		if !listens {
			s.Progress("found no open port of the service within %v; starting the load", command.ListenTimeout)
		}
		hint = time.AfterFunc(longLoad, func() {
			s.Progress("the load or the service's shutdown is still running after %v; "+
				"each run repeats both, so let the load end after a few requests", longLoad)
		})
	}
	exit, err := service.Run(ctx, limit)
	if hint != nil {
		hint.Stop()
	}
	return exit, err
}

func (t *trial) dirVariable() string { return "MERIDIAN_EXPLORE_DIR=" + t.dir }

func (t *trial) environment(endpoint string) []string {
	env := command.Environment(t.search.Env, command.Server{
		URL:        endpoint,
		Region:     cmp.Or(t.search.Region, t.server.regions()[0]),
		AccessCode: t.server.accessCode,
	})
	env = append(env, t.workspace.Env()...)
	return append(env, t.dirVariable(), t.brokerEnv, "MERIDIAN_EXPLORE_URL="+endpoint+explorePath)
}

// shell executes a shell command without faults.
func (t *trial) shell(ctx context.Context, script string) (Exit, error) {
	return command.Run(ctx, command.Shell(script), t.environment(t.server.url()), t.search.Timeout)
}

// runAgain executes the command again without faults.
func (t *trial) runAgain(ctx context.Context) error {
	exit, err := t.execute(ctx, t.environment(t.server.url()), t.search.timeout)
	t.rerun = &exit
	return err
}

// inspect reads the final state, and runs the check if the last execution succeeded.
func (t *trial) inspect(ctx context.Context) (err error) {
	t.snapshot, err = t.server.readSnapshot(ctx)
	succeeded := t.exit.OK() || (t.rerun != nil && t.rerun.OK())
	if err != nil || t.search.Check == "" || !succeeded {
		return err
	}
	exit, err := t.shell(ctx, t.search.Check)
	t.check = &exit
	return err
}
