// Package nodelog finds crashes and recovered panics in the logs of a cluster's processes, and saves those logs.
//
// An exit code reaches only a node's parent, which may be a command that has long ended, and the next start
// discards it. The log outlasts both: a node that stops by itself writes why, and a killed one writes nothing.
package nodelog

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/layout"
)

// StartMarker prefixes the log line that separates one run of a process from the next.
const StartMarker = "--- start "

// lastOutput precedes, in that line, the time at which the previous run last wrote. A panic has no timestamp.
const lastOutput = "; last output "

// The size of an excerpt, around the line that reports the crash. Hundreds of stacks can follow that line.
const (
	linesBefore = 5
	linesAfter  = 15
)

// MarkStart appends the line that begins a run to a log.
func MarkStart(log *os.File) {
	line := StartMarker + time.Now().UTC().Format(time.RFC3339)
	if info, err := log.Stat(); err == nil && info.Size() > 0 {
		line += lastOutput + info.ModTime().UTC().Format(time.RFC3339Nano)
	}
	fmt.Fprintln(log, line)
}

// A Crash is a run of a node that ended in a panic, in a signal such as SIGABRT, or in a failure exit after the node
// had started. A node that refuses to start has not crashed.
type Crash struct {
	Cause   string   // such as "SIGABRT: abort"
	Excerpt []string // the end of the run's log
}

// FirstCrash returns a node's first crash since the given time, or nil. It also searches the node's former directories.
func FirstCrash(dir layout.Dir, node string, since time.Time) (*Crash, error) {
	for _, nodeDir := range dirsOf(dir, node) {
		crash, err := firstCrashIn(nodeDir, since)
		if crash != nil || err != nil {
			return crash, err
		}
	}
	return nil, nil
}

func firstCrashIn(dir layout.NodeDir, since time.Time) (*Crash, error) {
	text, modified, err := read(dir.Log())
	if err != nil {
		return nil, err
	}
	runs := split(string(text), modified)
	for _, r := range runs {
		if r.ended.Before(since) {
			continue
		}
		if i := r.crashLine(); i >= 0 {
			return &Crash{Cause: r.lines[i], Excerpt: r.around(i)}, nil
		}
	}

	last := runs[len(runs)-1]
	failedToStart := !last.ended.Before(since) && slices.ContainsFunc(last.lines, isCommandError)
	if failedToStart { // which explains the exit file
		return nil, nil
	}
	if cause := failureExit(dir, since); cause != "" {
		return &Crash{Cause: cause, Excerpt: last.around(len(last.lines))}, nil
	}
	return nil, nil
}

// FirstRuntimeCrashIn returns the first crash that the Go runtime has reported in the log of any process since the
// given time, or nil.
//
// If the process is alive, the log's last run is not searched. A crash there is that of an earlier process, and has no
// date, because `up --detach --exit-with` appends to the log without a start marker.
func FirstRuntimeCrashIn(log string, alive bool, since time.Time) (*Crash, error) {
	text, modified, err := read(log)
	if err != nil {
		return nil, err
	}
	runs := split(string(text), modified)
	if alive {
		runs = runs[:len(runs)-1]
	}
	for _, r := range runs {
		i := slices.IndexFunc(r.lines, runtimeCrash.MatchString)
		if i >= 0 && !r.ended.Before(since) {
			return &Crash{Cause: r.lines[i], Excerpt: r.around(i)}, nil
		}
	}
	return nil, nil
}

// A run is what one process wrote.
type run struct {
	lines []string
	ended time.Time // when it last wrote; zero if an earlier release started the next run
}

// split returns the runs in a log, of which there is at least one.
func split(text string, modified time.Time) (runs []run) {
	var lines []string
	for line := range strings.Lines(text) {
		line = strings.TrimSuffix(line, "\n")
		if !strings.HasPrefix(line, StartMarker) {
			lines = append(lines, line)
			continue
		}
		_, timestamp, _ := strings.Cut(line, lastOutput)
		ended, _ := time.Parse(time.RFC3339Nano, timestamp)
		runs = append(runs, run{lines, ended})
		lines = nil
	}
	return append(runs, run{lines, modified})
}

