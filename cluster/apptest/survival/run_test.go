package survival

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/kms"

	"github.com/meridian-kms/meridian/cluster/check/clients"
	"github.com/meridian-kms/meridian/cluster/check/recording"
	"github.com/meridian-kms/meridian/cluster/gateway/recorder"
	"github.com/meridian-kms/meridian/cluster/internal/faults/rules"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/operate/controlapi"
	"github.com/meridian-kms/meridian/cluster/operate/inprocess"
	"github.com/meridian-kms/meridian/internal/cachetest"
	"github.com/meridian-kms/meridian/internal/sizetest"
)

// These arguments make the test binary act as a user's program. None of them retries.
const (
	fragile  = "fragile-program" // ends at the first error, or when the faults have ended
	robust   = "robust-program"  // fails over, and ends when the faults have
	forever  = "endless-program" // ignores errors
	listener = "idle-program"    // only opens a port
)

func TestMain(m *testing.M) {
	if len(os.Args) == 2 && strings.HasSuffix(os.Args[1], "-program") {
		os.Exit(userProgram(os.Args[1]))
	}
	cachetest.Main(m)
}

func userProgram(behavior string) (exitCode int) {
	if behavior == listener {
		port, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return 1
		}
		defer port.Close()
		time.Sleep(time.Hour)
	}
	send := func(region string, timeout time.Duration) error {
		ctx, cancel := context.WithTimeout(context.Background(), timeout)
		defer cancel()
		_, err := kms.New(kms.Options{
			Region:       region,
			BaseEndpoint: aws.String(os.Getenv("AWS_ENDPOINT_URL")),
			Credentials:  credentials.NewStaticCredentialsProvider("test", "test", ""),
			Retryer:      aws.NopRetryer{},
		}).ListKeys(ctx, &kms.ListKeysInput{})
		return err
	}
	for range time.Tick(50 * time.Millisecond) {
		if behavior == robust {
			if send(east, 500*time.Millisecond) != nil {
				_ = send(west, time.Minute)
			}
		} else if err := send(east, time.Minute); err != nil && behavior == fragile {
			fmt.Println(err)
			return 1
		}
		_, err := os.Stat(filepath.Join(os.Getenv("MERIDIAN_CHAOS_DIR"), faultsEndedFile))
		if err == nil && behavior != forever {
			break
		}
	}
	return 0
}

// A fixture has the options for a run on a server in this process, and collects the run's notes.
type fixture struct {
	Options
	api   *controlapi.Client
	mu    sync.Mutex
	notes []string
}

func newFixture(t *testing.T, command ...string) *fixture {
	t.Parallel()
	var config inprocess.ServeConfig
	config.Regions = []string{east, west}
	server, err := inprocess.Serve(context.WithoutCancel(t.Context()), &config)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { server.Close() })
	api, err := controlapi.ForCluster(server.Client())
	if err != nil {
		t.Fatal(err)
	}
	f := &fixture{api: api}
	f.Running, f.Command, f.Env = server.Cluster, command, os.Environ()
	f.For, f.Timeout = time.Minute, time.Minute
	f.Note = func(format string, args ...any) {
		f.mu.Lock()
		defer f.mu.Unlock()
		f.notes = append(f.notes, fmt.Sprintf(format, args...))
	}
	return f
}

// run expects a verdict, and that the report and the notes contain the texts.
func (f *fixture) run(ctx context.Context, t *testing.T, want Verdict, texts ...string) *Report {
	t.Helper()
	r, err := Run(ctx, f.Options)
	if err != nil {
		t.Fatal(err)
	}
	output := strings.Join(f.notes, "\n") + r.String()
	missing := slices.DeleteFunc(texts, func(text string) bool { return strings.Contains(output, text) })
	if r.Verdict != want || len(missing) > 0 {
		t.Errorf("want %s with %q, got:\n%s", want, missing, output)
	}
	return r
}

func TestRunFailsAtStartUp(t *testing.T) {
	f := newFixture(t, os.Args[0], fragile)
	own, err := f.api.AddRule(t.Context(), rules.Rule{Effect: rules.Error, Operation: "Sign"})
	if err != nil {
		t.Fatal(err)
	}
	resets := 0
	f.ResetServices = func(context.Context) error { resets++; return nil }
	f.Check, f.Shrink, f.Flags = "true", true, []string{"--seed", "0"}
	r := f.run(t.Context(), t, ProgramFailed, "ThrottlingException: ", "RetryMaxAttempts", "In place    rule r1",
		"meridian chaos --seed 0 --fault '0s throttle us-east-1 attempts fair count 1 for 15s' -- ")
	if r.Requests != 1 {
		t.Errorf("Requests = %v, want 1", r.Requests)
	}
	if r.Check != nil {
		t.Errorf("the check ran after the program failed: %v", r.Check)
	}
	if resets != 1+r.Shrunk.Runs {
		t.Errorf("resets of the services = %v, want %v", resets, 1+r.Shrunk.Runs)
	}
	if r.Schedule == "" {
		t.Error("the report has no schedule")
	}
	if left, err := f.api.Rules(t.Context()); err != nil || len(left) != 1 || left[0].ID != own.ID {
		t.Errorf("the rules after the run are %v: %v", left, err)
	}
}

