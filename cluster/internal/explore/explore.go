package explore

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"runtime"
	"slices"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/report"
	"github.com/meridian-kms/meridian/cluster/seed"
	"github.com/meridian-kms/meridian/cluster/view"
)

// Defaults of [Options].
const (
	DefaultTimeout  = 10 * time.Minute
	DefaultMinStale = 2 * time.Second
)

// retryLoopGrace is a common deadline of retry loops, such as those of Terraform's AWS provider.
const retryLoopGrace = 2 * time.Minute

// Options configures a search. Only Setup, Regions, SurviveOutage, Faults and All may be left unset.
type Options struct {
	Command       []string
	Env           []string // the environment that the command inherits, before AWS settings are replaced
	Setup         string   // shell command that runs before each run, without faults
	Regions       []string // the first is the command's default; if empty, any Region starts on demand
	Seeds         *seed.File
	SurviveOutage []string      // Regions whose outage must not make the command fail
	Faults        []Fault       // the faults to try instead of derived ones
	All           bool          // do not prune equivalent faults
	Timeout       time.Duration // limit of one execution
	MinStale      time.Duration // minimum duration of a repeated stale read

	Flags    []string // the flags that a reproduction command needs, other than --fault
	Version  string
	Log      *slog.Logger // receives the server's log
	Progress func(format string, args ...any)
}

// mustSurvive reports whether the command is expected to succeed in spite of f.
func (o *Options) mustSurvive(f Fault) bool {
	return !f.Kind.lasting() || f.Kind == Outage && slices.Contains(o.SurviveOutage, f.Region)
}

// A search is the state of one call of Explore.
type search struct {
	*Options
	report  *Report
	want    *expectation
	timeout time.Duration // limit of one execution in a run with a fault
}

// Explore runs the search. If the command fails or makes no KMS call without faults, or if ctx is
// canceled, the report's Problem says so. An error means that a server or command could not start.
func Explore(ctx context.Context, o Options) (*Report, error) {
	s := &search{Options: &o, timeout: o.Timeout, report: &Report{
		Command: report.CommandLine(o.Command...), Version: o.Version, Date: time.Now().UTC().Truncate(time.Second),
		Machine: fmt.Sprintf("%s/%s, %s", runtime.GOOS, runtime.GOARCH, view.Count(runtime.NumCPU(), "CPU")),
		Calls:   []Call{}, Runs: []*Run{},
	}}
	err := s.recordBaseline(ctx)
	if err == nil {
		err = s.tryFaults(ctx)
	}
	if problem, ok := errors.AsType[*inconclusive](err); ok {
		s.report.Problem, s.report.Output, err = problem.reason, problem.output, nil
	}
	if ctx.Err() != nil {
		s.report.Problem, s.report.Output, err = "the search was interrupted", "", nil
	}
	s.report.Accept(nil)
	return s.report, err
}

// inconclusive is an error that ends the search and is part of its report.
type inconclusive struct{ reason, output string }

func (e *inconclusive) Error() string { return e.reason }

// recordBaseline runs the command twice without faults, to learn which parts of the final state are
// stable, and once more on that state, to learn whether the command is idempotent.
func (s *search) recordBaseline(ctx context.Context) error {
	var runs [2]*observation
	for i := range runs {
		s.Progress("running the command without faults (%d of %d)", i+1, len(runs))
		o, err := s.run(ctx, Fault{}, func(ctx context.Context, o *observation, srv *server, rerun func() error) (err error) {
			if o.state, err = srv.readState(ctx); err != nil || i == 0 || !o.exit.ok() || len(o.calls) == 0 {
				return err
			}
			s.want = newExpectation(o.state, runs[0].state)
			s.want.initial = o.initial
			if err := rerun(); err != nil || !o.rerun.ok() {
				return err
			}
			again, err := srv.readState(ctx)
			s.report.Idempotent = s.want.compare(again).empty()
			return err
		})
		switch {
		case err != nil:
			return err
		case !o.exit.ok() && i > 0:
			return &inconclusive{fmt.Sprintf("the command passed once, but then %s without faults; if it keeps state in files, remove them with --setup", o.exit), o.exit.Output}
		case !o.exit.ok():
			return &inconclusive{fmt.Sprintf("the command %s without faults", o.exit), o.exit.Output}
		case len(o.calls) == 0:
			return &inconclusive{"the command made no KMS call; it must use the endpoint in AWS_ENDPOINT_URL or MERIDIAN_ENDPOINT", o.exit.Output}
		}
		runs[i] = o
	}
	// The second run starts with the files that an earlier run left, as all later runs do.
	s.report.Calls = runs[1].calls
	usual := time.Duration(max(runs[0].exit.Seconds, runs[1].exit.Seconds) * float64(time.Second))
	s.timeout = min(s.Timeout, 3*usual+time.Minute)
	return nil
}

