package main

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

const (
	maxSilence   = 15 * time.Second
	excerptLines = 12 // of each failure, in the closing list
)

// failure is a failed top-level test or, if test is empty, a package that failed as a whole.
type failure struct{ pkg, test, output string }

// printProgress prints a line after the count of finished packages. The caller holds r.mu.
func (r *recorder) printProgress(text string) {
	fmt.Fprintf(r.out, "[%d of %d, %v] %s\n", r.finished, r.total, secondsSince(r.started), text)
	r.silence.Reset(maxSilence)
}

// reportActivity prints what is compiling or running after each maxSilence without progress, until stop is called.
func (r *recorder) reportActivity() (stop func()) {
	r.silence = time.NewTimer(maxSilence)
	done := make(chan struct{})
	go func() {
		for {
			select {
			case <-r.silence.C:
				r.printActivity()
			case <-done:
				return
			}
		}
	}()
	return func() { done <- struct{}{} }
}

func (r *recorder) printActivity() {
	r.mu.Lock()
	defer r.mu.Unlock()

	var activities []string
	for _, pkg := range slices.Sorted(maps.Keys(r.running)) {
		activities = append(activities, fmt.Sprintf("running %s for %v", pkg, secondsSince(r.running[pkg].started)))
	}
	compiling := r.compiling()
	if len(compiling) > 0 {
		activities = append(activities, "compiling "+strings.Join(compiling, ", "))
	}
	if len(activities) == 0 {
		activities = append(activities, "compiling")
	}
	r.printProgress(strings.Join(activities, "; "))
}

func secondsSince(t time.Time) time.Duration { return time.Since(t).Round(time.Second) }

// compiledBy returns the packages that the go command with the given process ID is compiling or linking. It has no
// events for that, but names the package in the environment of each tool that it starts. Only Linux shows those.
func compiledBy(pid int) []string {
	var packages []string
	processes, _ := filepath.Glob("/proc/[0-9]*")
	for _, dir := range processes {
		status, _ := os.ReadFile(filepath.Join(dir, "status")) // empty if the process has exited
		if !strings.Contains(string(status), fmt.Sprintf("\nPPid:\t%d\n", pid)) {
			continue
		}
		environ, _ := os.ReadFile(filepath.Join(dir, "environ"))
		for variable := range strings.SplitSeq(string(environ), "\x00") {
			if value, ok := strings.CutPrefix(variable, "TOOLEXEC_IMPORTPATH="); ok {
				path, _, _ := strings.Cut(value, " ") // the name of the test binary may follow
				packages = append(packages, strings.TrimPrefix(path, module))
			}
		}
	}
	return packages
}

// printEnd lists the failures, each with the command that reruns it unless rerun is empty, and then the totals.
func (r *recorder) printEnd(rerun string) {
	for _, f := range r.failures {
		fmt.Fprintf(r.out, "\nFailed: %s\n", strings.TrimSpace(f.pkg+" "+f.test))
		lines := slices.Collect(strings.Lines(f.output))
		for _, line := range lines[:min(len(lines), excerptLines)] {
			fmt.Fprintf(r.out, "    %s\n", strings.TrimSpace(line))
		}
		if len(lines) > excerptLines {
			fmt.Fprintln(r.out, "    ... (the rest is above)")
		}
		if rerun != "" {
			fmt.Fprintf(r.out, "Rerun:  %s %s\n", rerun, f.makeVariables())
		}
	}
	fmt.Fprintf(r.out, "\n%d passed, %d failed, %d skipped\n", r.outcomes["pass"], r.outcomes["fail"], r.outcomes["skip"])
	if r.slow > 0 {
		fmt.Fprintf(r.out, "Left out as slow: %d. `make test ALL_TESTS=1` runs them too.\n", r.slow)
	}
}

func (f failure) makeVariables() string {
	if f.test == "" {
		return "TEST_PACKAGE=./" + f.pkg
	}
	return "TEST_PACKAGE=./" + f.pkg + " TEST_NAME=" + f.test
}
