package simulator

import (
	"bytes"
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/cluster/chaos"
	"github.com/meridian-kms/meridian/cluster/check/clients"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/replication/lagprofile"
)

func TestSeedsGiveValidAndVariedTrials(t *testing.T) {
	sizetest.Slow(t)
	seen := map[chaos.Kind]bool{}
	for seed := range uint64(1000) { // some kinds occur only in the few seeds with several Regions and no focus
		trial := Settings{}.Trial(seed)
		text, _ := json.Marshal(trial)
		again, err := ParseTrial(text)
		if err != nil || !reflect.DeepEqual(again, trial) {
			t.Fatalf("seed %d does not round-trip: %v\n%s", seed, err, text)
		}
		schedule, _ := trial.Schedule()
		for _, f := range schedule {
			seen[f.Kind] = true
		}
	}
	for _, kind := range chaos.Kinds(true) {
		if !seen[kind] {
			t.Errorf("no seed has the fault %s", kind)
		}
	}
}

// TestSeedsWidenTheSearch checks for what the seeds must generate for some bugs to show at all.
func TestSeedsWidenTheSearch(t *testing.T) {
	sizetest.Slow(t)
	seen := map[string]int{}
	note := func(what string, happened bool) {
		seen[what] += 0
		if happened {
			seen[what]++
		}
	}
	for seed := range uint64(400) {
		trial := Settings{}.Trial(seed)
		limits := reflect.ValueOf(trial.Tuning.Limits)
		for field := range limits.Type().Fields() {
			note("a lower "+field.Name, !limits.FieldByName(field.Name).IsZero())
		}
		note("the usual limits", limits.IsZero())
		note("a read replica", trial.Tuning.ReadReplica)
		note("stragglers", trial.Tuning.MaxReorderDelay > 0)
		note("nodes that lag", trial.Tuning.Apply > 0)
		note("a quiet run", trial.isQuiet() && trial.ExtraClients && trial.Nodes > 1)
		schedule, _ := trial.Schedule()
		for _, f := range schedule {
			isolatesRegion := f.Kind == chaos.Isolate && !strings.Contains(f.Places[0], "/")
			passesLimit := func(other chaos.Fault) bool {
				return other.Kind == chaos.Clock && other.By > 30*time.Second && f.At < other.At && other.At < f.At+f.For
			}
			note("a partition that outlasts a handoff", isolatesRegion && slices.ContainsFunc(schedule, passesLimit))
			note("a clock advance that deletes keys", f.Kind == chaos.Clock && f.By >= 7*24*time.Hour)
			note("a clock advance that deletes none", f.Kind == chaos.Clock && f.By < 7*24*time.Hour)
			changesMembers := f.Kind == chaos.Add || f.Kind == chaos.Remove || f.Kind == chaos.Replace
			during := func(other chaos.Fault) bool {
				return other.Kind == chaos.Isolate && other.At < f.At && f.At < other.At+other.For
			}
			note("a change of membership in a partition", changesMembers && slices.ContainsFunc(schedule, during))
		}
	}
	for what, seeds := range seen {
		if seeds == 0 {
			t.Errorf("no seed has %s", what)
		}
	}
}

func TestHeadlineIsTheMostSpecificViolation(t *testing.T) {
	result := Result{Report: new(chaos.Report)}
	for _, checker := range []string{"linearizable", "fresh", "responses", "invariants", "exits"} {
		result.Verdicts = append(result.Verdicts, clients.Verdict{Checker: checker, Violation: "x"})
		if got := result.Violation().Checker; got != checker {
			t.Errorf("the headline is from %s, want %s", got, checker)
		}
	}
	slices.Reverse(result.Verdicts)
	if got := result.Violation().Checker; got != "exits" {
		t.Errorf("in reverse order, the headline is from %s", got)
	}
}

func FuzzParseTrial(f *testing.F) {
	text, _ := json.Marshal(Settings{}.Trial(7))
	f.Add(text)
	f.Add([]byte(`{"simulation": 2}`))
	f.Fuzz(func(t *testing.T, text []byte) {
		if trial, err := ParseTrial(text); err == nil && (trial.Format != format || trial.Clients < 1) {
			t.Errorf("accepted %+v", trial)
		}
	})
}

