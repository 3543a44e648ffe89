package survival

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/apptest/attach"
	"github.com/meridian-kms/meridian/cluster/apptest/internal/command"
	"github.com/meridian-kms/meridian/cluster/apptest/tfstate"
	"github.com/meridian-kms/meridian/cluster/chaos"
	"github.com/meridian-kms/meridian/cluster/check/checkreport"
	"github.com/meridian-kms/meridian/cluster/check/clients"
	"github.com/meridian-kms/meridian/cluster/check/history"
	"github.com/meridian-kms/meridian/cluster/check/recording"
	"github.com/meridian-kms/meridian/cluster/gateway/recorder"
	"github.com/meridian-kms/meridian/cluster/internal/tfguard"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/operate/controlapi"
	"github.com/meridian-kms/meridian/cluster/operate/seed"
	"github.com/meridian-kms/meridian/internal/shellquote"
	"github.com/meridian-kms/meridian/replication/lagprofile"
)

// checkerTimeout limits the search of the linearizability checker.
const checkerTimeout = 30 * time.Second

// Options configures a run. For, Timeout and Note must be set.
type Options struct {
	Plan
	Schedule chaos.Schedule // the faults to inject instead of generated ones; may be nil

	Command   []string
	Env       []string // the environment that the command inherits, before AWS settings are replaced
	Region    string   // the command's default, if that is not the cluster's first or the default one
	Offer     attach.Offer
	Setup     string        // shell command that runs first, without faults
	Check     string        // shell command that must succeed after the command has
	Load      string        // shell command that runs beside a service, and must succeed
	Service   bool          // the command runs until it gets SIGTERM
	Timeout   time.Duration // limit of each wait: for the first request, the command's exit, Setup and Check
	MinLength time.Duration // of the run of a service without Load, from its first request
	Shrink    bool
	Verbose   bool // report every fault

	Running *operate.Cluster     // the cluster to use; nil starts a temporary one for each run
	Cluster chaos.ClusterOptions // of a temporary cluster
	// ResetServices, if not nil, removes what earlier runs have left outside the cluster, before each run.
	ResetServices func(context.Context) error
	KeysIgnored   bool                // other services are forwarded, but do not use KMS
	Endpoint      string              // for the program, if that is not the gateway
	Seeds         *seed.File          // may be nil
	Lag           *lagprofile.Profile // may be nil
	Clients       int                 // of the built-in load
	Pace          time.Duration       // of the built-in load
	Record        string              // file for the recording that the checkers examine; may be empty
	// OnViolation, if not nil, is called if Meridian has failed or the run ends with a [SetupError], before the cluster
	// and the recording are deleted.
	OnViolation func(c *operate.Cluster, recording string, verdicts []clients.Verdict)

	// Janitor is the command line of a process that calls [Janitor]. If it is nil, none is started.
	Janitor []string
	// Flags are the flags that a reproduction needs, and ScheduleFlags those that determine the faults.
	Flags, ScheduleFlags []string
	Version              string
	Note                 func(format string, args ...any)
}

// A SetupError is the error of a chaos run whose built-in load could not begin.
type SetupError interface {
	error
	SetupReport() *chaos.Report
}

// A run is one execution of the command under faults.
type run struct {
	*Options
	cluster *operate.Cluster
	api     *controlapi.Client
	inPlace InPlace
	dir     string // holds all temporary files
	history string // the first file of the recording that the checkers have examined
	janitor *janitor
	broker  *attach.Broker
	report  *Report

	workspace tfstate.Workspace
	terraform *tfguard.Guard // nil until the cluster has started
}

// Run tests the command. The report has the verdict, even if ctx is canceled. An error means that the
// test could not be set up.
func Run(ctx context.Context, o Options) (*Report, error) {
	r, err := runOnce(ctx, o)
	if err == nil && ctx.Err() == nil && r.leftBeforeOutage(&o) {
		o.Note("the command left its Region before any outage, so running it again without faults at its start")
		o.withoutInitial = true
		r, err = runOnce(ctx, o)
	}
	if err != nil {
		return nil, err
	}
	r.Reproduce = o.Rerun()
	if o.Shrink && r.Verdict == ProgramFailed && r.failure.reason != noSuccess {
		o = r.forReruns(o)
		r.shrink(&o, func(s chaos.Schedule) (*Report, error) {
			again := o
			again.Schedule, again.Record = s, ""
			again.OnViolation = nil
			again.Note = func(string, ...any) {}
			if err := ctx.Err(); err != nil {
				return nil, err
			}
			return runOnce(ctx, again)
		})
	}
	return r, nil
}

// Rerun returns the shell command that repeats the run.
func (o *Options) Rerun() string { return o.commandLine(o.ScheduleFlags) }

