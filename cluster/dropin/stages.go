package dropin

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"
)

// InitDir is LocalStack's init script directory, with one subdirectory per stage, such as ready.d.
const InitDir = "/etc/localstack/init"

// Stage is a point in the server's lifecycle at which init scripts run.
type Stage string

// Lifecycle stages, in order. Boot and Start run before the Regions serve requests.
const (
	Boot     Stage = "BOOT"
	Start    Stage = "START"
	Ready    Stage = "READY"
	Shutdown Stage = "SHUTDOWN"
)

func stages() []Stage { return []Stage{Boot, Start, Ready, Shutdown} }

// State is the execution status of an init script.
type State string

// Execution states of an init script.
const (
	Unknown    State = "UNKNOWN" // not started yet
	Running    State = "RUNNING"
	Successful State = "SUCCESSFUL"
	Failed     State = "ERROR"
)

// Script is an init script and its execution status.
type Script struct {
	Stage Stage  `json:"stage"`
	Name  string `json:"name"`
	State State  `json:"state"`
}

// Stages runs users' init scripts and reports their status over HTTP.
type Stages struct {
	// Output receives the scripts' output unchanged, because users' readiness checks search it for
	// specific lines. Nil means standard error.
	Output io.Writer

	dir   string
	log   *slog.Logger
	paths []string // file of each entry in scripts

	mu        sync.Mutex
	completed map[Stage]bool
	scripts   []Script
}

// NewStages discovers the init scripts under dir. A missing directory has no scripts.
func NewStages(dir string, log *slog.Logger) *Stages {
	s := &Stages{dir: dir, log: log, completed: map[Stage]bool{}, scripts: []Script{}}
	for _, stage := range stages() {
		s.completed[stage] = false
		s.discover(stage, s.path(stage))
	}
	return s
}

// discover adds the scripts in dir in LocalStack's order: files by name, then subdirectories by
// name. A script is a .sh file, a .py file or any other executable file.
func (s *Stages) discover(stage Stage, dir string) {
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		s.log.Error("cannot list init scripts", "err", err)
	}
	var subdirs []string
	for _, entry := range entries {
		name, path := entry.Name(), filepath.Join(dir, entry.Name())
		info, err := os.Stat(path)
		switch ext := filepath.Ext(name); {
		case strings.HasPrefix(name, ".."): // Kubernetes keeps a second copy of a ConfigMap's files here
		case entry.IsDir():
			subdirs = append(subdirs, path)
		case err == nil && info.Mode().IsRegular() && (ext == ".sh" || ext == ".py" || info.Mode()&0o111 != 0):
			s.scripts, s.paths = append(s.scripts, Script{stage, name, Unknown}), append(s.paths, path)
		}
	}
	for _, path := range subdirs {
		s.discover(stage, path)
	}
}

func (s *Stages) done(stage Stage) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.completed[stage]
}

func (s *Stages) path(stage Stage) string {
	return filepath.Join(s.dir, strings.ToLower(string(stage))+".d")
}

// Run runs a stage's init scripts in name order, with env added to the process environment. A
// failing script is logged and does not stop the others.
func (s *Stages) Run(ctx context.Context, stage Stage, env [][2]string) {
	s.mu.Lock()
	todo := slices.Clone(s.scripts)
	s.mu.Unlock()
	for i, script := range todo {
		if script.Stage != stage || ctx.Err() != nil {
			continue
		}
		s.setState(i, Running)
		if err := s.run(ctx, s.paths[i], env); err != nil {
			s.log.Error("script failed", "stage", stage, "script", script.Name, "err", err)
			s.setState(i, Failed)
			continue
		}
		s.setState(i, Successful)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.completed[stage] = true
}

func (s *Stages) setState(i int, state State) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.scripts[i].State = state
}

// awslocal stands in for LocalStack's wrapper of the AWS CLI.
const awslocal = "#!/bin/sh\nexec aws --endpoint-url \"$AWS_ENDPOINT_URL\" \"$@\"\n"

// run runs one init script.
func (s *Stages) run(ctx context.Context, path string, env [][2]string) error {
	cmd := exec.CommandContext(ctx, path)
	if filepath.Ext(path) == ".py" && !hasInterpreter(path) {
		cmd = exec.CommandContext(ctx, "python3", path)
	}
	cmd.Env = os.Environ()
	for _, v := range env {
		cmd.Env = append(cmd.Env, v[0]+"="+v[1])
	}
	if _, err := exec.LookPath("awslocal"); err != nil {
		if bin, err := os.MkdirTemp("", "meridian-init"); err == nil { // fails on a read-only file system
			defer os.RemoveAll(bin)
			if err := os.WriteFile(filepath.Join(bin, "awslocal"), []byte(awslocal), 0o700); err != nil {
				return err
			}
			cmd.Env = append(cmd.Env, "PATH="+os.Getenv("PATH")+string(os.PathListSeparator)+bin)
		}
	}
	cmd.Stdout = cmp.Or[io.Writer](s.Output, os.Stderr)
	cmd.Stderr = cmd.Stdout
	cmd.WaitDelay = time.Second // a background process may keep the output open
	switch err := cmd.Run(); {
	case errors.Is(err, exec.ErrWaitDelay):
		return nil
	case errors.Is(err, fs.ErrNotExist):
		return fmt.Errorf("%w: the interpreter named in the script's #! line is not installed", err)
	case errors.Is(err, fs.ErrPermission):
		return fmt.Errorf("%w: make the script executable with chmod +x", err)
	default:
		return err
	}
}

// hasInterpreter reports whether the file is executable and starts with a #! line.
func hasInterpreter(path string) bool {
	if _, err := exec.LookPath(path); err != nil {
		return false
	}
	text, err := os.ReadFile(path)
	return err == nil && bytes.HasPrefix(text, []byte("#!"))
}

// report is the JSON response of the init status endpoints.
type report struct {
	Completed any      `json:"completed"`
	Scripts   []Script `json:"scripts"`
}

// ServeHTTP reports init script status for all stages (/_localstack/init) or for one
// (/_localstack/init/{stage}).
func (s *Stages) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	stage := Stage(strings.ToUpper(r.PathValue("stage")))
	s.mu.Lock()
	defer s.mu.Unlock()
	resp := report{s.completed, s.scripts}
	if stage != "" {
		completed, known := s.completed[stage]
		if !known {
			http.NotFound(w, r)
			return
		}
		others := func(x Script) bool { return x.Stage != stage }
		resp = report{completed, slices.DeleteFunc(slices.Clone(s.scripts), others)}
	}
	writeJSON(w, resp)
}

// writeJSON writes v as Python does, on one line with a space after each colon and comma, because
// users' readiness checks grep for exact text such as "kms": "running".
func writeJSON(w http.ResponseWriter, v any) {
	text, _ := json.MarshalIndent(v, "", "") // v holds only strings and Booleans
	w.Header().Set("Content-Type", "application/json")
	fmt.Fprintln(w, strings.NewReplacer(",\n", ", ", "\n", "").Replace(string(text)))
}
