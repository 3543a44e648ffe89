package dropin

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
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
	dir string
	log *slog.Logger

	mu        sync.Mutex
	completed map[Stage]bool
	scripts   []Script
}

// NewStages discovers the init scripts under dir. A missing directory has no scripts.
func NewStages(dir string, log *slog.Logger) *Stages {
	s := &Stages{dir: dir, log: log, completed: map[Stage]bool{}, scripts: []Script{}}
	for _, stage := range stages() {
		s.completed[stage] = false
		_ = fs.WalkDir(os.DirFS(s.path(stage)), ".", func(name string, entry fs.DirEntry, err error) error {
			if err == nil && !entry.IsDir() {
				s.scripts = append(s.scripts, Script{stage, name, Unknown})
			}
			return nil // skip unreadable directories
		})
	}
	return s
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
		if err := s.run(ctx, filepath.Join(s.path(stage), filepath.FromSlash(script.Name)), env); err != nil {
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

// run runs one init script and logs each line of its output.
func (s *Stages) run(ctx context.Context, path string, env [][2]string) error {
	cmd := exec.CommandContext(ctx, path)
	cmd.Env = os.Environ()
	for _, v := range env {
		cmd.Env = append(cmd.Env, v[0]+"="+v[1])
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	cmd.Stderr = cmd.Stdout
	if err := cmd.Start(); err != nil {
		if _, statErr := os.Stat(path); statErr == nil && errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("%w: the interpreter named in the script's #! line is not installed", err)
		}
		return err
	}
	for lines := bufio.NewScanner(out); lines.Scan(); {
		s.log.Info("script", "name", filepath.Base(path), "says", lines.Text())
	}
	return cmd.Wait()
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

// writeJSON writes v with a space after each colon, because existing health checks grep for the
// exact text "kms": "running".
func writeJSON(w http.ResponseWriter, v any) {
	w.Header().Set("Content-Type", "application/json")
	out := json.NewEncoder(w)
	out.SetIndent("", " ")
	_ = out.Encode(v) // fails only if the client disconnected
}