// TestRunMeetsEveryOutage takes about ten seconds, nearly all of them idle.
func TestRunMeetsEveryOutage(t *testing.T) {
	sizetest.Slow(t)
	f := newFixture(t, os.Args[0], robust)
	f.For, f.SurviveOutage, f.Verbose = time.Second, []string{east}, true
	f.Record = filepath.Join(t.TempDir(), "requests.jsonl")
	f.Setup, f.Check = `echo prepared >"$MERIDIAN_CHAOS_DIR/file"`, `cat "$MERIDIAN_CHAOS_DIR/file"`
	r := f.run(t.Context(), t, Passed,
		"injecting 6 faults", " s  outage us-east-1 mode hang for 15s", "6 of 6 ran", "(silence): ListKeys moved", "prepared")
	for _, i := range r.Faults {
		if !isOutage(i.fault.Fault) && !strings.Contains(r.Schedule, i.Fault) {
			t.Errorf("%s is not in the schedule:\n%s", i.Fault, r.Schedule)
		}
		if isOutage(i.fault.Fault) && i.fault.For == DefaultHangLimit {
			t.Errorf("%s did not depend on the program", i.Fault)
		}
	}
	recorded, err := recording.Load(f.Record)
	if err != nil || len(recorded.Entries) == 0 {
		t.Errorf("no requests were recorded: %v", err)
	}
	for _, checker := range []string{"linearizable", "settled"} {
		if !slices.ContainsFunc(r.Checkers, func(v clients.Verdict) bool { return v.Checker == checker }) {
			t.Errorf("the checker %s has not run", checker)
		}
	}
}

func TestRunChecksEveryPartOfItsRecording(t *testing.T) {
	f := newFixture(t, os.Args[0], forever)
	f.Service, f.Check = true, "true"
	f.Schedule = schedule(t, "0s error us-east-1 count 1 for 100ms")
	f.Record = filepath.Join(t.TempDir(), "requests.jsonl")
	f.Note = func(format string, _ ...any) {
		if strings.Contains(format, "sending SIGTERM") {
			if err := f.beginNextPart(t.Context()); err != nil {
				t.Errorf("begin the second part: %v", err)
			}
		}
	}
	r := f.run(t.Context(), t, Passed)

	if got, want := clients.Summary(r.Checkers), "which was checked with it"; !strings.Contains(got, want) {
		t.Errorf("the checkers' summary is %q, want %q in it", got, want)
	}
	if got := len(recording.Files(f.Record)); got != 2 {
		t.Errorf("the saved recording has %d parts, want 2", got)
	}
}

// beginNextPart makes the gateway continue its recording in a new file, as it does after a restart.
func (f *fixture) beginNextPart(ctx context.Context) error {
	c := f.Running.Client()
	config := c.Dir.RecordFile()
	if err := os.Link(config, config+".kept"); err != nil {
		return err
	}
	if _, err := recorder.Stop(ctx, c); err != nil {
		return err
	}
	if err := os.Rename(config+".kept", config); err != nil {
		return err
	}
	_, err := recorder.Await(ctx, c)
	return err
}

func TestRunStopsAServiceAfterItsLastFault(t *testing.T) {
	sizetest.Slow(t)
	f := newFixture(t, os.Args[0], forever)
	f.For, f.Service, f.Check = time.Hour, true, "echo lost an order; false"
	f.Schedule = schedule(t, "0s error us-east-1 count 1 for 1s;0s latency us-east-1 by 1ms for 1s")
	r := f.run(t.Context(), t, ProgramFailed,
		"sending SIGTERM", "ran until SIGTERM", "2 of 2 ran", "the check exited with code 1", "lost an order")
	if r.Failed == 0 || r.end < runAfterFaults {
		t.Errorf("%d requests failed in %v", r.Failed, r.end)
	}
}

func TestRunKeepsAServiceForItsLeastLength(t *testing.T) {
	sizetest.Slow(t)
	f := newFixture(t, os.Args[0], forever)
	f.MinLength, f.Service, f.Check = 2*runAfterFaults, true, "true"
	f.Schedule = schedule(t, "0s error us-east-1 count 1 for 100ms")
	if r := f.run(t.Context(), t, Passed, "It gave up 1 call,"); r.end < f.MinLength {
		t.Errorf("the service was stopped after %v", r.end)
	}
}

