package explore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/apptest/attach"
	"github.com/meridian-kms/meridian/cluster/apptest/internal/command"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/operate/inprocess"
	"github.com/meridian-kms/meridian/cluster/operate/seed"
	"github.com/meridian-kms/meridian/internal/shellquote"
)

// Defaults of [Options].
const (
	DefaultTimeout   = 10 * time.Minute
	DefaultMinStale  = 2 * time.Second
	DefaultHangLimit = 15 * time.Second
	DefaultLag       = 12 * time.Second
)

// Limits on the runs of a fault that no request matches. A command whose calls vary, such as one that
// picks a Region at random, gets more.
const (
	maxTriesSteady  = 3
	maxTriesVarying = 10
)

// retryLoopGrace is a common deadline of retry loops, such as those of Terraform's AWS provider.
const retryLoopGrace = 2 * time.Minute

// Options configures a search. Seeds, Log, Progress and the durations must be set.
type Options struct {
	Command       []string
	Env           []string // the environment that the command inherits, before AWS settings are replaced
	Setup         string   // shell command that runs before each run, without faults
	Check         string   // shell command that must succeed after each success of the command, without faults
	Load          string   // if set, the command is a service, and this shell command must succeed while it runs
	Regions       []string // if empty, the default ones and OnDemand
	OnDemand      bool     // any other AWS Region starts when it is needed
	Region        string   // the command's default, if that is not the server's first or the default one
	Offer         attach.Offer
	Seeds         *seed.File
	SurviveOutage []string      // Regions whose outage must not make the command fail
	Faults        []Fault       // the faults to try instead of derived ones
	Only, Exclude []Kind        // the kinds of faults to derive; an empty Only means all
	All           bool          // do not prune equivalent faults
	Timeout       time.Duration // limit of one execution
	MinStale      time.Duration // minimum duration of a repeated stale read
	HangLimit     time.Duration // time that a call, with its retries, may wait for a silent Region
	Lag           time.Duration // duration of replication lag

	HangLimitIsTotal bool // HangLimit applies to all calls together

	// Configure, if not nil, may change the configuration of each run's server before it starts.
	Configure func(context.Context, *inprocess.ServeConfig) error

	Flags    []string // the flags that a reproduction command needs, other than --fault and --survive-outage
	Version  string
	Log      *slog.Logger // receives the server's log
	Progress func(format string, args ...any)
}

// mustSurvive reports whether the command is expected to succeed in spite of f.
func (o *Options) mustSurvive(f Fault) bool {
	return !f.Kind.lasting() || (f.Kind.regional() && slices.Contains(o.SurviveOutage, f.Region))
}

// A search is the state of one call of Explore.
type search struct {
	*Options
	report        *Report
	want          *expectation
	usualDuration time.Duration // of one execution without faults
	timeout       time.Duration // limit of one execution in a run with a fault
	varies        bool          // the command's calls differ between runs without faults
	loaded        bool          // the load has run before
	listens       bool          // the service is known to open a port
	outages       outageLog
	broker        *attach.Broker // of the latest run
}

// Explore runs the search. If the command fails or makes no KMS call without faults, or if ctx is
// canceled, the report's Problem says so. An error means that a server or command could not start.
func Explore(ctx context.Context, o Options) (*Report, error) {
	s := &search{Options: &o, timeout: o.Timeout, report: &Report{
		Command: shellquote.Script(o.Command...), Version: o.Version, Date: time.Now().UTC().Truncate(time.Second),
		Machine: fmt.Sprintf("%s/%s, %s", runtime.GOOS, runtime.GOARCH, view.Count(runtime.NumCPU(), "CPU")),
		Calls:   []Call{}, Runs: []*Run{},
	}}
	err := s.recordBaseline(ctx)
	if err == nil {
		err = s.tryFaults(ctx)
	} else if s.broker != nil {
		s.report.WantedRegion = s.broker.WantedRegion()
	}
	if problem, ok := errors.AsType[*inconclusive](err); ok {
		s.report.Problem, s.report.Output, err = problem.reason, problem.output, nil
	}
	if ctx.Err() != nil {
		s.report.Problem, s.report.Output, err = "the search was interrupted", "", nil
	}
	s.report.ApplyKnown(nil)
	return s.report, err
}

