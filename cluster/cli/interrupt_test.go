package cli

import (
	"context"
	"errors"
	"io"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/test/clustertest"
)

// runStubbed runs a command line with its action replaced by do, and sends a signal after a second.
func runStubbed(t *testing.T, commandLine string, do func(context.Context, *app) error) (stdout, message string) {
	t.Helper()
	var out strings.Builder
	a := &app{out: &out, err: io.Discard, env: func(string) string { return "" }}
	root, args := a.root(), strings.Fields(commandLine)
	cmd, _, err := root.Find(args)
	if err != nil {
		t.Fatal(err)
	}
	cmd.RunE = func(cmd *cobra.Command, _ []string) error { return do(cmd.Context(), a) }
	ctx, signal := context.WithCancel(t.Context())
	defer time.AfterFunc(time.Second, signal).Stop()
	switch cmd, err = a.execute(ctx, root, args); {
	case err == nil:
	case ctx.Err() != nil:
		message = a.interruption(cmd, err)
	default:
		message = err.Error()
	}
	return out.String(), message
}

func TestInterrupt(t *testing.T) {
	const again = "interrupted before the command finished: run it again"
	failAfterCancel := func(ctx context.Context, _ *app) error {
		<-ctx.Done()
		return errors.New("us-east-1 has no leader")
	}
	report := func(ctx context.Context, a *app) error {
		<-ctx.Done()
		return a.show(nil, "report")
	}
	slow := func(context.Context, *app) error {
		time.Sleep(time.Minute)
		return errors.New("key 1234 was left behind")
	}
	for _, c := range []struct {
		line            string
		do              func(context.Context, *app) error
		stdout, message string
	}{
		{"remove us-east-1/2", failAfterCancel, "", again},
		{"up --detach", failAfterCancel, "", again},
		{"clock advance 1d", failAfterCancel, "", "interrupted: time may have advanced partway; `meridian clock` shows how far"},
		{"status", report, "", again},
		{"verify --invariants --follow", report, "report", ""},
		{"doctor", slow, "", again},
		{"up", slow, "", "interrupted: key 1234 was left behind"},
	} {
		t.Run(c.line, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				if stdout, message := runStubbed(t, c.line, c.do); stdout != c.stdout || message != c.message {
					t.Errorf("got output %q and message %q, want %q and %q", stdout, message, c.stdout, c.message)
				}
				time.Sleep(time.Minute) // let an abandoned command's goroutine exit
			})
		})
	}
}

// TestInterruptBeforeTheRun checks that a test run which a signal ends before its first step is
// inconclusive: success would claim that it passed, and failure that it found a bug.
func TestInterruptBeforeTheRun(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "cluster")
	options := operate.Options{Regions: []string{"us-east-1"}, Nodes: 1, Port: clustertest.FreePort(t, 1, 1)}
	if _, err := operate.Prepare(dir, options, process.Program{}, t.Logf); err != nil {
		t.Fatal(err)
	}
	for _, args := range [][]string{
		{"chaos", "--running", "--data", dir},
		{"scenario", "run", "replica-stuck-in-creating"},
	} {
		a := &app{out: io.Discard, err: io.Discard, env: func(string) string { return "" }}
		ctx, signal := context.WithCancel(t.Context())
		signal()
		root := a.root()
		root.SetArgs(args)
		if err := root.ExecuteContext(ctx); !errors.Is(err, operate.ErrUnknown) {
			t.Errorf("%s returned %v, want ErrUnknown", args[0], err)
		}
	}
}

func TestPanicBecomesError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, message := runStubbed(t, "status", func(context.Context, *app) error { panic("bad row") })
		if !strings.HasPrefix(message, "internal error: bad row") {
			t.Errorf("message = %q, want the prefix %q", message, "internal error: bad row")
		}
	})
}
