package e2e

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"html"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/internal/sizetest"
)

// smallChaos are the arguments of a run that is too short for a fault.
const smallChaos = "chaos --seed 5 --for 1s --regions us-east-1 --nodes 1"

// scratchDir is the working and the temporary directory of commands.
type scratchDir string

func newScratchDir(t *testing.T) scratchDir {
	dir, err := os.MkdirTemp("", "t") // short, because it will contain Unix sockets
	ok(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	return scratchDir(dir)
}

func (d scratchDir) command(t *testing.T, args string) *exec.Cmd {
	ctx, cancel := context.WithTimeout(t.Context(), commandTimeout)
	t.Cleanup(cancel)
	cmd := exec.CommandContext(ctx, program, strings.Fields(args)...)
	cmd.Dir = string(d)
	cmd.Env = append(cleanEnv(), "TMPDIR="+string(d))
	return cmd
}

// run returns both outputs of a command, which must exit with the given code.
func (d scratchDir) run(t *testing.T, code int, args string) string {
	t.Helper()
	cmd := d.command(t, args)
	output, err := cmd.CombinedOutput()
	if cmd.ProcessState.ExitCode() != code {
		t.Fatalf("%s: got %v, want exit code %d:\n%s", args, err, code, output)
	}
	return string(output)
}

func (d scratchDir) read(t *testing.T, name string) []byte {
	t.Helper()
	content, err := os.ReadFile(filepath.Join(string(d), name))
	ok(t, err)
	return content
}

func TestFailedChaosLeadsToItsEvidence(t *testing.T) {
	skipIfShort(t)
	sizetest.Slow(t)
	t.Parallel()
	dir := newScratchDir(t)
	output := dir.run(t, 1, smallChaos+" --record run.jsonl --plant")
	end := regexp.MustCompile(`\nviolated: linearizable, key (\S+), node us-east-1/1\n(?:.*\n){1,8}rerun: (.*)\nVIOLATED\n`)
	match := end.FindStringSubmatch(output)
	if match == nil {
		t.Fatalf("the output has no summary:\n%s", output)
	}
	key, rerun := match[1], match[2]
	if want := smallChaos + " --plant"; !strings.HasSuffix(rerun, want) {
		t.Errorf("got the command %q, want it to end with %q", rerun, want)
	}
	if !bytes.Contains(dir.read(t, "run.jsonl.events"), []byte(key)) {
		t.Errorf("the events lack key %s", key)
	}
	intro, _, _ := strings.Cut(html.UnescapeString(string(dir.read(t, "run.jsonl.html"))), "<h2>Violation")
	for _, want := range []string{rerun, "/run.jsonl.logs", "/run.jsonl.events"} {
		if !strings.Contains(intro, want) {
			t.Errorf("the report does not begin with %q", want)
		}
	}

	checked := dir.run(t, 1, "check run.jsonl")
	if !strings.Contains(checked, "\nviolated: linearizable, key "+key) {
		t.Errorf("check has no summary:\n%s", checked)
	}
	verdictLine := regexp.MustCompile(`(?m)^([a-z ]+?) +(ok|unjudged|VIOLATED) `)
	for _, verdict := range verdictLine.FindAllStringSubmatch(output, -1) {
		if name := verdict[1]; !regexp.MustCompile(`(?m)^` + name + ` | ` + name + `(,|$)`).MatchString(checked) {
			t.Errorf("check neither runs the checker %q nor says that it cannot", name)
		}
	}
	if strings.Contains(output+checked, "`meridian record") {
		t.Errorf("there is advice about a cluster that is gone:\n%s%s", output, checked)
	}

	ok(t, os.WriteFile(filepath.Join(string(dir), "faults.txt"), []byte("0s kill eu-west-1/1 --for 1s\n"), 0o644))
	dir.run(t, 2, smallChaos+" --record run.jsonl --schedule faults.txt") // moves nothing
	recording := dir.read(t, "run.jsonl")
	dir.run(t, 0, smallChaos+" --record run.jsonl")
	if !bytes.Equal(dir.read(t, "run.jsonl.earlier-1/run.jsonl"), recording) {
		t.Error("the second run has changed the recording of the first")
	}
}

// The cluster that has the port outlives the run, so advice about it must stay.
func TestChaosNamesTheClusterOnItsPort(t *testing.T) {
	skipIfShort(t)
	sizetest.Slow(t)
	t.Parallel()
	dir := newScratchDir(t)
	server := dir.command(t, "serve --listen 127.0.0.1:0 --regions us-east-1 -o json")
	stdout, err := server.StdoutPipe()
	ok(t, err)
	ok(t, server.Start())
	defer func() {
		ok(t, server.Process.Signal(os.Interrupt))
		ok(t, server.Wait())
	}()
	var started struct{ Endpoint string }
	ok(t, json.NewDecoder(stdout).Decode(&started))

	port := started.Endpoint[strings.LastIndex(started.Endpoint, ":")+1:]
	output := dir.run(t, 3, smallChaos+" --port "+port)
	if !strings.Contains(output, "Stop it ") {
		t.Errorf("the error lacks the next step:\n%s", output)
	}
}

func TestSingleChaosRunWritesAllItsFiles(t *testing.T) {
	skipIfShort(t)
	sizetest.Slow(t)
	t.Parallel()
	dir := newScratchDir(t)
	dir.run(t, 1, smallChaos+" --clients 1 --plant --junit chaos.xml --record run.jsonl --report chaos.html")
	for name, want := range map[string]string{"chaos.xml": "<failure ", "run.jsonl": `"planted"`, "chaos.html": "<html"} {
		if !strings.Contains(string(dir.read(t, name)), want) {
			t.Errorf("%s lacks %q", name, want)
		}
	}
}

func TestPassedChaosLeavesNothing(t *testing.T) {
	skipIfShort(t)
	sizetest.Slow(t)
	t.Parallel()
	dir := newScratchDir(t)
	output := dir.run(t, 0, smallChaos)
	if !regexp.MustCompile(`\nno fault was injected.*\nok\n$`).MatchString(output) {
		t.Errorf("the output does not end with the lack of faults:\n%s", output)
	}
	if left, err := os.ReadDir(string(dir)); len(left) > 0 || err != nil {
		t.Errorf("these files remain: %v (%v)", left, err)
	}
}

func TestRecordingSurvivesAKilledCheck(t *testing.T) {
	skipIfShort(t)
	sizetest.Slow(t)
	t.Parallel()
	dir := newScratchDir(t)
	cmd := dir.command(t, smallChaos+" --seeds 2 --plant")
	stderr, err := cmd.StderrPipe()
	ok(t, err)
	ok(t, cmd.Start())
	var recording string
	for lines := bufio.NewScanner(stderr); lines.Scan(); {
		if path, found := strings.CutPrefix(lines.Text(), "saving the requests in "); found {
			recording = path
		}
		if strings.HasPrefix(lines.Text(), "replaying the event log") {
			ok(t, cmd.Process.Kill())
		}
	}
	_ = cmd.Wait() // reports the signal

	kmstest.Eventually(t, "the janitor has removed the cluster, which is its last step", func() error {
		left, err := filepath.Glob(filepath.Join(string(dir), "meridian-chaos-*"))
		if len(left) > 0 {
			return fmt.Errorf("%s remains", left[0])
		}
		return err
	})
	dir.run(t, 1, "check "+recording)
}