func TestShrinkKeepsTheSameViolation(t *testing.T) {
	const fault = " kill eu-west-1/2 for 3s"
	trial := Settings{For: time.Minute, Clients: 8, Nodes: 5, Regions: operate.DefaultRegions()}.Trial(1)
	trial.Faults = append(trial.Faults, "30s"+fault)
	trial.Lag, trial.Tuning.TornWrites = new(lagprofile.Profile), true
	operation := trial.Operations[1]
	play := func(t Trial) (*Result, error) {
		checker := "another"
		killed := slices.ContainsFunc(t.Faults, func(line string) bool { return strings.HasSuffix(line, fault) })
		hasNode := slices.Contains(t.Regions, "eu-west-1") && t.Nodes >= 2
		if killed && hasNode && slices.Contains(t.Operations, operation) && t.Clients > 1 {
			checker = "linearizable"
		}
		verdicts := []clients.Verdict{{Checker: checker, Violation: "x"}}
		return &Result{Trial: t, Report: &chaos.Report{Verdicts: verdicts}}, nil
	}
	s := shrinker{play: play, progress: func(int, Trial) {}}
	s.best, _ = play(trial)
	s.run()
	want := Trial{
		Format:     format,
		Seed:       1,
		Regions:    []string{"eu-west-1"},
		Nodes:      3,
		For:        Duration(6 * time.Second),
		Clients:    2,
		Pace:       trial.Pace,
		Operations: []string{operation},
		Faults:     []string{"1s" + fault},
	}
	if got := s.best.Trial; !reflect.DeepEqual(got, want) {
		t.Errorf("got  %#v\nwant %#v", got, want)
	}
}

func TestMissingWorker(t *testing.T) {
	if _, err := FindWorker(""); !errors.Is(err, operate.ErrUsage) || !strings.Contains(err.Error(), "make simulator") {
		t.Errorf("FindWorker returned %v, want a usage error that advises `make simulator`", err)
	}
}

// builtWorker returns the runner of the worker that `make replay` has built.
func builtWorker(t testing.TB) Runner {
	path := os.Getenv(WorkerVariable)
	if path == "" {
		t.Skip("needs the second binary: `make replay` runs it")
	}
	return Runner{Worker: path}
}

// TestOnlyTheWorkerIsPatched also checks the guard of scripts/dist.sh, which builds the binary of every
// release, package and image.
func TestOnlyTheWorkerIsPatched(t *testing.T) {
	worker := builtWorker(t).Worker
	for path, want := range map[string]bool{worker: true, filepath.Join(filepath.Dir(worker), "meridian"): false} {
		binary, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		if patched := bytes.Contains(binary, []byte("runtime.simSchedule")); patched != want {
			t.Errorf("%s is patched: %v", path, patched)
		}
		if err := exec.Command("../../../scripts/unpatched.sh", path).Run(); (err != nil) != want {
			t.Errorf("unpatched.sh %s: %v", path, err)
		}
	}
}

func TestSeedsReplay(t *testing.T) {
	t.Parallel()
	fingerprint, fingerprints := regexp.MustCompile(`fingerprint \w+`), map[string]bool{}
	search := Search{
		Runner: builtWorker(t), Settings: Settings{For: 15 * time.Second}, First: 7, Seeds: 3, Recheck: 1, Workers: 2,
		Progress: func(line string) { fingerprints[fingerprint.FindString(line)] = true },
	}
	summary, err := search.Run(t.Context())
	if err != nil {
		t.Fatalf("Run: %v", err)
	}
	if summary.Failure != nil {
		t.Errorf("a seed failed: %v\n%s", summary.Failure, summary)
	}
	if summary.Rechecked != 3 {
		t.Errorf("replayed seeds = %v, want 3", summary.Rechecked)
	}
	if len(fingerprints) != 3 {
		t.Errorf("distinct fingerprints = %+v, want exactly 3", fingerprints)
	}
}

// BenchmarkNineNodes simulates a minute of light load and random faults. MERIDIAN_SIMULATOR_PROFILE names a file
// for the worker's CPU profile.
func BenchmarkNineNodes(b *testing.B) {
	runner := builtWorker(b)
	settings := Settings{Regions: operate.DefaultRegions(), Nodes: 3, For: time.Minute, Clients: 6, Pace: time.Second}
	sum := newSummary()
	for b.Loop() {
		job := Job{Trial: settings.Trial(uint64(sum.Seeds)), Profile: os.Getenv("MERIDIAN_SIMULATOR_PROFILE")}
		result, err := runner.Run(b.Context(), job)
		if err != nil {
			b.Fatal(err)
		}
		sum.add(result, false)
	}
	b.ReportMetric(sum.Simulated.Seconds()/sum.CPU.Seconds(), "simulated-s/CPU-s")
}