// inconclusive is an error that ends the search and is part of its report.
type inconclusive struct{ reason, output string }

func (err *inconclusive) Error() string { return err.reason }

// recordBaseline runs the user's command twice without faults, to learn which parts of the final state are
// stable, and once more on that state, to learn whether the command is idempotent.
//
// It also records the command's calls, and derives the timeout of later runs from its running time. The
// error is an *inconclusive if the command or the user's check fails, or if KMS was never called.
func (s *search) recordBaseline(ctx context.Context) error {
	var runs [2]*observation
	for i := range runs {
		s.Progress("running the command without faults (%d of %d)", i+1, len(runs))
		o, err := s.run(ctx, Fault{}, func(t *trial) error {
			if !t.exit.OK() || len(t.calls) == 0 { // reported below
				return nil
			}
			if err := t.inspect(ctx); err != nil { // reads the final state, and runs the user's check script
				return err
			}
			if i == 0 { // there is no other state to compare with yet
				return nil
			}
			return s.learnExpectation(ctx, t, runs[0].state) // includes the third run
		})
		if err != nil {
			return err
		}

		output := o.exit.Output
		if o.exit.Service != nil {
			output = o.exit.Service.Output + "\n" + output
		}
		switch {
		case !o.exit.OK():
			return &inconclusive{o.baselineFailure(i > 0), output}
		case len(o.calls) == 0:
			reason := "the command made no KMS call outside set-up code; " + command.NoRequestHint
			return &inconclusive{reason, output}
		case o.check != nil && !o.check.OK():
			return &inconclusive{fmt.Sprintf("the check %s without faults", o.check), o.check.Output}
		}
		runs[i] = o
	}

	// Keep the second run's calls: like all later runs, it started with the files that an earlier one left.
	s.report.Calls = runs[1].calls
	s.varies = !sameRequests(runs[0].calls, runs[1].calls) // if so, a fault may need several tries to hit a call
	s.outages = newOutageLog(runs[1].calls, runs[0].calls)
	s.outages.stsCalls = slices.Concat(runs[0].stsCalls, runs[1].stsCalls)
	s.usualDuration = max(runningTime(runs[0].exit), runningTime(runs[1].exit))
	withRetries := 3*s.usualDuration + time.Minute // a generous allowance for the retries that a fault causes
	s.timeout = min(s.Timeout, withRetries)        // s.Timeout is the user's limit
	return nil
}

// baselineFailure describes a run that has failed without faults, with its likely causes.
func (o *observation) baselineFailure(passedBefore bool) string {
	reason := fmt.Sprintf("the %s %s without faults", o.exit.Subject(), o.exit)
	switch {
	case passedBefore:
		reason = fmt.Sprintf("the %s passed once, but then %s without faults; "+
			"if it keeps state in files, remove them with --setup", o.exit.Subject(), o.exit)
	case len(o.calls) == 0:
		reason += ", and made no KMS call outside set-up code; an old SDK may have called AWS instead"
	}
	if o.exit.Service != nil { // the load has failed while the service was running
		reason += ". The service may not have been ready: the load starts at its first open port, " +
			"so let the load wait for it"
	}
	return reason
}

// runningTime includes the start-up of a service.
func runningTime(e Exit) time.Duration {
	return time.Duration(cmp.Or(e.Service, &e).Seconds * float64(time.Second))
}