func (r run) around(line int) []string {
	return r.lines[max(0, line-linesBefore):min(len(r.lines), line+1+linesAfter)]
}

var (
	// runtimeCrash matches how the Go runtime begins its last message.
	runtimeCrash = regexp.MustCompile(`^(panic|fatal error|SIG[A-Z]+): `)
	// wasRunning matches the lines that only a node that has started can write. The log level may hide the first,
	// so the others are the errors with which such a node exits.
	wasRunning = regexp.MustCompile(`"node started"|^meridian: (node \S+ is exiting: |.* was removed while the )`)
)

// crashLine returns the index of the line that reports a crash, or -1.
func (r run) crashLine() int {
	running := false
	for i, line := range r.lines {
		running = running || wasRunning.MatchString(line)
		terminated := strings.HasPrefix(line, "meridian: interrupted") // by SIGTERM
		failed := running && isCommandError(line) && !terminated
		if failed || runtimeCrash.MatchString(line) {
			return i
		}
	}
	return -1
}

// isCommandError reports whether line begins the message with which the meridian command exits.
func isCommandError(line string) bool { return strings.HasPrefix(line, "meridian: ") }

// failureExit describes a failure in the node's exit file, for a node that could not write to its log. It returns ""
// if there is none since the given time.
func failureExit(dir layout.NodeDir, since time.Time) string {
	info, err := os.Stat(dir.Exit())
	if err != nil || info.ModTime().Before(since) {
		return ""
	}
	if info.Size() == 0 {
		return "its disk is full"
	}
	var exit layout.ExitFile
	text, _ := os.ReadFile(dir.Exit()) // a restart removes it, and the code then stays 0
	_ = json.Unmarshal(text, &exit)
	didNotStart := exit.Code == 1 || exit.Code == adminapi.ExitUnusable
	if exit.Code <= 0 || didNotStart || exit.Code > 128 { // signal n gives 128+n
		return ""
	}
	return fmt.Sprintf("exit code %d", exit.Code)
}

// Go's crash report shows raw words from memory, which can be fragments of key material.
var (
	// A register, a line of a hex dump, or a word of a corrupt heap object.
	memoryLine = regexp.MustCompile(`(?m)^(\w+ +0x[0-9a-f]+|[0-9a-f]{8,16}: .*| \*\(\w+\+\d+\) = 0x.*)\n`)
	// The stack of a recovered panic is a quoted string, with escaped newlines.
	frameArguments = regexp.MustCompile(`\([{}_., ]*0x[0-9a-fx{}_?., ]*\)(\n|\\n)`)
)

// withoutMemory removes the registers, memory dumps and functions' arguments from the stack traces in a log.
func withoutMemory(text []byte) []byte {
	text = memoryLine.ReplaceAll(text, nil)
	return frameArguments.ReplaceAll(text, []byte("(...)$1"))
}

// read returns a log, including its rotated part but without the contents of memory, and when it was last written.
// A missing log is empty.
func read(path string) (text []byte, modified time.Time, err error) {
	for _, name := range []string{path + ".old", path} {
		part, err := os.ReadFile(name)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return nil, modified, err
		}
		info, err := os.Stat(name)
		if err != nil {
			return nil, modified, err
		}
		text = append(text, part...)
		modified = info.ModTime()
	}
	return withoutMemory(text), modified, nil
}

// Save copies the logs of the nodes, of replaced and removed ones, and of the gateway and the supervisor to the
// directory target, which it creates.
func Save(dir layout.Dir, nodes []string, target string) error {
	if err := os.MkdirAll(target, 0o700); err != nil {
		return err
	}
	save := func(path, name string) error {
		text, _, err := read(path)
		if err != nil || len(text) == 0 {
			return err
		}
		return os.WriteFile(filepath.Join(target, name+".log"), text, 0o600)
	}
	errs := []error{save(dir.GatewayLog(), "gateway"), save(dir.SupervisorLog(), "supervisor")}
	names := slices.Clone(nodes)
	for _, former := range formerDirs(dir) {
		names = append(names, former.name)
	}
	for _, name := range names {
		errs = append(errs, save(dir.Node(name).Log(), strings.ReplaceAll(name, "/", "_")))
	}
	return errors.Join(errs...)
}
