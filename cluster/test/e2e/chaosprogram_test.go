package e2e

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/service/kms"

	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/internal/sizetest"
)

// userProgramArg, as the first argument, makes the test binary run userProgram.
const userProgramArg = "user-program"

// Behaviors of userProgram.
const (
	failsOnError = "fails-on-error" // exits with 1 at the first failed request
	endsOnError  = "ends-on-error"  // exits with 0 at the first failed request
	serves       = "serves"         // sends requests until SIGTERM, and then writes the file "stopped"
	hangs        = "hangs"          // never exits, and starts a process outside its process group
	idles        = "idles"          // never exits, and sends no request
)

// userProgram is the subject of `meridian chaos -- COMMAND`. It keeps a connection to the address
// observer open, by which the test sees that it is alive.
func userProgram(behavior, observer string) (exitCode int) {
	must := func(err error) {
		if err != nil {
			panic(err)
		}
	}
	ctx := context.Background()
	switch behavior {
	case serves:
		var stop context.CancelFunc
		ctx, stop = signal.NotifyContext(ctx, syscall.SIGTERM)
		defer stop()
		port, err := net.Listen("tcp", "127.0.0.1:0") // for which a load waits
		must(err)
		defer port.Close()
	case hangs:
		signal.Ignore(syscall.SIGTERM)
		child := exec.Command(os.Args[0], userProgramArg, idles, observer)
		child.SysProcAttr = &syscall.SysProcAttr{Setsid: runtime.GOOS == "linux"} // only there is it found
		must(child.Start())
	}
	conn, err := net.Dial("tcp", observer)
	must(err)
	defer conn.Close()
	if behavior == idles {
		_, _ = io.Copy(io.Discard, conn) // until the test ends
		return 0
	}

	settings, err := config.LoadDefaultConfig(ctx, config.WithRetryMaxAttempts(1))
	must(err)
	if settings.BaseEndpoint == nil {
		panic("the environment names no endpoint")
	}
	client := kms.NewFromConfig(settings)
	pace := time.Tick(20 * time.Millisecond)
	for ctx.Err() == nil {
		_, err := client.GenerateRandom(ctx, &kms.GenerateRandomInput{NumberOfBytes: aws.Int32(1)})
		if err != nil && behavior == failsOnError {
			return 1
		}
		if err != nil && behavior == endsOnError {
			return 0
		}
		<-pace
	}
	must(os.WriteFile(filepath.Join(os.Getenv("MERIDIAN_CHAOS_DIR"), "stopped"), nil, 0o600))
	return 0
}

// A programRun is one execution of `meridian chaos` on userProgram.
type programRun struct {
	*exec.Cmd
	stdout, stderr bytes.Buffer
	temp           string // the TMPDIR of chaos
	observer       net.Listener
}

// programReport holds the fields of the JSON report that the tests examine.
type programReport struct {
	Verdict, Summary string
	Exit             struct{ TimedOut bool }
	Check, Load      *struct{ ExitCode int }
	Requests         int
	Mistakes         []struct{ ID string }
}

func startProgramRun(t *testing.T, behavior string, flags ...string) *programRun {
	observer, err := net.Listen("tcp", "127.0.0.1:0")
	ok(t, err)
	t.Cleanup(func() { observer.Close() })
	temp, err := os.MkdirTemp("", "t") // short, because it will contain Unix sockets
	ok(t, err)
	t.Cleanup(func() { os.RemoveAll(temp) })
	ctx, cancel := context.WithTimeout(t.Context(), commandTimeout)
	t.Cleanup(cancel)

	args := append([]string{"chaos", "--regions", east, "--nodes", "1", "-o", "json"}, flags...)
	args = append(args, "--", os.Args[0], userProgramArg, behavior, observer.Addr().String())
	r := &programRun{Cmd: exec.CommandContext(ctx, program, args...), temp: temp, observer: observer}
	r.Env = append(cleanEnv(), "TMPDIR="+temp)
	r.Stdout, r.Stderr = &r.stdout, &r.stderr
	ok(t, r.Start())
	return r
}

// acceptProcesses waits until n of the program's processes have started, and returns their connections.
func (r *programRun) acceptProcesses(t *testing.T, n int) (processes []net.Conn) {
	ok(t, r.observer.(*net.TCPListener).SetDeadline(time.Now().Add(commandTimeout)))
	for range n {
		conn, err := r.observer.Accept()
		ok(t, err)
		t.Cleanup(func() { conn.Close() })
		processes = append(processes, conn)
	}
	return processes
}

// report waits for chaos to exit, and returns its report and exit code.
func (r *programRun) report(t *testing.T) (report programReport, exitCode int) {
	_ = r.Wait() // ProcessState has the outcome
	t.Logf("%s%s", &r.stderr, &r.stdout)
	parse(t, r.stdout.String(), &report)
	return report, r.ProcessState.ExitCode()
}

