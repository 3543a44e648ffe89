package archtest

import (
	"errors"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// soakStub stands for each program that scripts/soak.sh runs. If its arguments contain $FAIL it fails, and if they
// contain $INTERRUPT it acts like a search at Ctrl-C: the whole process group gets SIGINT, and it exits with 0.
const soakStub = `#!/bin/sh
echo "$MERIDIAN_TEST_SIZE $MERIDIAN_TEST_SEED $*" >>"$CALLS"
case "$*" in
--commit) echo "$COMMIT" ;;
*"${FAIL:-nothing}"*) exit 1 ;;
*"${INTERRUPT:-nothing}"*) trap '' INT; kill -INT 0 ;;
*) echo ok ;;
esac
`

// A soakTree is a directory with scripts/soak.sh, and stubs of everything else.
type soakTree struct {
	t   *testing.T
	dir string
}

func newSoakTree(t *testing.T) soakTree {
	dir := t.TempDir()
	files := map[string]string{"scripts/soak.sh": readFile(t, "scripts/soak.sh")}
	for _, name := range []string{"scripts/gotest.sh", "scripts/fuzz.sh", "scripts/version.sh", "bin/meridian", "bin/go", "bin/make"} {
		files[name] = soakStub
	}
	for name, text := range files {
		path := filepath.Join(dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text), 0o700)); err != nil {
			t.Fatal(err)
		}
	}
	return soakTree{t, dir}
}

type soakResult struct {
	exitCode int
	parts    []string // those that it started
	output   string
	calls    string
}

// run runs one part, or the whole soak if part is empty.
func (s soakTree) run(part string, env ...string) soakResult {
	s.t.Helper()
	calls := filepath.Join(s.t.TempDir(), "calls")
	cmd := exec.Command("bash", filepath.Join(s.dir, "scripts/soak.sh"), part)
	cmd.Env = append(env, "PATH="+filepath.Join(s.dir, "bin")+":"+os.Getenv("PATH"), "CALLS="+calls)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState == nil {
		s.t.Fatal(err)
	}

	called, _ := os.ReadFile(calls) // a rejected command calls nothing
	result := soakResult{exitCode: cmd.ProcessState.ExitCode(), output: string(out), calls: string(called)}
	for line := range strings.Lines(result.output) {
		if words := strings.Fields(line); len(words) == 3 && words[1] == "soak:" && words[2] != "FAILED" {
			result.parts = append(result.parts, words[2])
		}
	}
	return result
}

func (s soakTree) want(got soakResult, exitCode int, parts ...string) {
	s.t.Helper()
	if got.exitCode != exitCode {
		s.t.Errorf("exit code %d, want %d:\n%s", got.exitCode, exitCode, got.output)
	}
	if diff := cmp.Diff(parts, got.parts); diff != "" {
		s.t.Errorf("parts (-want +got):\n%s", diff)
	}
}

func (s soakTree) wantText(got, want string) {
	s.t.Helper()
	if !strings.Contains(got, want) {
		s.t.Errorf("found no %q in:\n%s", want, got)
	}
}

// soakParts returns the parts of a soak of the usual size, in order.
func soakParts(t *testing.T) []string {
	_, list, _ := strings.Cut(readFile(t, "scripts/soak.sh"), "\nparts=(")
	list, _, _ = strings.Cut(list, ")")
	return strings.Fields(list)
}

func TestSoakResumesAfterInterruption(t *testing.T) {
	// A background job ignores SIGINT, and a shell that inherits that cannot trap it. A handler is not inherited.
	_, stop := signal.NotifyContext(t.Context(), os.Interrupt)
	defer stop()

	s, all := newSoakTree(t), soakParts(t)
	search := slices.Index(all, "search")
	interrupted := s.run("", "COMMIT=first", "INTERRUPT=--simulate")
	s.want(interrupted, 130, all[:search+1]...)
	if !strings.HasSuffix(interrupted.calls, "--shrink\n") {
		t.Errorf("the interrupted part went on:\n%s", interrupted.calls)
	}

	resumed := s.run("", "COMMIT=second")
	s.want(resumed, 0, all[search:]...)
	s.wantText(resumed.output, "\nmodelcheck passed at first")
	s.wantText(resumed.output, "\nsearch passed at second")

	s.want(s.run(""), 0, all...)
}

func TestSoakRepeatsOnlyFailedParts(t *testing.T) {
	s, all := newSoakTree(t), soakParts(t)
	failed := s.run("", "SEED=7", "FAIL=TestLastingFaults") // not the last command of its part
	s.want(failed, 1, all...)
	s.wantText(failed.output, "Rerun: make soak PART=lasting SEED=7\n")

	s.want(s.run("linear", "FAIL=TestLinearizable"), 1, "linear")
	s.want(s.run("lasting", "SIZE=1"), 0, "lasting")
	s.want(s.run(""), 0, "linear", "lasting")
}

func TestSoakCountsAPartThatRanAlone(t *testing.T) {
	s, all := newSoakTree(t), soakParts(t)
	s.want(s.run(all[0]), 0, all[0])
	s.want(s.run(""), 0, all[1:]...)
}

func TestSoakSizes(t *testing.T) {
	s := newSoakTree(t)
	s.wantText(s.run("linear", "SEED=7").calls, "40000 7 ")
	s.wantText(s.run("linear", "SEED=7", "SIZE=9").calls, "9 7 ")

	long := s.run("", "SEED=7", "SIZE=long")
	s.want(long, 0, append(soakParts(t), "repeat")...)
	s.wantText(long.calls, "100000 7 ")

	s.want(s.run("", "SIZE=9"), 2)
	s.want(s.run("lin"), 2)
}