func (o *Options) commandLine(scheduleFlags []string) string {
	words := append([]string{"meridian", "chaos"}, o.Flags...)
	words = append(append(words, scheduleFlags...), "--")
	return command.WithRegion(o.Region, shellquote.Script(append(words, o.Command...)...))
}

func runOnce(ctx context.Context, o Options) (_ *Report, err error) {
	r := &run{Options: &o, cluster: o.Running, report: newReport(&o)}
	r.dir, err = os.MkdirTemp("", "meridian-chaos-")
	if err != nil {
		return nil, err
	}
	if o.Running == nil { // the user's cluster keeps its keys, so Terraform keeps its state
		r.workspace = tfstate.NewWorkspace(o.Command)
	}
	r.janitor, err = startJanitor(o.Janitor, leftovers{Dir: r.dir, Workspace: r.workspace})
	if err != nil {
		return nil, errors.Join(err, os.RemoveAll(r.dir))
	}
	defer func() { err = errors.Join(err, r.janitor.finish(ctx)) }()
	r.broker, err = attach.Listen(o.Offer, func(context.Context, []string) []string { return r.report.shape.Regions })
	if err != nil {
		return nil, err
	}
	defer r.broker.Close()
	defer func() { err = cmp.Or(r.terraform.Stop(), err) }()

	if err := r.prepare(ctx); err != nil {
		return nil, err
	}
	if err := r.test(ctx); err != nil {
		return nil, err
	}
	if ctx.Err() != nil {
		r.report.Problem = interrupted
	}
	r.report.unattachedTests = r.broker.Problem()
	r.report.WantedRegion = r.broker.WantedRegion()
	r.inPlace.Excuse(r.report.Checkers)
	r.report.conclude(&o)
	if r.report.Verdict == MeridianFailed && o.OnViolation != nil {
		o.OnViolation(r.cluster, r.history, r.report.Checkers)
	}
	return r.report, nil
}

// prepare starts the cluster, creates the seeded keys and runs the setup command.
func (r *run) prepare(ctx context.Context) (err error) {
	if err := os.Mkdir(programDir(r.dir), 0o700); err != nil {
		return err
	}
	if r.ResetServices != nil {
		if err := r.ResetServices(ctx); err != nil {
			return err
		}
	}
	if r.cluster == nil {
		place := r.Cluster
		place.TempDir, place.Note = r.dir, r.Note
		r.cluster, _, err = chaos.StartCluster(ctx, place) // the janitor stops it, even if this process is killed
		if err != nil {
			return err
		}
	}
	r.terraform, err = tfguard.Start(r.cluster.Dir)
	if err != nil {
		return err
	}
	r.report.shape = chaos.ShapeOf(r.cluster)
	r.api, err = controlapi.ForCluster(r.cluster.Client())
	if err != nil {
		return err
	}
	if r.Clients > 0 {
		if err := r.cluster.Client().NeedDevelopmentKeys("--clients"); err != nil {
			return fmt.Errorf("%w: %w", operate.ErrUsage, err)
		}
	}
	if r.Running != nil {
		r.inPlace, err = FaultsInPlace(ctx, r.Running)
		if err != nil {
			return err
		}
		r.report.InPlace = r.inPlace.String()
	}
	if r.Seeds != nil {
		if _, err := r.Seeds.Apply(ctx, r.cluster.Client()); err != nil {
			return fmt.Errorf("seed: %w", err)
		}
	}
	if r.Setup != "" {
		exit, err := r.shell(ctx, r.Setup, nil)
		if err != nil {
			return err
		}
		if !exit.OK() {
			return fmt.Errorf("the setup command %s:\n%s", exit, exit.Output)
		}
	}
	r.awaitReplication(ctx)
	return nil
}