// wantNoLeftovers checks that the processes end, and that the temporary files disappear.
func (r *programRun) wantNoLeftovers(t *testing.T, processes []net.Conn) {
	for _, conn := range processes {
		ok(t, conn.SetReadDeadline(time.Now().Add(commandTimeout)))
		if _, err := conn.Read(make([]byte, 1)); os.IsTimeout(err) {
			t.Fatal("a process of the program is still running")
		}
	}
	kmstest.Eventually(t, "the temporary files are removed", func() error {
		left, err := os.ReadDir(r.temp)
		if len(left) > 0 {
			return fmt.Errorf("%s remains", left[0].Name())
		}
		return err
	})
}

// TestChaosProgram runs `meridian chaos -- COMMAND` on programs that fail, pass and hang. Where the verdict
// depends on a request that meets a fault, the fault lasts until the program has met it.
func TestChaosProgram(t *testing.T) {
	skipIfShort(t)
	sizetest.OnRequest(t, "drills")
	t.Parallel()
	endlessOutage := []string{"--for", "1h", "--fault", "0s outage " + east + " for 1h"}
	shortLatency := []string{"--for", "1s", "--fault", "0s latency " + east + " by 10ms for 1s"}

	for _, tc := range []struct {
		behavior, check, verdict string
		exitCode                 int
	}{
		{endsOnError, "true", "passed", 0},
		{endsOnError, "false", "program-failed", 1},
		{failsOnError, "true", "program-failed", 1},
	} {
		t.Run(tc.behavior+", check "+tc.check, func(t *testing.T) {
			run := startProgramRun(t, tc.behavior, append(endlessOutage, "--check", tc.check)...)
			report, exitCode := run.report(t)
			if report.Verdict != tc.verdict || exitCode != tc.exitCode {
				t.Errorf("%s with exit code %d, want %s and %d", report.Verdict, exitCode, tc.verdict, tc.exitCode)
			}
			if checked := report.Check != nil; checked == (tc.behavior == failsOnError) {
				t.Errorf("the check ran: %t; it must run only after the command has succeeded", checked)
			}
			run.wantNoLeftovers(t, nil)
		})
	}

	t.Run("service", func(t *testing.T) {
		flags := append(shortLatency, "--service", "--check", `test -e "$MERIDIAN_CHAOS_DIR/stopped"`)
		report, _ := startProgramRun(t, serves, flags...).report(t)
		if report.Check == nil || report.Check.ExitCode != 0 {
			t.Error("the service did not get SIGTERM before the check")
		}
	})

	t.Run("the first request is throttled", func(t *testing.T) {
		report, exitCode := startProgramRun(t, failsOnError).report(t)
		if exitCode != 1 || report.Requests != 1 || fmt.Sprint(report.Mistakes) != "[{no-retry}]" {
			t.Errorf("exit code %d: %+v", exitCode, report)
		}
	})

	t.Run("silence", func(t *testing.T) {
		flags := []string{"--for", "1s", "--survive-outage", east, "--hang-limit", "3s", "--service", "--check", "true"}
		report, exitCode := startProgramRun(t, serves, flags...).report(t)
		if exitCode != 1 || fmt.Sprint(report.Mistakes) != "[{no-timeout}]" {
			t.Errorf("exit code %d: %+v", exitCode, report)
		}
	})

	t.Run("load", func(t *testing.T) {
		const load = `until [ -e "$MERIDIAN_CHAOS_DIR/faults-ended" ]; do sleep 0.1; done
			[ -e "$MERIDIAN_CHAOS_DIR/stopped" ] || exit 7`
		report, _ := startProgramRun(t, serves, append(shortLatency, "--service", "--load", load)...).report(t)
		if report.Load == nil || report.Load.ExitCode != 7 || !strings.Contains(report.Summary, "the load exited") {
			t.Errorf("the load did not end before the service, or does not count: %+v", report)
		}
	})

	t.Run("timeout", func(t *testing.T) {
		run := startProgramRun(t, hangs, append(shortLatency, "--timeout", "2s")...)
		report, exitCode := run.report(t)
		if !report.Exit.TimedOut || exitCode == 0 {
			t.Errorf("exit code %d: %s", exitCode, report.Summary)
		}
		run.wantNoLeftovers(t, nil)
	})

	t.Run("interrupt", func(t *testing.T) {
		run := startProgramRun(t, hangs, endlessOutage...)
		processes := run.acceptProcesses(t, 2)
		ok(t, run.Process.Signal(syscall.SIGINT))
		report, exitCode := run.report(t)
		if report.Verdict != "inconclusive" || exitCode != 3 {
			t.Errorf("%s with exit code %d, want inconclusive and 3", report.Verdict, exitCode)
		}
		run.wantNoLeftovers(t, processes)
	})

	t.Run("crash", func(t *testing.T) {
		run := startProgramRun(t, hangs, endlessOutage...)
		processes := run.acceptProcesses(t, 2)
		ok(t, run.Process.Kill())
		_ = run.Wait() // reports the signal
		run.wantNoLeftovers(t, processes)
	})
}