func TestRunChecksTheLoad(t *testing.T) {
	f := newFixture(t, os.Args[0], listener)
	f.Service, f.Load = true, "exec '"+os.Args[0]+"' "+fragile
	f.run(t.Context(), t, ProgramFailed, "Load        exited with code 1", "ThrottlingException: ", "ran until SIGTERM")
}

func TestRunWithoutAResult(t *testing.T) {
	t.Run("no request", func(t *testing.T) {
		f := newFixture(t, "sleep", "3600")
		f.Timeout = 100 * time.Millisecond
		f.run(t.Context(), t, Inconclusive, "was still running", "it must use the endpoint")
	})
	t.Run("a crash", func(t *testing.T) {
		f := newFixture(t, "sh", "-c", "echo bad keyring; exit 4")
		r := f.run(t.Context(), t, Inconclusive, "bad keyring", "no KMS request, and the command exited with code 4")
		if got := r.outputText(); got != "bad keyring\n[the command exited with code 4]" {
			t.Errorf("the HTML report shows %q", got)
		}
	})
	t.Run("the command removes its directory", func(t *testing.T) {
		f := newFixture(t, "sh", "-c", `rm -r "$MERIDIAN_CHAOS_DIR"`)
		f.run(t.Context(), t, Inconclusive, "no KMS request")
	})
	t.Run("an interrupt", func(t *testing.T) {
		f := newFixture(t, os.Args[0], forever)
		f.Schedule = schedule(t, "0s latency us-east-1 by 1ms for 1ms")
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		note := f.Note
		f.Note = func(format string, args ...any) {
			note(format, args...)
			if strings.HasSuffix(format, "to exit") {
				cancel()
			}
		}
		f.run(ctx, t, Inconclusive, "for the command to exit", interrupted)
	})
	t.Run("paused replication", func(t *testing.T) {
		f := newFixture(t, "true")
		if err := f.Running.PauseSync(t.Context(), west, true); err != nil {
			t.Fatal(err)
		}
		if _, err := Run(t.Context(), f.Options); err == nil || !strings.Contains(err.Error(), "sync resume") {
			t.Errorf("Run with paused replication returned %v, want the advice `sync resume`", err)
		}
	})
	t.Run("a bad setup", func(t *testing.T) {
		f := newFixture(t, "true")
		f.Setup = "echo no bucket; false"
		if _, err := Run(t.Context(), f.Options); err == nil || !strings.Contains(err.Error(), "no bucket") {
			t.Errorf("Run returned %v, want an error with the setup's output %q", err, "no bucket")
		}
	})
	t.Run("a missing command", func(t *testing.T) {
		f := newFixture(t, "./missing")
		_, err := Run(t.Context(), f.Options)
		left, _ := f.api.Rules(t.Context())
		if err == nil || !strings.Contains(err.Error(), "cannot start") || len(left) > 0 {
			t.Errorf("got %v, and the rules %v remain", err, left)
		}
	})
}

func TestFailedSetupOfLoadKeepsEvidence(t *testing.T) {
	f := newFixture(t, "true")
	f.Clients = 1
	f.Record = filepath.Join(t.TempDir(), "run.jsonl")
	if _, err := f.api.AddRule(t.Context(), rules.Rule{Effect: rules.Error, Operation: "CreateKey"}); err != nil {
		t.Fatal(err)
	}
	var offered string
	f.OnViolation = func(_ *operate.Cluster, recording string, _ []clients.Verdict) { offered = recording }

	if _, err := Run(t.Context(), f.Options); err == nil {
		t.Error("Run returned no error")
	}
	if offered == "" {
		t.Error("OnViolation got no recording")
	}
	if data, _ := os.ReadFile(f.Record); !strings.Contains(string(data), "CreateKey") {
		t.Errorf("the recording %q lacks the failed request", data)
	}
}

func TestJanitorKeepsTheUsersRules(t *testing.T) {
	f := newFixture(t)
	add := func() string {
		rule, err := f.api.AddRule(t.Context(), rules.Rule{Effect: rules.Throttle})
		if err != nil {
			t.Fatal(err)
		}
		return rule.ID
	}
	own := add()
	r := &run{Options: &f.Options, cluster: f.Running, api: f.api, janitor: &janitor{leftovers: leftovers{Dir: t.TempDir()}}}
	if err := r.janitor.register(t.Context(), r.Running); err != nil {
		t.Fatal(err)
	}
	add()
	if err := f.api.Partition(t.Context(), controlapi.Partition{Regions: []string{east, west}}); err != nil {
		t.Fatal(err)
	}
	if _, err := f.api.OnNodes(t.Context(), "stop", west); err != nil {
		t.Fatal(err)
	}
	if err := r.janitor.finish(t.Context()); err != nil {
		t.Error(err)
	}
	if left, err := f.api.Faults(t.Context()); err != nil || len(left) != 1 || left[0].ID != own {
		t.Errorf("the faults after the clean-up are %v: %v", left, err)
	}
}
