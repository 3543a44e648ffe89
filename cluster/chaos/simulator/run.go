package simulator

import (
	"bytes"
	"cmp"
	"context"
	crand "crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"time"

	"github.com/meridian-kms/meridian/cluster/chaos"
	"github.com/meridian-kms/meridian/cluster/check/clients"
	"github.com/meridian-kms/meridian/cluster/operate"
)

// WorkerName is the file name of the worker, and WorkerVariable the variable that can give its path.
const (
	WorkerName     = "meridian-simulator"
	WorkerVariable = "MERIDIAN_SIMULATOR"
)

// The files through which a Runner and the worker communicate, in the directory that is the worker's
// argument.
const (
	JobFile       = "job.json"
	ResultFile    = "result.json"
	RecordingFile = "recording.jsonl"
	LogFile       = "nodes.log"
	ReportFile    = "report.html"
	AccountFile   = "account.txt"
	DecisionsFile = "decisions.txt"
	RacesFile     = "races.json"
)

// A Job is a trial and the optional files to write about it, which do not affect the run.
type Job struct {
	Trial     Trial
	Report    bool
	Account   *Filter
	Decisions bool
	Races     bool
	Profile   string   // path of a CPU profile
	Args      []string // the command line, for the report
	Rerun     string   // the command that repeats the run, for the report
	Version   string
	Attached  bool // the worker removes its directory and exits when its standard input is closed
}

// A Filter selects lines of an account. Its times count from the beginning of the recording.
type Filter struct {
	From, To time.Duration // To is 0 for no limit
	Key      string        // omits the requests, messages and events of other keys
}

// A Result is the outcome of a trial.
type Result struct {
	*chaos.Report
	// Fingerprint is a hash of every scheduling decision, the recording and the nodes' logs.
	Fingerprint string         `json:"fingerprint"`
	Decisions   uint64         `json:"decisions"`
	Situations  map[string]int `json:"situations"` // how often each of Situations occurred
	Trial       Trial          `json:"trial"`
	Rejected    string         `json:"rejected,omitempty"` // why the worker could not play the trial
	// ExitedAt is the time of the violation that the checker "exits" found, since the recording began.
	ExitedAt time.Duration `json:"exitedAtNanos,omitempty"`

	CPU   time.Duration     `json:"-"`
	Files map[string][]byte `json:"-"`
}

// specificity ranks the checkers by how closely a violation names its cause. The exit of a node causes whatever the
// others then find, and nearly any wrong response also leaves no order that explains the requests.
var specificity = map[string]int{
	"exits": 3, "invariants": 2, "effects": 2, "logged": 2, "responses": 1, "linearizable": -1,
}

// Violation returns the verdict with the most specific violation, or an empty one.
func (r *Result) Violation() (best clients.Verdict) {
	for _, v := range r.Verdicts {
		if v.Violation != "" && (best.Violation == "" || specificity[v.Checker] > specificity[best.Checker]) {
			best = v
		}
	}
	return best
}

// violatedAt returns how long after the start of the load the violation had happened, if its checker tells.
func (r *Result) violatedAt() (at time.Duration, known bool) {
	v := r.Violation()
	var end int64 // since the recording began
	for _, e := range v.Example {
		end = max(end, e.End)
	}
	switch v.Checker {
	case "exits":
		end = int64(r.ExitedAt)
	case "decrypt loop":
		for _, loop := range r.Loops {
			i := slices.IndexFunc(loop.Failures, func(f chaos.ProbeFailure) bool { return !f.Excused })
			if i >= 0 && (end == 0 || loop.Failures[i].End < end) {
				end = loop.Failures[i].End
			}
		}
	}
	return time.Duration(end - r.LoadBegin), end > 0
}

// problem returns the most specific violation or, if there is none, the first checker that could not decide.
func (r *Result) problem() string {
	if v := r.Violation(); v.Violation != "" {
		return v.Checker + ": " + v.Violation
	}
	for _, v := range r.Verdicts {
		if v.Undecided != "" {
			return v.Checker + " is undecided: " + v.Undecided
		}
	}
	return ""
}

// A Runner plays trials in processes of the worker.
type Runner struct {
	Worker string // path of the binary
	Env    []string
}

// FindWorker returns the path of the worker: the given one, if any, or else the one beside this program.
func FindWorker(path string) (string, error) {
	if path == "" {
		self, err := os.Executable()
		if err != nil {
			return "", err
		}
		path = filepath.Join(filepath.Dir(self), WorkerName)
	}
	if _, err := os.Stat(path); err != nil {
		return "", fmt.Errorf("%w: --simulate needs a second binary, %s, which releases do not contain. "+
			"In a clone of Meridian, run this command with scripts/cluster.sh, or run `make simulator` and set %s",
			operate.ErrUsage, path, WorkerVariable)
	}
	return filepath.Abs(path)
}