// learnExpectation evaluates the second run of the baseline. first is the final state of the other.
func (s *search) learnExpectation(ctx context.Context, t *trial, first state) error {
	existing := t.server.existingKeys()
	s.want = newExpectation(t.state, first)
	s.want.initial = existing.state
	s.report.runNotes = finalStateNotes(existing.keys, t.keys)
	if err := t.runAgain(ctx); err != nil || !t.rerun.OK() {
		return err
	}
	again, err := t.server.readSnapshot(ctx)
	s.report.Idempotent = s.want.compare(again.state).empty()
	return err
}

func sameRequests(a, b []Call) bool {
	return slices.EqualFunc(a, b, func(x, y Call) bool { return x.Operation == y.Operation && x.Region == y.Region })
}

// limit returns the time limit of the execution with the fault f.
func (s *search) limit(f Fault) time.Duration {
	limit := s.timeout
	switch {
	case f.Kind == Outage && f.Skip > 0 && !s.mustSurvive(f):
		// This tests a retry loop of the command, which gets time to reach its own deadline.
		limit += retryLoopGrace
	case f.Kind == SilentRegion: // the watchdog has the shorter limits
		limit = s.Timeout
	case f.Kind == Lag: // several operations may lag, and backoff overshoots
		limit += retryLoopGrace
	case f.Kind == TwoInstances:
		limit *= 2
	}
	return min(s.Timeout, limit)
}

// wanted reports whether faults of a kind are to be derived.
func (s *search) wanted(k Kind) bool {
	if k == TwoInstances && !s.report.Idempotent { // it is not meant to run twice, let alone at once
		return false
	}
	if k == TwoInstances && s.Load != "" { // both would need the same port
		return false
	}
	return s.selects(k)
}

