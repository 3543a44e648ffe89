package cli

import (
	"context"
	"errors"
	"flag"
	"log/slog"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/meridian-kms/meridian/cluster/operate/inprocess"
	"github.com/meridian-kms/meridian/cluster/test/clustertest"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/node"
)

var update = flag.Bool("update", false, "rewrite the transcripts' expected output and docs/cli.md")

// TestMain lets the test binary act as the meridian command in transcripts, with fake nodes.
func TestMain(m *testing.M) {
	testscript.Main(m, map[string]func(){"list-keys-once": listKeysOnce, "meridian": func() {
		a := &app{
			out: os.Stdout, err: os.Stderr, env: os.Getenv,
			runNode: func(ctx context.Context, dir layout.Dir, name string, on node.Machine, log *slog.Logger) error {
				if on.Colocated { // the fake has no network in memory
					return inprocess.RunNode(func(*node.Config) {})(ctx, dir, name, on, log)
				}
				return clustertest.Node(ctx, dir, name, log)
			},
		}
		a.workDir, _ = os.Getwd()
		os.Exit(a.main(os.Args[1:]))
	}})
}

// TestTranscripts runs the testscript files in testdata.
func TestTranscripts(t *testing.T) {
	testscript.Run(t, testscript.Params{
		Dir:                 "testdata",
		UpdateScripts:       *update,
		RequireExplicitExec: true,
		RequireUniqueNames:  true,
		Cmds: map[string]func(*testscript.TestScript, bool, []string){
			"exit": exit, "next": next, "slow": slow, "waitfor": waitFor,
		},
		Setup: func(e *testscript.Env) error {
			e.Values[testKey{}] = e.T()
			port := clustertest.FreePort(e.T().(testing.TB), 2, 2)
			e.Setenv("TESTPID", strconv.Itoa(os.Getpid())) // for --exit-with
			e.Setenv("PORT", strconv.Itoa(port))
			e.Setenv("OTHERPORT", strconv.Itoa(port+50))           // in the same reserved port block, for testing a port change
			e.Setenv("AWS_ENDPOINT_URL_KMS", "http://127.0.0.1:1") // avoid finding an unrelated local cluster
			e.Defer(func() {                                       // stop any processes that the script left running
				a := &app{out: os.Stdout, err: os.Stderr, env: os.Getenv}
				a.main([]string{"down", "--data", e.WorkDir + "/.meridian"})
			})
			return nil
		},
	})
}

// testKey is the key of a transcript's test among its values.
type testKey struct{}

// slow marks a transcript with sizetest.Slow.
func slow(ts *testscript.TestScript, _ bool, _ []string) {
	sizetest.Slow(ts.Value(testKey{}).(testing.TB))
}

// exit implements the script command "exit CODE COMMAND...", which runs COMMAND and checks its exit
// code.
func exit(ts *testscript.TestScript, neg bool, args []string) {
	want, err := strconv.Atoi(args[0])
	if neg || err != nil {
		ts.Fatalf("usage: exit CODE COMMAND...")
	}
	got := 0
	if err := ts.Exec(args[1], args[2:]...); err != nil {
		var exitErr *exec.ExitError
		if !errors.As(err, &exitErr) {
			ts.Fatalf("%v", err)
		}
		got = exitErr.ExitCode()
	}
	if got != want {
		ts.Fatalf("exit code %d, want %d", got, want)
	}
}

// next implements the script command "next", which runs each command that the previous output
// suggested on a "next:" line. All of them must succeed.
func next(ts *testscript.TestScript, neg bool, _ []string) {
	ran := 0
	for line := range strings.Lines(ts.ReadFile("stdout") + ts.ReadFile("stderr")) {
		if command, ok := strings.CutPrefix(line, "next: "); ok {
			ran++
			ts.Check(ts.Exec("sh", "-c", command))
		}
	}
	if neg || ran == 0 {
		ts.Fatalf("the output suggests no next command")
	}
}

// waitFor implements the script command "waitfor FILE", which polls until another process creates
// FILE.
func waitFor(ts *testscript.TestScript, _ bool, args []string) {
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	deadline := time.After(5 * time.Minute) // generous, for heavily loaded machines
	for {
		if _, err := os.Stat(ts.MkAbs(args[0])); err == nil {
			return
		}
		select {
		case <-tick.C:
		case <-deadline:
			ts.Fatalf("timed out waiting for %s", args[0])
		}
	}
}