// Run executes the job's trial, one simulated chaos test, in a new worker process, with which it exchanges
// files in a temporary directory. A crash of the worker is a violation in the result. A timeout or a death
// by signal is an error.
func (r Runner) Run(ctx context.Context, job Job) (*Result, error) {
	if err := job.Trial.Validate(); err != nil {
		return nil, fmt.Errorf("%w: %w", operate.ErrUsage, err)
	}
	dir, err := NewWorkDir()
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	job.Attached = true
	text, err := json.Marshal(job)
	if err != nil {
		return nil, err
	}
	if err := os.WriteFile(filepath.Join(dir, JobFile), text, 0o600); err != nil {
		return nil, err
	}

	// Virtual time stands still during a computation, such as a checker's search, so only a timeout in
	// real time can end one.
	timeout := 20*time.Minute + 10*time.Duration(job.Trial.For)
	limit, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	worker := exec.CommandContext(limit, r.Worker, dir)
	// The environment is not inherited: variables, such as those of the AWS SDK, could change the run.
	worker.Env = append([]string{"GOMAXPROCS=1", "TZ=UTC", "TMPDIR=" + dir, "GOGC=" + os.Getenv("GOGC")}, r.Env...)
	if _, err := worker.StdinPipe(); err != nil { // stays open until the worker has exited, or this process dies
		return nil, err
	}
	output, failure := worker.CombinedOutput()
	switch {
	case ctx.Err() != nil:
		return nil, ctx.Err()
	case limit.Err() != nil:
		return nil, fmt.Errorf("%w: seed %d did not end within %s", operate.ErrUnknown, job.Trial.Seed, timeout)
	case worker.ProcessState == nil || !worker.ProcessState.Exited():
		return nil, fmt.Errorf("%w: run %s: %w", operate.ErrUnknown, r.Worker, failure)
	}
	result, err := readResult(dir, job.Trial, output, failure)
	if err != nil {
		return nil, err
	}
	result.Version = job.Version // even after a crash
	result.CPU = worker.ProcessState.UserTime() + worker.ProcessState.SystemTime()
	return result, nil
}

// NewWorkDir creates a directory in memory if it can, because nodes sync their files constantly. All
// names have the same length, so that messages that contain a path do too.
func NewWorkDir() (string, error) {
	// On the patched runtime, every process draws the same random text.
	unique := sha256.Sum256(fmt.Append(nil, crand.Text(), os.Getpid(), time.Now()))
	name := fmt.Sprintf("meridian-simulation-%.12x", unique[:])
	dir := filepath.Join("/dev/shm", name)
	if os.Mkdir(dir, 0o700) == nil {
		return dir, nil
	}
	dir = filepath.Join(os.TempDir(), name)
	return dir, os.Mkdir(dir, 0o700)
}

var crashLine = regexp.MustCompile(`(?m)^(panic: |fatal error: |\s+\w+\.go:\d+: ).*`)

// readResult builds the result of trial t from the files that the worker left in dir. output and exitErr
// are those of the worker's process. A failed exit becomes a violation. It is an error if the worker
// rejected the trial, or left neither a result file nor a crash message.
func readResult(dir string, t Trial, output []byte, exitErr error) (*Result, error) {
	empty := &chaos.Report{Seed: t.Seed, For: time.Duration(t.For).String()}
	result := &Result{Report: empty, Files: map[string][]byte{}}
	names := []string{ResultFile, RecordingFile, LogFile, ReportFile, AccountFile, DecisionsFile, RacesFile}
	for _, name := range names {
		text, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			return nil, err
		}
		result.Files[name] = text
	}
	crash := bytes.ReplaceAll(bytes.TrimSpace(crashLine.Find(output)), []byte(dir), nil)
	if text := result.Files[ResultFile]; text != nil {
		text = bytes.ReplaceAll(text, []byte(dir), nil) // errors name files, and the directory differs between runs
		if err := json.Unmarshal(text, result); err != nil {
			return nil, err
		}
	} else if crash == nil {
		return nil, fmt.Errorf("%w: the simulator gave no result (%v): %.500s", operate.ErrUnknown, exitErr, output)
	}
	if result.Rejected != "" {
		return nil, fmt.Errorf("%w: %s", operate.ErrUsage, result.Rejected)
	}
	// Extend the worker's hash of its scheduling decisions, so that equal fingerprints also mean equal
	// output.
	sum := sha256.New()
	fmt.Fprint(sum, result.Fingerprint)
	sum.Write(result.Files[RecordingFile])
	sum.Write(result.Files[LogFile])
	result.Fingerprint = fmt.Sprintf("%.8x", sum.Sum(nil))
	result.Trial = t
	if exitErr != nil {
		violation := cmp.Or(string(crash), exitErr.Error())
		result.Verdicts = append(result.Verdicts, clients.Verdict{Checker: "process", Violation: violation})
		result.Files[LogFile] = append(result.Files[LogFile], output...)
	}
	return result, nil
}