// limit returns the time limit of the execution with the fault f. An outage that starts at a later
// call tests a retry loop of the command, which gets time to reach its own deadline.
func (s *search) limit(f Fault) time.Duration {
	if f.Kind == Outage && f.Skip > 0 && !s.mustSurvive(f) {
		return min(s.Timeout, s.timeout+retryLoopGrace)
	}
	return s.timeout
}

// plan returns the faults to try first, out of all that are possible.
func (s *search) plan(all []candidate) (queue []candidate) {
	for _, f := range s.Faults {
		queue = append(queue, candidate{Fault: f, call: -1})
		if i := slices.IndexFunc(all, func(c candidate) bool { c.Repeat = f.Repeat; return c.Fault == f }); i >= 0 {
			queue[len(queue)-1] = candidate{f, all[i].call, all[i].site}
		}
	}
	switch {
	case queue != nil:
		return queue
	case s.All:
		return slices.Clone(all)
	}
	return prune(all, s.SurviveOutage)
}

func (s *search) tryFaults(ctx context.Context) error {
	all := derive(s.report.Calls)
	queue := s.plan(all)
	s.report.PossibleFaults = len(all)
	s.Progress("%s, %s, %d to try", view.Count(len(s.report.Calls), "call"), view.Count(len(all), "possible fault"), len(queue))
	for i := 0; i < len(queue); i++ {
		c := queue[i]
		o, err := s.run(ctx, c.Fault, func(ctx context.Context, o *observation, srv *server, rerun func() error) (err error) {
			if s.report.Idempotent && o.hits > 0 && !o.exit.ok() && !o.exit.TimedOut {
				err = rerun()
			}
			if err == nil {
				o.state, err = srv.readState(ctx)
			}
			return err
		})
		if err != nil {
			return err
		}
		r := s.newRun(c, o)
		s.report.Runs = append(s.report.Runs, r)
		for _, next := range followUps(c, r, o.calls, s.report.Calls, all) {
			if s.Faults == nil && !slices.Contains(queue, next) {
				queue = append(queue, next)
			}
		}
		s.Progress("%3d left  %-11s  %s", len(queue)-i-1, r.Verdict, c.Fault)
	}
	return nil
}

func (s *search) newRun(c candidate, o *observation) *Run {
	r := &Run{Fault: c.Fault, Kind: c.Kind, Call: c.call, Exit: o.exit, Rerun: o.rerun}
	r.Verdict, r.Detail = classify(o, s.want, s.mustSurvive(c.Fault))
	if c.Kind == LastingError && !(Call{Operation: c.Operation}).mutating() {
		r.readAfter = c.site.lastWrite
	}
	r.Reproduce = report.CommandLine(slices.Concat([]string{"meridian", "explore"}, s.Flags, []string{"--fault", c.String(), "--"}, s.Command)...)
	if r.Verdict.rank() <= Note.rank() {
		r.Calls, r.StaleSeconds, r.AlreadySeen = o.calls, o.lag.Round(time.Millisecond).Seconds(), o.seen
	}
	return r
}

// An epilogue inspects the server after the command has ended. It may call rerun to execute the
// command again without faults, which sets o.rerun.
type epilogue func(ctx context.Context, o *observation, srv *server, rerun func() error) error

// run executes the setup and the command against a new server, with the fault f unless that is zero.
func (s *search) run(ctx context.Context, f Fault, after epilogue) (_ *observation, err error) {
	dir, err := os.MkdirTemp("", "meridian-explore-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	srv, err := startServer(ctx, s.Options)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, srv.cluster.Close()) }()
	env := func(extra ...string) []string {
		return append(environment(s.Env, srv.url(), srv.regions()[0], dir), extra...)
	}
	if s.Setup != "" {
		exit, err := execute(ctx, []string{"/bin/sh", "-c", s.Setup}, env(), s.Timeout)
		if err != nil {
			return nil, err
		}
		if !exit.ok() {
			return nil, &inconclusive{"the setup command " + exit.String(), exit.Output}
		}
	}
	o := new(observation)
	if f.Kind == "" {
		if o.initial, err = srv.readState(ctx); err != nil {
			return nil, err
		}
	}
	if err := srv.begin(ctx, f); err != nil {
		return nil, err
	}
	var noRetries []string
	if f.Kind.lasting() { // the SDK's backoff would only cost time
		noRetries = []string{"AWS_MAX_ATTEMPTS=1"}
	}
	o.exit, err = execute(ctx, s.Command, env(noRetries...), s.limit(f))
	if o.recording = srv.end(); err != nil {
		return nil, &inconclusive{reason: "the command cannot start: " + err.Error()}
	}
	return o, after(ctx, o, srv, func() error {
		exit, err := execute(ctx, s.Command, env(), s.timeout)
		o.rerun = &exit
		return err
	})
}