// test runs the user's command under faults, and then Meridian's consistency checkers on a history of
// requests. It copies that history to r.Record, if that is set.
//
// The history is normally the gateway's recording of the command's requests. The built-in load generator
// (r.Clients > 0) also writes to nodes directly, which would leave that recording incomplete, so the
// load's own history is checked instead.
func (r *run) test(ctx context.Context) (err error) {
	// If the cluster is the user's own, the janitor undoes the faults in it, even if this process is killed.
	if err := r.janitor.register(ctx, r.Running); err != nil {
		return err
	}
	history := filepath.Join(r.dir, "load.jsonl")
	recorded := false
	if r.Clients == 0 {
		recorded = r.startRecording(ctx)
	}
	// chaos.Run calls Drive, which runs the command and decides when to inject each fault.
	var driveErr error
	checked, err := chaos.Run(ctx, r.cluster, chaos.Options{
		Seed:        r.Seed,
		For:         r.For,
		Clients:     r.Clients,
		Pace:        r.Pace,
		Schedule:    append(chaos.Schedule{}, r.Schedule...), // only to be validated; nil would generate one
		Lag:         r.Lag,
		UserCluster: r.Running != nil,
		History:     history,
		Version:     r.Version,
		Note:        r.Note,
		Drive: func(ctx context.Context, inject func(context.Context, chaos.Fault) chaos.Applied) {
			driveErr = r.drive(ctx, inject)
		},
		TraceMembership: r.janitor.traceMembership,
	})
	r.janitor.update(func(l *leftovers) { l.Healed = true }) // chaos.Run has undone the faults itself
	if failed, ok := errors.AsType[SetupError](err); ok && ctx.Err() == nil {
		if r.Record != "" {
			err = errors.Join(err, CopyRecording(history, r.Record))
		}
		if r.OnViolation != nil {
			r.OnViolation(r.cluster, history, failed.SetupReport().Verdicts)
		}
	}
	if err := cmp.Or(err, driveErr); err != nil {
		return err
	}
	r.report.Checkers = checked.Verdicts
	if recorded {
		history = r.checkRecording(context.WithoutCancel(ctx)) // the recording's path, or "" if it is unreadable
	}
	if r.Running == nil {
		checkreport.OmitAdvice(r.report.Checkers)
	}
	r.history = cmp.Or(history, r.recordingFile())
	if r.Record == "" || history == "" {
		return nil
	}
	return CopyRecording(history, r.Record)
}

// CopyRecording copies each part of a recording. It has several if the gateway was restarted.
func CopyRecording(from, to string) error {
	for _, part := range recording.Files(from) {
		data, err := os.ReadFile(part.Path)
		if err != nil {
			return err
		}
		if data, err = recording.MarkByChaos(part, data); err != nil {
			return err
		}
		suffix := strings.TrimPrefix(part.Path, from)
		if err := os.WriteFile(to+suffix, data, 0o666); err != nil {
			return err
		}
	}
	return nil
}

// recordingFile returns the first file of the gateway's recording.
func (r *run) recordingFile() string { return filepath.Join(r.dir, "program.jsonl") }

func (r *run) startRecording(ctx context.Context) bool {
	_, err := recorder.Start(ctx, r.cluster.Client(), r.recordingFile(), recorder.DefaultMaxBytes)
	if err != nil {
		r.Note("the responses to your program will not be checked for consistency: %v", err)
	}
	return err == nil
}

// checkRecording stops the recording and adds the verdicts on it. It returns its first file's name, or "".
func (r *run) checkRecording(ctx context.Context) string {
	limit, cancel := context.WithTimeout(ctx, convergeTimeout)
	defer cancel()
	if err := recorder.Converge(limit, r.cluster.Client()); err != nil {
		r.Note("the final state of your program's keys will not be checked: %v", err)
	}
	_, err := recorder.Stop(ctx, r.cluster.Client())
	var h *history.History
	if err == nil {
		h, err = recording.Load(r.recordingFile())
	}
	if err != nil {
		r.report.Checkers = append(r.report.Checkers, clients.Verdict{Checker: "recording", Undecided: err.Error()})
		return ""
	}
	r.report.recordedFaults = checkreport.NewRequests(h).Faults()
	verdicts := clients.CheckAll(h, clients.Options{SearchTimeout: checkerTimeout})
	r.report.Checkers = clients.Join(verdicts, r.report.Checkers...)
	return r.recordingFile()
}

// programDir returns the directory for the program's own files.
func programDir(runDir string) string { return filepath.Join(runDir, "program") }

// dirVariable returns the environment entry that all of the program's processes inherit.
func dirVariable(runDir string) string { return "MERIDIAN_CHAOS_DIR=" + programDir(runDir) }

func (r *run) start(argv []string, output io.Writer) (*command.Process, error) {
	env := command.Environment(r.Env, command.Server{
		URL:        cmp.Or(r.Endpoint, r.api.URL),
		Region:     cmp.Or(r.Region, r.cluster.File.Names()[0]),
		AccessCode: r.api.AccessCode,
	})
	env = append(env, r.workspace.Env()...)
	p, err := command.Start(argv, append(env, dirVariable(r.dir), r.broker.Env()), output)
	if err == nil {
		r.janitor.update(func(l *leftovers) { l.Groups = append(l.Groups, p.Group()) })
	}
	return p, err
}

// forgetGroups keeps the janitor from signaling process groups that have ended, whose IDs may be reused.
func (r *run) forgetGroups() { r.janitor.update(func(l *leftovers) { l.Groups = nil }) }

func (r *run) shell(ctx context.Context, script string, output io.Writer) (command.Exit, error) {
	p, err := r.start(command.Shell(script), output)
	if err != nil {
		return command.Exit{}, err
	}
	defer r.forgetGroups()
	return p.Wait(ctx, r.Timeout), nil
}