// selects reports whether Only and Exclude allow faults of a kind.
func (o *Options) selects(k Kind) bool {
	return (len(o.Only) == 0 || slices.Contains(o.Only, k)) && !slices.Contains(o.Exclude, k)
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

// tryFaults runs the command once with each planned fault. A run may add follow-up faults to the queue,
// unless the user listed the faults to try.
func (s *search) tryFaults(ctx context.Context) error {
	possible := append(derive(s.report.Calls, s.SurviveOutage), s.outages.atSTSOnly(s.SurviveOutage)...)
	all := filter(possible, func(c candidate) bool { return s.wanted(c.Kind) })
	queue := s.plan(all)
	s.report.PossibleFaults = len(all)
	s.Progress("%s, %s, %d to try",
		view.Count(len(s.report.Calls), "call"), view.Count(len(all), "possible fault"), len(queue))
	if len(queue) == 0 {
		return &inconclusive{reason: "no fault of the selected kinds is possible at the command's calls"}
	}
	for i := 0; i < len(queue); i++ {
		c := queue[i]
		o, err := s.tryFault(ctx, c.Fault, maxTriesVarying)
		if err != nil {
			return err
		}
		r := s.addRun(c, o)
		for _, next := range followUps(c, r, o.calls, s.report.Calls, all) {
			if s.Faults == nil && !slices.Contains(queue, next) {
				queue = append(queue, next)
			}
		}
		s.Progress("%3d left  %-11s  %s", len(queue)-i-1, r.Verdict, c.Fault)
	}
	if s.Faults == nil {
		if err := s.tryUnmetCalls(ctx); err != nil {
			return err
		}
	}
	s.report.Survived = s.outages.coverage()
	s.report.NotMet = filter(s.SurviveOutage, func(region string) bool { return !s.outages.hasMet(region) })
	if len(s.SurviveOutage) > 0 && len(s.report.NotMet) == len(s.SurviveOutage) {
		s.report.untested = s.whyNotMet()
	}
	return nil
}

// whyNotMet explains a search in which no call has met the outage of any Region in SurviveOutage.
func (s *search) whyNotMet() string {
	named := strings.Join(s.SurviveOutage, " or ")
	var called []string
	for _, c := range s.report.Calls {
		called = append(called, c.Region)
	}
	called = slices.Compact(slices.Sorted(slices.Values(called)))
	if slices.ContainsFunc(called, func(region string) bool { return slices.Contains(s.SurviveOutage, region) }) {
		return fmt.Sprintf("no call met an outage of %s; let --only, --exclude or --fault select one, "+
			"or omit --survive-outage", named)
	}
	return fmt.Sprintf("no call met an outage of %s, because the command called only %s; "+
		"set its Region, as with AWS_REGION, or name one that it calls in --survive-outage",
		named, strings.Join(called, ", "))
}

// tryUnmetCalls starts further outages at the calls that none has met. A command that leaves a Region at its first
// failure, as with a circuit breaker, has not shown that its other calls could handle that failure.
func (s *search) tryUnmetCalls(ctx context.Context) error {
	for c := range s.outages.unmet {
		maxTries := maxTriesVarying
		if s.outages.hasMetSite(c) { // the number of repetitions may vary, as for a periodic probe
			maxTries = 1
		}
		o, err := s.tryFault(ctx, c.Fault, maxTries)
		if err != nil {
			return err
		}
		if o.hits > 0 { // otherwise the command's calls vary, and the coverage lists this one as not met
			r := s.addRun(c, o)
			s.Progress("%8s  %-11s  %s", "added", r.Verdict, c.Fault)
		}
	}
	return nil
}

// addRun adds the outcome of a fault to the report.
func (s *search) addRun(c candidate, o *observation) *Run {
	r := s.newRun(c, o)
	if c.Kind.regional() && s.mustSurvive(c.Fault) {
		s.outages.add(r, o.calls)
		s.outages.stsCalls = append(s.outages.stsCalls, o.stsCalls...)
		s.report.explainFailover(r, o)
	}
	s.report.Runs = append(s.report.Runs, r)
	return r
}

// tryFault runs the command with a fault, up to maxTries times while no request matches it.
func (s *search) tryFault(ctx context.Context, f Fault, maxTries int) (*observation, error) {
	for tries := 1; ; tries++ {
		o, err := s.run(ctx, f, func(t *trial) error {
			failed := t.hits > 0 && !t.exit.OK() && !t.exit.TimedOut
			if failed && s.report.Idempotent && !f.Kind.byOperator() {
				if err := t.runAgain(ctx); err != nil {
					return err
				}
			}
			return t.inspect(ctx)
		})
		if err != nil || o.hits > 0 || o.ruledOut != "" || o.injectErr != nil {
			return o, err
		}
		s.varies = s.varies || !sameRequests(o.calls, s.report.Calls)
		if tries >= maxTries || (tries >= maxTriesSteady && !s.varies) || o.exit.TimedOut {
			return o, nil
		}
	}
}

func (s *search) newRun(c candidate, o *observation) *Run {
	r := &Run{Fault: c.Fault, Kind: c.Kind, Call: c.call, Exit: o.exit, Rerun: o.rerun, Check: o.check}
	r.Verdict, r.Detail = classify(o, s.want, s.mustSurvive(c.Fault))
	r.abandonedKey = r.Verdict == Note && o.leftKeyBehind()
	if c.Kind == LastingError && !(Call{Operation: c.Operation}).mutating() {
		r.readAfter = c.site.lastWrite
	}
	argv := append([]string{"meridian", "explore"}, s.Flags...)
	if c.Kind.regional() && s.mustSurvive(c.Fault) {
		argv = append(argv, "--survive-outage", c.Region)
	}
	argv = slices.Concat(argv, []string{"--fault", c.String(), "--"}, s.Command)
	r.Reproduce = command.WithRegion(s.Region, shellquote.Script(argv...))
	if r.Verdict.rank() <= Note.rank() {
		r.Calls, r.StaleSeconds, r.AlreadySeen = o.calls, o.lag.Round(time.Millisecond).Seconds(), o.seen
	}
	return r
}
