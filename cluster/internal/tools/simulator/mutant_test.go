package simulator

import (
	"encoding/json"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/cluster"
	"github.com/meridian-kms/meridian/keyengine/mutanttest"
	"github.com/meridian-kms/meridian/keyengine/sizetest"
)

// buildDefects returns a worker that contains all defects, of which MERIDIAN_MUTANT selects one. Unless
// MERIDIAN_MUTANTS is set, it only checks that the defects still apply, and skips the test.
func buildDefects(t *testing.T) (worker string) {
	edits := map[string][][3]string{}
	for _, d := range defects {
		edits[d.name] = [][3]string{{root + d.file, d.text, d.replacement}}
	}
	worker = filepath.Join(t.TempDir(), WorkerName)
	build := exec.CommandContext(t.Context(), "go", "run", root+"scripts/simgo",
		"build", "-overlay", mutanttest.Overlay(t, edits), "-o", worker, "./worker")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("compile the mutants: %v\n%s", err, out)
	}
	return worker
}

// TestDetectionScore measures how many of the defects the default search finds, from fresh seeds and within a
// budget of CPU time for each. A miss lowers the score. The test fails only if a seed also fails without its defect.
func TestDetectionScore(t *testing.T) {
	worker := buildDefects(t)
	budget := sizetest.Duration(t, 200*time.Second)
	first := uint64(sizetest.Seed(t, int(time.Now().Unix())))
	var tried, found atomic.Int64
	t.Cleanup(func() {
		fmt.Printf("found %d of %d defects within %s of CPU time each, from seed %d\n",
			found.Load(), tried.Load(), budget, first)
	})
	for _, d := range defects {
		t.Run(d.area+"/"+d.name, func(t *testing.T) {
			t.Parallel()
			tried.Add(1)
			mutated := Runner{Worker: worker, Env: []string{"MERIDIAN_MUTANT=" + d.name}}
			var spent time.Duration
			seeds := uint64(0)
			for spent < budget {
				result, err := mutated.Run(t.Context(), Job{Trial: Settings{}.Trial(first + seeds)})
				if err != nil {
					t.Fatal(err)
				}
				seeds++
				spent += result.CPU
				if result.Violated() && spent <= budget {
					checkControl(t, worker, result)
					found.Add(1)
					fmt.Printf("found  %3d seeds %4.0f s  %s: %.200s\n", seeds, spent.Seconds(), d.name, result.problem())
					return
				}
			}
			fmt.Printf("missed %3d seeds %4.0f s  %s\n", seeds, spent.Seconds(), d.name)
		})
	}
}

// checkControl checks that a failed trial passes without the defect.
func checkControl(t *testing.T, worker string, failure *Result) {
	control, err := Runner{Worker: worker}.Run(t.Context(), Job{Trial: failure.Trial})
	if err != nil {
		t.Fatal(err)
	}
	if control.problem() != "" {
		t.Fatalf("seed %d also fails without the defect: %s", failure.Seed, control.problem())
	}
}

// A mutant names a defect, and the cluster and first seed with which to find it quickly.
type mutant struct {
	defect         string
	regions, nodes int
	seed           uint64
}

var mutants = []mutant{
	{"a follower ignores the snapshot that it receives", 1, 3, 176},
	{"a leader that inherits keys does not replicate", 2, 1, 29},
	{"a restarted node applies entries again", 1, 1, 18},
	{"the state is not flushed before the Raft log is truncated", 1, 1, 50},
	{"a half-saved key ring does not open", 1, 1, 42},
}

// TestMutants checks that a search finds each mutant, and that the failure replays and shrinks. Any change to
// the code changes what a seed does, so the search continues after the recorded one.
func TestMutants(t *testing.T) {
	worker := buildDefects(t)
	for _, m := range mutants {
		t.Run(m.defect, func(t *testing.T) {
			t.Parallel()
			mutated := Runner{Worker: worker, Env: []string{"MERIDIAN_MUTANT=" + m.defect}}
			failure := m.find(t, mutated)
			checkReplays(t, mutated, failure, 10)
			small := mutated.Shrink(t.Context(), failure, func(ShrinkStep) {})
			t.Logf("shrunk to %s and the operations %v:\n%s\n%s",
				small.Trial, small.Trial.Operations, strings.Join(small.Trial.Faults, "\n"), small.problem())
			if n := len(small.Trial.Faults); n < 1 || n > 5 {
				t.Errorf("it needs %d faults, want 1 to 5", n)
			}
			checkReplays(t, mutated, small, 1)
			checkControl(t, worker, small)
		})
	}
}

// find searches with all kinds of fault, and returns the first violation.
func (m mutant) find(t *testing.T, runner Runner) *Result {
	search := Search{
		Runner:   runner,
		Settings: Settings{Regions: cluster.DefaultRegions()[:m.regions], Nodes: m.nodes, For: 20 * time.Second},
		First:    m.seed,
		Seeds:    200,
		Workers:  1,
	}
	summary, err := search.Run(t.Context())
	if err != nil || summary.Failure == nil || !summary.Failure.Violated() {
		t.Fatalf("the search did not find the mutant: %v\n%s", err, summary)
	}
	failure := summary.Failure
	t.Logf("seed %d fails, with %s: %s", failure.Seed, failure.Trial, failure.problem())
	return failure
}

// checkReplays checks that the file of a failed trial gives the same run and the same violation each time.
func checkReplays(t *testing.T, runner Runner, failure *Result, times int) {
	file, err := json.Marshal(failure.Trial)
	if err != nil {
		t.Fatal(err)
	}
	trial, err := ParseTrial(file)
	if err != nil {
		t.Fatal(err)
	}
	for i := range times {
		again, err := runner.Run(t.Context(), Job{Trial: trial})
		if err != nil {
			t.Fatal(err)
		}
		if again.Fingerprint != failure.Fingerprint || again.problem() != failure.problem() {
			t.Fatalf("replay %d differs: %s\n%s", i+1, differ(failure, again), again.problem())
		}
	}
}
